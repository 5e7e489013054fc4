//! `pbft history`: lists the versions of a key with their authors.

use super::access_json::version_json;
use super::connection::{StoreOptions, with_store};
use super::describe::version_text;
use super::input::bytes;
use super::registered_versions::{RegisteredVersion, versions_before};
use pbft_kv::{Error, Store};
use pbft_node::ExitCode;
use pbft_services::kv::{REGISTER_STORE_VERSION, RegisterQuery, RegisterScope, TimedHistory};
use pbft_toolkit::failure::Failure;
use pbft_toolkit::output::{print_stderr, print_text};
use serde_json::{Value, json};

/// Show who wrote a key: each kept version and deletion, newest first, with its revision, time, account and signing key.
///
/// A version that a joint write created or replaced stays listed for ever, with a digest in place of its value.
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
        let (history, registered) = match key.and_then(|key| with_store(&self.options, async |store| read(store, &key).await)) {
            Ok((history, registered)) if history.page.versions.is_empty() && registered.is_empty() => {
                return format.fail(&Failure::new(ExitCode::No, "NoSuchKey", "the store keeps no version of this key"));
            }
            Ok(found) => found,
            Err(failure) => return format.fail(&failure),
        };
        let compacted = history.page.compacted;
        let versions: Vec<Value> =
            history.versions().map(version_json).chain(registered.iter().map(RegisteredVersion::json)).collect();
        format.end(Ok((json!({ "ok": true, "versions": versions, "compacted": compacted }), ExitCode::Yes)), |_| {
            history.versions().for_each(|version| print_text(&version_text(version)));
            registered.iter().for_each(|version| print_text(&version.text()));
            if compacted > 0 {
                print_stderr(&format!(
                    "pbft: the history starts at revision {compacted}; versions that were replaced before are gone, unless the register records them"
                ));
            }
        })
    }
}

/// Reads the kept versions, and the older ones that joint writes wrote or replaced.
async fn read(store: &Store, key: &[u8]) -> Result<(TimedHistory, Vec<RegisteredVersion>), Error> {
    let kept = read_kept(store, key).await?;
    if kept.page.compacted == 0 || store.client().chain().head().service_version() < REGISTER_STORE_VERSION {
        return Ok((kept, Vec::new()));
    }
    let entries = store.register(RegisterQuery::new(RegisterScope::Key(key.into()))).await?;
    let oldest = kept.page.versions.last().map_or(u64::MAX, |version| version.revision);
    Ok((kept, versions_before(oldest, &entries)))
}

/// Reads all pages. The history's budget bounds their size.
async fn read_kept(store: &Store, key: &[u8]) -> Result<TimedHistory, Error> {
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
