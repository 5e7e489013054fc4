//! Snapshot policy: when to save a snapshot, which ones to keep, and which one to recover from (R9).
//!
//! A snapshot holds no votes, so a damaged one costs at most a state transfer.

use pbft_chunkmap::Chunk;
use pbft_crypto::Digest;
use pbft_message::{HandOff, ReplicaId, StableCertificate, StatePart};
use pbft_protocol::agreement::Record;
use pbft_protocol::execution::FrozenState;
use pbft_storage::{Disk, SnapshotError, Snapshots};
use std::collections::BTreeSet;

/// A state that is kept on disk is saved this many times as often, because its snapshot costs only what has changed. A restart then
/// has a shorter journal to replay.
const ON_DISK_FREQUENCY: u64 = 3;

/// Decides when a snapshot is due.
///
/// A snapshot is due once the journal has grown by the size of the last snapshot, and at least by the configured minimum. This
/// bounds disk use and writes each byte about twice. The first snapshot may come earlier.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotPolicy {
    /// The minimum journal growth between two snapshots, in bytes.
    journal_bytes: u64,
    /// The journal size at which the first snapshot is due.
    first_bytes: u64,
}

impl SnapshotPolicy {
    /// The policy for `replica` in a cluster of `replicas`. All journals grow at the same rate, so the first snapshot is
    /// staggered by replica id to keep the disks from being busy at the same time.
    pub fn new(journal_bytes: u64, replica: ReplicaId, replicas: usize) -> Self {
        let earlier = journal_bytes.checked_div(replicas as u64).unwrap_or(0).saturating_mul(replica.0.into());
        Self { journal_bytes, first_bytes: journal_bytes.saturating_sub(earlier) }
    }

    /// The policy for this state, which depends on whether it is kept on disk.
    #[must_use]
    pub fn for_state(self, state: &FrozenState) -> Self {
        let on_disk =
            Self { journal_bytes: self.journal_bytes / ON_DISK_FREQUENCY, first_bytes: self.first_bytes / ON_DISK_FREQUENCY };
        if state.service.has_stored_chunks() { on_disk } else { self }
    }

    /// Whether to save a stable state now. `last_size` is the size of the last snapshot in bytes, or 0 if there is none.
    pub fn is_due(&self, journal_bytes: u64, last_size: u64) -> bool {
        journal_bytes >= if last_size == 0 { self.first_bytes } else { self.journal_bytes.max(last_size) }
    }
}

/// Reads the newest intact snapshot with `load`, and also returns the error of the newest corrupt one that was skipped.
///
/// Falling back is safe, because snapshots hold no votes. The missing batches are replayed from the journal, or a certified state
/// is fetched from peers (R14).
pub(crate) fn choose_snapshot<D: Disk, T>(
    snapshots: &mut Snapshots<D>,
    load: impl Fn(&mut Snapshots<D>, u64) -> Result<T, SnapshotError>,
) -> Result<(Option<T>, Option<SnapshotError>), SnapshotError> {
    let mut damaged = None;
    for sequence in snapshots.list()?.into_iter().rev() {
        match load(snapshots, sequence) {
            Ok(snapshot) => return Ok((Some(snapshot), damaged)),
            Err(error @ SnapshotError::Damaged { .. }) => damaged = damaged.or(Some(error)),
            Err(error) => return Err(error),
        }
    }
    Ok((None, damaged))
}

/// Checks a snapshot without keeping it in memory, and returns its sequence number.
pub(crate) fn checked<D: Disk>(snapshots: &mut Snapshots<D>, sequence: u64) -> Result<u64, SnapshotError> {
    snapshots.check(sequence).map(|()| sequence)
}

/// Whether `records` hold a commit certificate for every sequence number in `after + 1..=through`.
pub fn commits_all(records: &[Record], after: u64, through: u64) -> bool {
    let committed: BTreeSet<u64> = records.iter().filter_map(committed_at).collect();
    (after.saturating_add(1)..=through).all(|sequence| committed.contains(&sequence))
}

const fn committed_at(record: &Record) -> Option<u64> {
    match record {
        Record::Committed(certificate) => Some(certificate.sequence.0),
        _ => None,
    }
}

