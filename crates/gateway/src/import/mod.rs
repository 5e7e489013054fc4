//! Copies the keys of a running etcd, or of its snapshot, into the store. [`load`] copies those of a lost cluster.

mod changes;
mod check;
mod leases;
pub mod load;
mod outcome;
mod remedies;
mod server;
mod snapshot_file;
mod source;
mod users;
mod writer;

pub use check::CopyError;
pub use outcome::{ImportError, Summary};
pub use server::SourceConfig;
pub(crate) use server::root_cause;

use crate::protection::Protection;
use crate::proto::KeyValue;
use changes::KeysByLease;
use check::{CopyCheck, login_for_copy};
use leases::Leases;
use pbft_kv::Store;
use pbft_services::kv::{Denial, Interval, KeyRange};
use server::Server;
use snapshot_file::SnapshotFile;
use source::Source;
use std::path::Path;
use writer::{Writer, convert};

/// The keys that an import copies, and the losses that it may accept.
#[derive(Clone, Debug, Default)]
pub struct ImportOptions {
    /// Only the keys with this prefix are copied.
    pub prefix: Vec<u8>,
    /// Whether it may replace keys, give them new revisions, and extend the rights of existing roles and users.
    pub overwrite: bool,
    /// Whether the store may lack the source's guards, seals, accounts and passwords.
    pub drop_protection: bool,
    /// Whether guarded keys may lose their authors and the register.
    pub without_register: bool,
}

/// Copies the keys under the prefix, all as of one etcd revision, and recreates their leases with the granted time to live.
/// Then copies the roles and the users, without their passwords. `progress` is called after every page.
///
/// In an empty store of version 3, the keys keep their revisions and versions, and repeating an interrupted import resumes it. In
/// any other store they get new ones. It writes nothing unless the store protects the keys as etcd did, and it fails if etcd
/// changes them meanwhile.
pub async fn import(
    source: &SourceConfig,
    store: &Store,
    options: &ImportOptions,
    progress: impl FnMut(&Summary),
) -> Result<Summary, ImportError> {
    copy(Source::Server(Server::connect(source, &options.prefix).await?.into()), store, options, progress).await
}

/// Like [`import`], from a file that `etcdctl snapshot save` has written. Reading the file blocks the calling thread.
pub async fn import_snapshot(
    file: &Path,
    store: &Store,
    options: &ImportOptions,
    progress: impl FnMut(&Summary),
) -> Result<Summary, ImportError> {
    copy(Source::File(SnapshotFile::open(file, &options.prefix)?.into()), store, options, progress).await
}

async fn copy(
    mut source: Source,
    store: &Store,
    options: &ImportOptions,
    mut progress: impl FnMut(&Summary),
) -> Result<Summary, ImportError> {
    let ImportOptions { prefix, overwrite, .. } = options;
    // The first page fixes the revision.
    let first_page = source.next_page().await?;
    // Their holders are stopped, so the leases may expire at the source before their keys are read.
    let all_leases = source.lease_ids().await?.into_iter().collect();
    let mut leases = Leases::default();
    leases.look_up(&all_leases, &source).await?;

    let store = &authorise(store, prefix).await?;
    let listed_users = source.users().await?;
    let protection = match source.protection(listed_users.as_ref()).await {
        Err(ImportError::UnknownProtection) if options.drop_protection => Protection::of_etcd(false),
        reported => reported?,
    };
    let mut check = CopyCheck::new(store, protection, Interval::prefix(prefix), options.drop_protection).await?;
    let source_keys = survey(&mut source, first_page, &mut check).await?;
    check.conclude()?;
    if check.has_guarded_keys() && !options.without_register {
        return Err(ImportError::WouldLoseRecords);
    }
    let namesakes = users::differing_namesakes(listed_users.as_ref(), store).await?;
    if let Some(name) = namesakes.first().filter(|_| !overwrite) {
        return Err(ImportError::Namesake(name.clone()));
    }

    let mut writer = Writer::begin(store, &check, prefix, *overwrite).await?;
    (writer.summary.source_revision, writer.summary.source_keys) = source.snapshot();
    if prefix.is_empty() {
        leases.create(&all_leases, &source, store).await?;
    }
    let mut next = source.next_page().await?;
    while let Some(mut page) = next {
        let expired = prepare_leases(&mut page, &mut leases, &source, store, &check).await?;
        writer.summary.expired_keys = writer.summary.expired_keys.saturating_add(expired);
        let (written, following) = tokio::join!(biased; writer.write_page(page), source.next_page());
        written?;
        writer.summary.leases = leases.created;
        progress(&writer.summary);
        next = following?;
    }
    writer.summary.leases = leases.created;
    users::copy(listed_users, store, &mut writer.summary).await?;
    writer.summary.extended_grants = namesakes.len() as u64;

    match source.later_revisions(&source_keys).await {
        Err(ImportError::SourceChanged) => {
            writer.abandon(prefix).await?;
            return Err(ImportError::SourceChanged);
        }
        later => writer.summary.missed_revisions = later?,
    }
    leases.renew(store).await?;
    let summary = writer.finish().await?;
    check.finish()?;
    Ok(summary)
}

/// The store as the import uses it, if the client may read the whole prefix.
async fn authorise(store: &Store, prefix: &[u8]) -> Result<Store, ImportError> {
    let store = login_for_copy(store).await?.map_or_else(|| store.clone(), |login| store.with_login(login));
    match store.rights().await?.check_read(&KeyRange::prefix(prefix)) {
        Err(Denial::Account | Denial::User) => Err(ImportError::OutsideRights),
        _ => Ok(store),
    }
}

/// Passes all entries to the check, from the page `next` on, and rewinds the source.
async fn survey(source: &mut Source, mut next: Option<Vec<KeyValue>>, check: &mut CopyCheck) -> Result<KeysByLease, ImportError> {
    let mut keys = KeysByLease::default();
    while let Some(page) = next {
        keys.add(&page);
        check.inspect(&Vec::from_iter(page.into_iter().map(convert))).await?;
        next = source.next_page().await?;
    }
    source.rewind();
    Ok(keys)
}

/// Creates the leases of a page, and removes the entries that have expired. Returns their number.
async fn prepare_leases(
    page: &mut Vec<KeyValue>,
    leases: &mut Leases,
    source: &Source,
    store: &Store,
    check: &CopyCheck,
) -> Result<u64, ImportError> {
    leases.create(&page.iter().map(|entry| entry.lease).collect(), source, store).await?;
    for entry in page.iter_mut() {
        if check.was_guarded(&entry.key) || (leases.has_ended(entry.lease) && source.has_outlived_lease(&entry.key).await?) {
            entry.lease = 0;
        }
    }
    Ok(page.extract_if(.., |entry| leases.has_ended(entry.lease)).count() as u64)
}
