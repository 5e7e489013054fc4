//! `pbft history`: lists the versions of a key with their authors.

use super::access_json::version_json;
use super::connection::{StoreOptions, with_store};
use super::describe::version_text;
use super::input::bytes;
use pbft_kv::{Error, Store};
use pbft_node::ExitCode;
use pbft_services::kv::TimedHistory;
use pbft_toolkit::failure::Failure;
use pbft_toolkit::output::{print_stderr, print_text};
use serde_json::{Value, json};

/// Show who wrote a key: each kept version and deletion, newest first, with its revision, time, account and signing key.
///
/// With --receipt, anyone who has the genesis can check the answer. The exit code is 1 if no version is kept.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  pbft history --home net/client-0 colour\n  pbft history colour --receipt colour.receipt")]
pub struct History {
    /// The key.
    key: String,
    /// Decode KEY from base64.
    #[arg(long)]
    key_base64: bool,
    #[command(flatten)]
    options: StoreOptions,
}

impl History {
    pub fn run(self) -> ExitCode {
        let format = self.options.client.format;
        let key = bytes("KEY", &self.key, self.key_base64);
        let history = match key.and_then(|key| with_store(&self.options, async |store| read(store, &key).await)) {
            Ok(history) if !history.page.versions.is_empty() => history,
            Ok(_) => return format.fail(&Failure::new(ExitCode::No, "NoSuchKey", "the store keeps no version of this key")),
            Err(failure) => return format.fail(&failure),
        };
        let compacted = history.page.compacted;
        let output =
            json!({ "ok": true, "versions": history.versions().map(version_json).collect::<Vec<Value>>(), "compacted": compacted });
        format.end(Ok((output, ExitCode::Yes)), |_| {
            history.versions().for_each(|version| print_text(&version_text(version)));
            if compacted > 0 {
                print_stderr(&format!(
                    "pbft: the history starts at revision {compacted}; versions that were replaced before are gone"
                ));
            }
        })
    }
}

/// Reads all pages. The history's budget bounds their size.
async fn read(store: &Store, key: &[u8]) -> Result<TimedHistory, Error> {
    let mut all = store.timed_history(key, u64::MAX).await?;
    while let Some(oldest) = all.page.versions.last().filter(|_| all.page.more) {
        let TimedHistory { page, times, .. } = store.timed_history(key, oldest.revision.saturating_sub(1)).await?;
        all.page.versions.extend(page.versions);
        all.page.more = page.more;
        all.page.compacted = page.compacted;
        all.times.extend(times);
    }
    Ok(all)
}
