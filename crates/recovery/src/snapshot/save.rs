//! Writes a replica's newest stable state and later batches, with their certificates, to a file or a directory.

use super::backup_file::Extent;
use super::destination::Destination;
use super::freshness::{Progress, Replica, current_progress};
use crate::data::data_directory;
use crate::error::Error;
use pbft_message::{Authenticator, Genesis, SequenceNumber, codec};
use pbft_protocol::agreement::Record;
use pbft_protocol::service::Service;
use pbft_replica::{Backup, BackupError, INITIAL_STATE_FILE, ReplayError, unpack_initial_state};
use pbft_services::kv::is_store;
use pbft_storage::{ChunkFiles, FileDisk, Identity, Journal, LockError, Snapshots};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Maximum number of reads of a running replica's data, since it may compact its journal during a read.
const MAX_ATTEMPTS: usize = 5;
/// The pause before another read, in which the replica may finish a snapshot.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Time allowed for a replica to journal its certificates, which wait for the next vote for up to a second.
const JOURNAL_DELAY: Duration = Duration::from_millis(1500);
const JOURNAL_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Time allowed for a replica to save a state that it has fetched.
const SNAPSHOT_DELAY: Duration = Duration::from_secs(1);

/// A backup that was saved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Saved {
    /// Its extent.
    pub extent: Extent,
    /// The bytes written. A directory gets only the chunks that it lacks.
    pub copied_bytes: u64,
    /// Whether the backup is current or, if the replica is stopped, holds all that it knew to be committed.
    pub is_complete: bool,
    /// The reason why the backup may lack writes that were acknowledged before the save began. `None` if it is current.
    pub warning: Option<String>,
}

/// Saves a backup of `replica` to `path`, which is a directory if it is one or ends with a slash. Only a backup of the same cluster
/// is replaced, and only if it does not reach further.
///
/// The store's batches are replayed up to the newest stable state. Those of another service are [copied](Backup::copy) if they can be.
/// For a replay, `new_service` returns the service in its initial state, or an error. It may be called several times.
pub fn save<S: Service>(
    replica: &Replica,
    path: &Path,
    new_service: impl Fn(&Genesis) -> Result<S, Error>,
) -> Result<Saved, Error> {
    let destination = Destination::open(path, replica.genesis.cluster_id())?;
    let data = data_directory(replica.home);
    let is_stopped = FileDisk::open_to_read(&data).is_ok();
    let progress = if is_stopped { Err("the replica is not running".to_owned()) } else { current_progress(replica) };
    let _kept = FileDisk::open_unlocked_to_read(&data)?.keep_chunk_files()?;
    let extract = |disk| extract(replica, disk, progress.as_ref().ok(), &new_service);
    let mut backup = read(&data, extract)?;
    let acknowledged = progress.clone().map(|progress| progress.acknowledged);
    // A state that the replica has fetched reaches its disk after the certificate.
    if acknowledged.as_ref().is_ok_and(|acknowledged| backup.contents().last_sequence() < *acknowledged) {
        sleep(SNAPSHOT_DELAY);
        backup = read(&data, extract)?;
    }
    let copied_bytes = destination.write(&backup)?;
    let last = backup.contents().last_sequence();
    let warning = warning(last, backup.newest_commit(), acknowledged);
    let is_complete = warning.is_none() || (is_stopped && backup.newest_commit() <= last);
    Ok(Saved { extent: Extent::of(backup.contents()), copied_bytes, is_complete, warning })
}

/// Explains why a backup that ends at `last` may lack acknowledged writes, if it may.
fn warning(last: SequenceNumber, newest_commit: SequenceNumber, acknowledged: Result<SequenceNumber, String>) -> Option<String> {
    let reason = match acknowledged {
        Ok(acknowledged) if acknowledged <= last => return None,
        Ok(acknowledged) => format!("other replicas have executed sequence number {acknowledged}"),
        Err(_) if newest_commit > last => format!("the replica has not caught up with sequence number {newest_commit}"),
        Err(reason) => reason,
    };
    Some(format!(
        "cannot confirm that the backup is current: {reason}. Writes after sequence number {last} are not in it; \
         save other replicas to the same place, which keeps the backup that reaches furthest"
    ))
}

