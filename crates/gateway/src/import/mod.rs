//! Copies the keys of a running etcd into the store.

mod outcome;
mod source;
mod users;
mod writer;

pub use outcome::{ImportError, Summary};
pub use source::SourceConfig;
pub(crate) use source::root_cause;

use pbft_kv::Store;
use pbft_services::kv::{KeyRange, Range};
use source::Source;
use writer::Writer;

/// Copies the keys under `prefix`, all as of one etcd revision, and recreates their leases with the remaining time to live.
/// Then copies the roles and the users, without their passwords.
///
/// The keys get new revisions and versions. Unless `overwrite` is set, the store must have no key under the prefix. `progress` is
/// called after every page.
pub async fn import(
    source: &SourceConfig,
    store: &Store,
    prefix: &[u8],
    overwrite: bool,
    mut progress: impl FnMut(&Summary),
) -> Result<Summary, ImportError> {
    let mut source = Source::connect(source, prefix).await?;
    let existing = store.range(Range { count_only: true, ..Range::new(KeyRange::prefix(prefix)) }).await?;
    if existing.count > 0 && !overwrite {
        return Err(ImportError::NotEmpty(existing.count));
    }
    let mut writer =
        Writer::new(store, Summary { existing_keys: existing.count, revision: existing.revision, ..Summary::default() });
    while let Some(page) = source.next_page().await? {
        (writer.summary.source_revision, writer.summary.source_keys) = source.snapshot();
        let written = writer.write_page(page, &mut source).await;
        progress(&writer.summary);
        written?;
    }
    users::copy(&source, store, overwrite, &mut writer.summary).await?;
    Ok(writer.summary)
}
