//! `pbft history`: lists the versions of a key with their authors.

use super::access_json::version_json;
use super::connection::{StoreOptions, with_store};
use super::describe::version_text;
use super::input::bytes;
use super::printer::Printer;
use super::registered_versions::{OlderVersion, versions_before};
use pbft_kv::{Error, Store};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{Format, print_stderr};
use pbft_services::kv::{PURGE_STORE_VERSION, REGISTER_STORE_VERSION, RegisterQuery, RegisterScope, TimedHistory};
use serde_json::json;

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
        let mut printer = Printer::new(format, "versions");
        let compacted = match self.list(&mut printer) {
            Ok(compacted) => compacted,
            Err(failure) => return printer.end(Err(failure)),
        };
        let code = printer.end(Ok(json!({ "ok": true, "compacted": compacted })));
        if compacted > 0 && format == Format::Table {
            print_stderr(&format!(
                "pbft: the history starts at revision {compacted}; values that were replaced before are gone, and their authors may be too"
            ));
        }
        code
    }

    /// Returns the revision at which the history starts.
    fn list(&self, printer: &mut Printer) -> Result<u64, Failure> {
        let key = bytes("KEY", &self.key, self.key_base64)?;
        let compacted = with_store(&self.options, async |store| print_versions(store, &key, printer).await)?;
        if printer.is_empty() {
            return Err(Failure::new(ExitCode::No, "NoSuchKey", "the store keeps no version of this key"));
        }
        Ok(compacted)
    }
}

/// Prints the kept versions page by page, and then the older ones. Returns the revision at which the history starts.
async fn print_versions(store: &Store, key: &[u8], printer: &mut Printer) -> Result<u64, Error> {
    let mut oldest = None;
    let compacted = loop {
        let through = oldest.map_or(u64::MAX, |revision: u64| revision.saturating_sub(1));
        let kept = store.timed_history(key, through).await?;
        for version in kept.versions() {
            if printer.is_json() {
                printer.item(&version_json(version));
            } else {
                printer.line(&version_text(version));
            }
        }
        let last = kept.page.versions.last().map(|version| version.revision);
        oldest = last.or(oldest);
        if !printer.send().await {
            return Ok(kept.page.compacted);
        }
        if !kept.page.more || last.is_none() {
            break kept.page.compacted;
        }
    };
    if compacted > 0 {
        for version in older_versions(store, key, oldest.unwrap_or(u64::MAX)).await? {
            if printer.is_json() {
                printer.item(&version.json());
            } else {
                printer.line(&version.text());
            }
            printer.send().await;
        }
    }
    Ok(compacted)
}

/// The versions before the revision `oldest` that were purged, or that joint writes wrote or replaced. They hold no values.
async fn older_versions(store: &Store, key: &[u8], oldest: u64) -> Result<Vec<OlderVersion>, Error> {
    let version = store.client().chain().head().store_version();
    if version < REGISTER_STORE_VERSION {
        return Ok(Vec::new());
    }
    let entries = store.register(RegisterQuery::new(RegisterScope::Key(key.into()))).await?;
    let mut purged = None;
    if version >= PURGE_STORE_VERSION {
        purged = Some(purged_versions(store, key, oldest.saturating_sub(1)).await?);
    }
    Ok(versions_before(oldest, &entries, purged.as_ref()))
}

/// Reads all pages from the revision `through` downwards. The history's budget bounds their size.
async fn purged_versions(store: &Store, key: &[u8], through: u64) -> Result<TimedHistory, Error> {
    let mut all = store.purged_history(key, through).await?;
    while let Some(oldest) = all.page.versions.last().filter(|_| all.page.more) {
        let TimedHistory { page, times, .. } = store.purged_history(key, oldest.revision.saturating_sub(1)).await?;
        all.page.versions.extend(page.versions);
        all.page.more = page.more;
        all.times.extend(times);
    }
    Ok(all)
}
