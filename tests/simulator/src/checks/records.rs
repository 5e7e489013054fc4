//! Assigns journal records to their epochs, independently of the replica's recovery code (R22).

use pbft_message::{Epoch, codec};
use pbft_protocol::agreement::{Record, Unpersisted};

/// The records that one journal write made durable.
pub struct DurableGroup {
    pub records: Vec<Record>,
    /// The records of a new compaction point, written after `records`.
    pub compacted: Option<Vec<Record>>,
    /// Whether the journal now starts at the latest compaction point.
    pub adopts_compacted: bool,
}

impl DurableGroup {
    pub fn of(group: &Unpersisted) -> Self {
        let compacted = group.base().map(<[Record]>::to_vec);
        Self { records: group.records().to_vec(), compacted, adopts_compacted: group.adopts_base() }
    }

    /// The bytes of all records, for the trace's hash.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(&(&self.records, &self.compacted))
    }
}

/// Splits records that start in epoch `first` into those of each epoch. A hand-off is the first record of the epoch that it starts.
pub fn split_by_epoch(mut records: &[Record], first: Epoch) -> Vec<(Epoch, &[Record])> {
    let (mut parts, mut epoch) = (Vec::new(), first);
    // A compaction point repeats earlier hand-offs, which start no epoch.
    let ends = |record: &Record, epoch: Epoch| matches!(record, Record::HandOff(hand_off) if hand_off.epoch() == epoch);
    while let Some(index) = records.iter().position(|record| ends(record, epoch)) {
        parts.push((epoch, &records[..index]));
        (records, epoch) = (&records[index..], Epoch(epoch.0 + 1));
    }
    parts.push((epoch, records));
    parts
}

/// The records of a journal or compaction point that bind a replica in `epoch`: those of that epoch, and any earlier halt.
pub fn records_in(records: &[Record], epoch: Epoch) -> Vec<Record> {
    let carries_over = |record: &Record| matches!(record, Record::Halted(_) | Record::Repaired | Record::Learner);
    let parts = split_by_epoch(records, Epoch(0)).into_iter().filter(|(written_in, _)| *written_in <= epoch);
    let binding =
        parts.flat_map(|(written_in, part)| part.iter().filter(move |record| written_in == epoch || carries_over(record)));
    binding.cloned().collect()
}
