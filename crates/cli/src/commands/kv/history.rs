//! `pbft history`: lists the versions of a key with their authors.

use super::access_json::version_json;
use super::connection::{StoreOptions, with_store};
use super::describe::version_text;
use super::input::bytes;
use super::registered_versions::{OlderVersion, versions_before};
use pbft_command::failure::Failure;
use pbft_command::output::{print_stderr, print_text};
use pbft_kv::{Error, Store};
use pbft_process::ExitCode;
use pbft_services::kv::{PURGE_STORE_VERSION, REGISTER_STORE_VERSION, RegisterQuery, RegisterScope, TimedHistory};
use serde_json::{Value, json};

/// Show who wrote a key: each kept version and deletion, newest first, with its revision, time, account and signing key.
///
/// A version that a joint write created or replaced stays listed for ever, with a digest in place of its value. A purged version
/// is listed without its value.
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
        let (history, older) = match key.and_then(|key| with_store(&self.options, async |store| read(store, &key).await)) {
            Ok((history, older)) if history.page.versions.is_empty() && older.is_empty() => {
                return format.fail(&Failure::new(ExitCode::No, "NoSuchKey", "the store keeps no version of this key"));
            }
            Ok(found) => found,
            Err(failure) => return format.fail(&failure),
        };
        let compacted = history.page.compacted;
        let versions: Vec<Value> = history.versions().map(version_json).chain(older.iter().map(OlderVersion::json)).collect();
        format.end(Ok((json!({ "ok": true, "versions": versions, "compacted": compacted }), ExitCode::Yes)), |_| {
            history.versions().for_each(|version| print_text(&version_text(version)));
            older.iter().for_each(|version| print_text(&version.text()));
            if compacted > 0 {
                print_stderr(&format!(
                    "pbft: the history starts at revision {compacted}; values that were replaced before are gone, and their authors may be too"
                ));
            }
        })
    }
}

/// Reads the kept versions, and the older ones that were purged or that joint writes wrote or replaced.
async fn read(store: &Store, key: &[u8]) -> Result<(TimedHistory, Vec<OlderVersion>), Error> {
    let kept = read_pages(u64::MAX, async |through| store.timed_history(key, through).await).await?;
    let version = store.client().chain().head().service_version();
    if kept.page.compacted == 0 || version < REGISTER_STORE_VERSION {
        return Ok((kept, Vec::new()));
    }
    let entries = store.register(RegisterQuery::new(RegisterScope::Key(key.into()))).await?;
    let oldest = kept.page.versions.last().map_or(u64::MAX, |version| version.revision);
    let mut purged = None;
    if version >= PURGE_STORE_VERSION {
        purged = Some(read_pages(oldest.saturating_sub(1), async |through| store.purged_history(key, through).await).await?);
    }
    Ok((kept, versions_before(oldest, &entries, purged.as_ref())))
}

/// Reads all pages from the revision `through` downwards. The history's budget bounds their size.
async fn read_pages(through: u64, read_page: impl AsyncFn(u64) -> Result<TimedHistory, Error>) -> Result<TimedHistory, Error> {
    let mut all = read_page(through).await?;
    while let Some(oldest) = all.page.versions.last().filter(|_| all.page.more) {
        let TimedHistory { page, times, .. } = read_page(oldest.revision.saturating_sub(1)).await?;
        all.page.versions.extend(page.versions);
        all.page.more = page.more;
        all.page.compacted = page.compacted;
        all.times.extend(times);
    }
    Ok(all)
}