/// Saves a snapshot and removes all but the two newest. If a third snapshot does not fit on the disk, the oldest is removed
/// first. Returns the size in bytes of the chunks in the snapshot's own file, which are all unless the state is kept on disk.
/// `hand_offs` lead to the state's epoch (R22).
pub fn save_snapshot<D: Disk>(
    snapshots: &mut Snapshots<D>,
    state: &FrozenState,
    certificate: &StableCertificate,
    hand_offs: &[HandOff],
) -> Result<u64, SnapshotError> {
    let sequence = certificate.sequence.0;
    let save = |snapshots: &mut Snapshots<D>| {
        if snapshots.chunk_files().is_some() && state.service.has_stored_chunks() {
            return snapshots.save_stored(sequence, &state.header(certificate, hand_offs), lazy_chunks(state));
        }
        let mut bytes: u64 = 0;
        let chunks = state.chunks().inspect(|chunk| bytes = bytes.saturating_add(chunk.len() as u64));
        snapshots.save(sequence, &state.header(certificate, hand_offs), chunks).map(|()| bytes)
    };
    let bytes = match save(snapshots) {
        Err(full @ SnapshotError::Full(_)) => {
            if !make_room(snapshots, sequence)? {
                return Err(full);
            }
            save(snapshots)?
        }
        saved => saved?,
    };
    snapshots.keep_newest(2, sequence)?;
    snapshots.remove_unused_chunks(sequence)?;
    Ok(bytes)
}

/// Removes all but one of the snapshots before `sequence`, and the unused chunk files. Returns whether a snapshot was removed.
fn make_room<D: Disk>(snapshots: &mut Snapshots<D>, sequence: u64) -> Result<bool, SnapshotError> {
    let older = snapshots.list()?.into_iter().filter(|older| *older < sequence).count();
    snapshots.keep_newest(1, sequence.saturating_sub(1))?;
    // A backup or a fetching replica may have kept files at the last attempt.
    snapshots.remove_unused_chunks(sequence)?;
    Ok(older > 1)
}