/// Extracts the backup. A running replica's files are read without the lock: a concurrent change causes an error
/// and a retry, never a wrong state, because the result is checked against its certificates.
fn read(data: &Path, extract: impl Fn(FileDisk) -> Result<Backup, Error>) -> Result<Backup, Error> {
    let named = |error| Error::Data { directory: data.to_owned(), error: Box::new(error) };
    match FileDisk::open_to_read(data) {
        Ok(disk) => extract(disk).map_err(named),
        Err(LockError::Locked { .. }) => {
            let read = || extract(FileDisk::open_unlocked_to_read(data)?).map_err(named);
            let mut found = read();
            for _ in 1..MAX_ATTEMPTS {
                if found.is_err() {
                    sleep(RETRY_PAUSE);
                    found = read();
                }
            }
            found
        }
        Err(error) => Err(error.into()),
    }
}

/// Returns the journal's owner, once the journal holds the certificates of `progress` or the time for that is over.
fn await_journal(disk: &FileDisk, progress: Option<&Progress>) -> Result<Identity, BackupError> {
    let started = Instant::now();
    loop {
        let mut committed = progress.map_or(SequenceNumber::GENESIS, |progress| progress.epoch_start);
        let mut stable = committed;
        let summary = Journal::read(disk.share(), |_, bytes| match codec::decode::<Record>(bytes) {
            Ok(Record::Committed(certificate)) => committed = committed.max(certificate.sequence),
            Ok(Record::Stable(certificate)) => stable = stable.max(certificate.sequence),
            _ => {}
        })?;
        let is_behind = progress.is_some_and(|progress| committed.max(stable) < progress.acknowledged || stable < progress.stable);
        if !is_behind || started.elapsed() >= JOURNAL_DELAY {
            return Ok(summary.identity);
        }
        sleep(JOURNAL_POLL_INTERVAL);
    }
}

fn extract<S: Service>(
    Replica { home, genesis, .. }: &Replica,
    mut disk: FileDisk,
    progress: Option<&Progress>,
    new_service: impl Fn(&Genesis) -> Result<S, Error>,
) -> Result<Backup, Error> {
    let identity = await_journal(&disk, progress)?;
    if identity.cluster != genesis.cluster_id() {
        return Err(Error::ForeignJournal(identity));
    }
    let authenticator = Authenticator::new(genesis.clone());
    if !is_store(genesis) {
        match Backup::copy((disk.share(), disk.share()), &authenticator) {
            Err(BackupError::NeedsReplay) => {}
            copied => return Ok(copied?),
        }
    }
    let mut service = new_service(genesis)?;
    // Without a usable snapshot, a successor's batches are replayed on its initial state.
    let mut snapshots = Snapshots::of(disk.share(), &identity);
    let sequences = snapshots.list().map_err(Error::SnapshotIo)?;
    let may_need_it = genesis.initial_state().is_some() && (sequences.is_empty() || home.join(INITIAL_STATE_FILE).exists());
    if may_need_it && sequences.into_iter().rev().all(|sequence| snapshots.load_stored(sequence).is_err()) {
        let folder = FileDisk::open_unlocked_to_read(home)?;
        let files = ChunkFiles::open_to_read(&mut disk)?;
        unpack_initial_state(folder, genesis, &mut service, files.as_ref())?;
    }
    let backup = Backup::extract((disk.share(), disk), service, &authenticator).map_err(|error| match error {
        // Calls from before a program's migration need the program, which a backup never starts.
        BackupError::Replay(ReplayError::Service(_)) if genesis.service.program => BackupError::NeedsReplay,
        error => error,
    })?;
    // A successor's first batches are useless without its initial state.
    if genesis.initial_state().is_some() && backup.contents().certificate().is_none() {
        return Err(BackupError::NothingStable.into());
    }
    Ok(backup)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_backup_that_reaches_the_acknowledged_sequence_number_has_no_warning() {
        let warns = |newest_commit, acknowledged: Result<u64, &str>| {
            warning(SequenceNumber(7), SequenceNumber(newest_commit), acknowledged.map(SequenceNumber).map_err(str::to_owned))
        };
        assert_eq!(warns(9, Ok(7)), None);
        assert!(warns(7, Ok(8)).unwrap().contains("other replicas have executed sequence number 8"));
        assert!(warns(9, Err("stopped")).unwrap().contains("has not caught up with sequence number 9"));
        assert!(warns(7, Err("stopped")).unwrap().contains(": stopped. Writes after sequence number 7"));
    }
}
