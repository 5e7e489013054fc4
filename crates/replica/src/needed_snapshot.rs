//! Finds the snapshot from which a compacted journal continues, so that its loss is noticed (R9).

use crate::snapshots::{checked, choose_snapshot};
use pbft_message::SequenceNumber;
use pbft_protocol::agreement::Record;
use pbft_storage::{Disk, DiskError, Inspection, SnapshotError, Snapshots, StoredSnapshot};
use std::io;

const CONSEQUENCE: &str =
    "the journal has dropped the batches up to that state, so only the replica's peers or a backup can supply it";

/// The snapshot that a journal needs, as its records show.
///
/// A compaction point holds the stable checkpoint and every committed batch above its snapshot. If there is such a batch, the
/// first one follows the snapshot. If there is none, the snapshot is at the stable checkpoint.
#[derive(Clone, Copy, Debug, Default)]
pub struct NeededSnapshot {
    /// The lowest sequence number from which any record continues.
    lowest: Option<u64>,
}

impl NeededSnapshot {
    pub(crate) fn of(records: &[Record]) -> Self {
        let mut needed = Self::default();
        records.iter().for_each(|record| needed.read(record));
        needed
    }

    /// The sequence number up to which the records hold no batch, unless they have neither a batch nor a stable checkpoint.
    pub(crate) fn sequence(self) -> Option<SequenceNumber> {
        self.lowest.map(SequenceNumber)
    }

    /// Takes one of the journal's records into account.
    pub fn read(&mut self, record: &Record) {
        let continues_from = match record {
            Record::Stable(certificate) => certificate.sequence.0,
            Record::Committed(certificate) => certificate.sequence.0.saturating_sub(1),
            _ => return,
        };
        self.lowest = Some(self.lowest.map_or(continues_from, |lowest| lowest.min(continues_from)));
    }

    /// Fails unless the journal's directory holds the needed snapshot or a newer one, intact. Call it after the last record.
    pub fn check<D: Disk>(self, disk: D, journal: &Inspection) -> Result<(), SnapshotError> {
        self.choose(disk, journal, checked, |sequence| *sequence).map(drop)
    }

    /// Like [`check`](Self::check), and returns the newest snapshot whose files exist. Its chunk files are not read yet.
    pub(crate) fn load<D: Disk>(self, disk: D, journal: &Inspection) -> Result<Option<StoredSnapshot>, SnapshotError> {
        self.choose(disk, journal, Snapshots::load_stored, |snapshot| snapshot.sequence)
    }

    fn choose<D: Disk, T>(
        self,
        disk: D,
        journal: &Inspection,
        load: fn(&mut Snapshots<D>, u64) -> Result<T, SnapshotError>,
        sequence_of: fn(&T) -> u64,
    ) -> Result<Option<T>, SnapshotError> {
        let mut snapshots = Snapshots::of(disk, &journal.summary.identity);
        let (snapshot, damaged) = choose_snapshot(&mut snapshots, load)?;
        match self.missing_from(&mut snapshots, journal.is_compacted, snapshot.as_ref().map(sequence_of))? {
            Some(missing) => Err(damaged.unwrap_or(missing)),
            None => Ok(snapshot),
        }
    }

    /// Like [`missing`](Self::missing), but excuses a long state transfer, which compacts the journal without a snapshot (R14).
    pub(crate) fn missing_from<D: Disk>(
        self,
        snapshots: &mut Snapshots<D>,
        is_compacted: bool,
        found: Option<u64>,
    ) -> Result<Option<SnapshotError>, SnapshotError> {
        Ok(self.missing(is_compacted && !snapshots.is_fetching()?, found))
    }

    /// The error for the needed snapshot, if `found` is older. A journal that was never compacted needs none: its replica may
    /// just have been lagging.
    fn missing(self, is_compacted: bool, found: Option<u64>) -> Option<SnapshotError> {
        let needed = self.lowest.filter(|needed| is_compacted && *needed > found.unwrap_or(0))?;
        let (file, source) = (format!("snapshot-{needed:020}.bin"), io::Error::new(io::ErrorKind::NotFound, CONSEQUENCE));
        Some(SnapshotError::Disk(DiskError { operation: "find", file, source }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::read_records;
    use pbft_crypto::{Digest, SecretKey};
    use pbft_message::{CommitCertificate, StableCertificate, View};
    use pbft_storage::{FetchedChunks, Identity, Journal, MemoryDisk};

    #[test]
    fn r14_neither_a_check_nor_a_backup_misses_the_snapshot_that_is_being_fetched() {
        let mut disk = MemoryDisk::default();
        let owner = Identity { cluster: Digest::ZERO, owner: SecretKey::from_seed(&[1; 32]).public() };
        Journal::create(&mut disk, &owner, &[0; 32], 1 << 16).unwrap();
        let (mut journal, _) = read_records(&mut disk).unwrap();
        journal.is_compacted = true;
        let needed = NeededSnapshot { lowest: Some(64) };
        assert!(needed.check(&mut disk, &journal).is_err() && needed.load(&mut disk, &journal).is_err());
        FetchedChunks::new(&mut disk).open(64).unwrap();
        assert!(needed.check(&mut disk, &journal).is_ok() && needed.load(&mut disk, &journal).is_ok());
    }

    #[test]
    fn r09_a_compacted_journal_needs_the_snapshot_below_its_first_batch_or_at_its_checkpoint() {
        let digest = Digest::ZERO;
        let stable = |at| Record::Stable(StableCertificate { sequence: SequenceNumber(at), digest, checkpoints: vec![] });
        let batch =
            |at| Record::Committed(CommitCertificate { view: View(0), sequence: SequenceNumber(at), digest, commits: vec![] });
        let missing = |records: &[Record], is_compacted, found: Option<u64>| {
            NeededSnapshot::of(records).missing(is_compacted, found).map(|error| error.to_string())
        };
        let at_16 = Some(format!("cannot find snapshot-00000000000000000016.bin: {CONSEQUENCE}"));
        for records in [vec![stable(16)], vec![stable(24), batch(17), batch(18)], vec![stable(16), stable(64), batch(65)]] {
            assert_eq!([None, Some(8)].map(|found| missing(&records, true, found)), [at_16.clone(), at_16.clone()]);
            assert_eq!([Some(16), Some(24)].map(|found| missing(&records, true, found)), [None, None]);
            assert_eq!(missing(&records, false, None), None);
        }
    }
}
