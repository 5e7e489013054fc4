//! Copies the keys of a running etcd, or of its snapshot, into the store.

mod leases;
mod outcome;
mod server;
mod snapshot_file;
mod source;
mod users;
mod writer;

pub use outcome::{ImportError, Summary};
pub use server::SourceConfig;
pub(crate) use server::root_cause;

use leases::Leases;
use pbft_kv::Store;
use pbft_services::kv::Interval;
use server::Server;
use snapshot_file::SnapshotFile;
use source::Source;
use std::path::Path;
use writer::Writer;

/// Copies the keys under `prefix`, all as of one etcd revision, and recreates their leases with the granted time to live.
/// Then copies the roles and the users, without their passwords. `progress` is called after every page.
///
/// In an empty store of version 3, the keys keep their revisions and versions, and repeating an interrupted import resumes it. In
/// any other store they get new ones, and unless `overwrite` is set, that store must have no key under the prefix.
pub async fn import(
    source: &SourceConfig,
    store: &Store,
    prefix: &[u8],
    overwrite: bool,
    progress: impl FnMut(&Summary),
) -> Result<Summary, ImportError> {
    copy(Source::Server(Server::connect(source, prefix).await?), store, prefix, overwrite, progress).await
}

/// Like [`import`], from a file that `etcdctl snapshot save` has written. Reading the file blocks the calling thread.
pub async fn import_snapshot(
    file: &Path,
    store: &Store,
    prefix: &[u8],
    overwrite: bool,
    progress: impl FnMut(&Summary),
) -> Result<Summary, ImportError> {
    copy(Source::File(SnapshotFile::open(file, prefix)?), store, prefix, overwrite, progress).await
}

async fn copy(
    mut source: Source,
    store: &Store,
    prefix: &[u8],
    overwrite: bool,
    mut progress: impl FnMut(&Summary),
) -> Result<Summary, ImportError> {
    let mut next = source.next_page().await?;
    let (mut writer, mut leases) = (Writer::begin(store, prefix, overwrite).await?, Leases::new(store));
    (writer.summary.source_revision, writer.summary.source_keys) = source.snapshot();
    let listed_users = source.users().await?;
    writer.summary.drops_logins = users::drops_logins(listed_users.as_ref(), store).await;
    // Their holders are stopped, so the leases may expire at the source before their keys are read.
    let all_leases = source.lease_ids().await?.into_iter().collect();
    leases.look_up(&all_leases, &source).await?;
    if prefix.is_empty() {
        leases.create(&all_leases, &source).await?;
    }
    while let Some(mut page) = next {
        leases.create(&page.iter().map(|entry| entry.lease).collect(), &source).await?;
        let expired = page.extract_if(.., |entry| leases.has_ended(entry.lease)).count();
        writer.summary.expired_keys = writer.summary.expired_keys.saturating_add(expired as u64);
        writer.summary.leases = leases.created;
        let (written, following) = tokio::join!(biased; writer.write_page(page), source.next_page());
        written?;
        progress(&writer.summary);
        next = following?;
    }
    users::copy(listed_users, store, overwrite || writer.summary.is_resumed, &mut writer.summary).await?;
    writer.summary.leases = leases.created;
    writer.summary.missed_revisions = source.later_revisions(Interval::prefix(prefix).start).await?;
    leases.renew().await?;
    Ok(writer.finish().await?)
}