/// The digest of each chunk of a state, with a function that supplies the chunk.
pub(crate) fn lazy_chunks(state: &FrozenState) -> impl Iterator<Item = (Digest, impl FnOnce() -> Chunk)> {
    let part =
        move |part| (0..).zip(state.leaves(part)).map(move |(index, leaf)| (*leaf, move || state.snapshot(part).handle(index)));
    [StatePart::Service, StatePart::Clients].into_iter().flat_map(part)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_chunkmap::ChunkStore;
    use pbft_crypto::PublicKey;
    use pbft_message::{CheckpointState, CommitCertificate, SequenceNumber, View};
    use pbft_storage::{FileDisk, Identity, MemoryDisk};
    use std::sync::Arc;

    fn saved(sequences: &[u64]) -> MemoryDisk {
        let identity = identity();
        let mut disk = MemoryDisk::default();
        let mut snapshots = Snapshots::open(&mut disk, &identity).unwrap();
        sequences.iter().for_each(|sequence| snapshots.save(*sequence, b"", [vec![1; 9]]).unwrap());
        disk
    }

    fn identity() -> Identity {
        Identity { cluster: Digest::from_bytes([1; 32]), owner: PublicKey::from_bytes([2; 32]) }
    }

    fn corrupt(disk: &mut MemoryDisk, sequence: u64) {
        disk.damage(&file(sequence), |bytes| bytes[50] ^= 1);
    }

    fn file(sequence: u64) -> String {
        format!("snapshot-{sequence:020}.bin")
    }

    /// The sequence number of the chosen snapshot, and the file reported as corrupt.
    fn chosen(disk: &MemoryDisk) -> (Option<u64>, Option<String>) {
        let mut snapshots = Snapshots::open(disk.clone(), &identity()).unwrap();
        let (snapshot, damaged) = choose_snapshot(&mut snapshots, Snapshots::load).unwrap();
        let file = damaged.map(|error| match error {
            SnapshotError::Damaged { file, offset: 0, .. } => file,
            other => panic!("{other}"),
        });
        (snapshot.map(|snapshot| snapshot.sequence), file)
    }

    #[test]
    fn the_newest_snapshot_is_chosen_even_if_an_older_one_is_corrupt() {
        let mut disk = saved(&[8, 16]);
        corrupt(&mut disk, 8);
        assert_eq!(chosen(&disk), (Some(16), None));
        assert_eq!(chosen(&MemoryDisk::default()), (None, None));
    }

    #[test]
    fn a_corrupt_snapshot_is_reported_and_skipped() {
        let mut disk = saved(&[8, 16]);
        corrupt(&mut disk, 16);
        assert_eq!(chosen(&disk), (Some(8), Some(file(16))));
        corrupt(&mut disk, 8);
        assert_eq!(chosen(&disk), (None, Some(file(16))));
    }

    #[test]
    fn r09_a_snapshot_is_due_when_the_journal_has_grown_by_the_last_size_and_the_minimum() {
        let policy = SnapshotPolicy::new(64, ReplicaId(0), 4);
        assert_eq!([63, 64].map(|journal| policy.is_due(journal, 0)), [false, true]);
        assert_eq!([63, 64].map(|journal| policy.is_due(journal, 10)), [false, true]);
        assert_eq!([64, 999, 1000].map(|journal| policy.is_due(journal, 1000)), [false, false, true]);
    }

    #[test]
    fn first_snapshots_are_staggered_across_replicas() {
        let due_at = |last_size| {
            let policies = [0, 1, 2, 3].map(|id| SnapshotPolicy::new(64, ReplicaId(id), 4));
            policies.map(|policy| (0..99).find(|journal| policy.is_due(*journal, last_size)).unwrap())
        };
        assert_eq!((due_at(0), due_at(10)), ([64, 48, 32, 16], [64; 4]));
    }

    #[test]
    fn the_oldest_snapshot_is_removed_first_if_three_do_not_fit() {
        let (sequence, time, root) = (SequenceNumber(8), 0, Digest::ZERO);
        let epoch = pbft_message::Epoch(0);
        let state = CheckpointState { sequence, epoch, configuration: root, service_root: root, clients_root: root, time };
        let (large, leaves) = (Arc::new(vec![1_u8; 9000]), Arc::new(vec![Digest::ZERO]));
        let (service, clients, service_leaves, clients_leaves) = (large.clone(), large, leaves.clone(), leaves);
        let state = FrozenState { state, service, service_leaves, clients, clients_leaves };
        let mut disk = saved(&[]);
        let save = |disk: &mut MemoryDisk, sequence: u64| {
            let mut snapshots = Snapshots::open(disk, &identity()).unwrap();
            let certificate = StableCertificate { sequence: SequenceNumber(sequence), digest: Digest::ZERO, checkpoints: vec![] };
            save_snapshot(&mut snapshots, &state, &certificate, &[]).map(|_| snapshots.list().unwrap())
        };
        assert_eq!(save(&mut disk, 8).unwrap(), [8]);
        let one = disk.used();
        disk.set_capacity(Some(one * 5 / 2));
        assert_eq!(save(&mut disk, 16).unwrap(), [8, 16]);
        assert_eq!(save(&mut disk, 24).unwrap(), [16, 24]);
        let mut only = saved(&[]);
        only.set_capacity(Some(one * 3 / 2));
        assert_eq!(save(&mut only, 8).unwrap(), [8]);
        assert!(matches!(save(&mut only, 16), Err(SnapshotError::Full(_))), "the only snapshot is kept");
        assert_eq!(Snapshots::open(&mut only, &identity()).unwrap().list().unwrap(), [8]);
    }

    #[test]
    fn a_snapshot_that_does_not_fit_frees_the_unused_chunk_files_for_the_next_attempt() {
        let folder = tempfile::tempdir().unwrap();
        let mut snapshots = Snapshots::open(FileDisk::open(folder.path()).unwrap(), &identity()).unwrap();
        let files = snapshots.chunk_files().unwrap().clone();
        let chunk = files.store(vec![1; 9].into());
        files.set_cache_bytes(0);
        files.write_excess().unwrap();
        drop(chunk);
        assert_eq!((files.counts().files, make_room(&mut snapshots, 8).unwrap(), files.counts().files), (1, false, 0));
    }

    #[test]
    fn commits_all_detects_gaps() {
        let record = |sequence| {
            let (digest, commits) = (Digest::ZERO, Vec::new());
            Record::Committed(CommitCertificate { view: View(0), sequence: SequenceNumber(sequence), digest, commits })
        };
        let records: Vec<Record> = [9, 10, 12].into_iter().map(record).collect();
        assert!(commits_all(&records, 8, 10) && commits_all(&records, 11, 12) && commits_all(&[], 16, 16));
        assert!(!commits_all(&records, 7, 10) && !commits_all(&records, 8, 12) && !commits_all(&records, 8, 13));
    }
}
