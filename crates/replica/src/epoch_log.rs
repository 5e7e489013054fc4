//! Divides a journal's records into epochs, and replays the batches of epochs that have ended (R22).

use crate::commit_log::CommitLog;
use pbft_message::{Authenticator, Chain, ChainError, Epoch, HandOff, SequenceNumber, codec};
use pbft_protocol::agreement::Record;
use pbft_protocol::execution::BatchExecutor;
use pbft_protocol::service::Service;
use pbft_storage::{Disk, Identity, Journal, OpenError};

/// Tracks the epoch to which each record of a journal belongs.
#[derive(Clone, Copy, Debug, Default)]
pub struct EpochCursor(Epoch);

impl EpochCursor {
    /// The epoch of the next record. A compaction point repeats earlier hand-offs, which start no epoch.
    pub fn advance(&mut self, record: &Record) -> Epoch {
        if let Record::HandOff(hand_off) = record {
            self.0 = self.0.max(Epoch(hand_off.epoch().0.saturating_add(1)));
        }
        self.0
    }
}

/// The hand-off in a record.
pub fn hand_off_in(record: &Record) -> Option<&HandOff> {
    if let Record::HandOff(hand_off) = record { Some(hand_off) } else { None }
}

/// Extends a chain by the hand-offs among a journal's records.
pub fn extend_chain(chain: &Chain, records: &[Record]) -> Result<Chain, ChainError> {
    chain.extend(&records.iter().filter_map(hand_off_in).cloned().collect::<Vec<_>>())
}

/// The records that bring a journal in `epoch` to the newest epoch of `chain`.
pub fn hand_off_records(chain: &Chain, epoch: Epoch) -> impl Iterator<Item = Record> {
    chain.since(epoch).iter().map(|hand_off| Record::HandOff(Box::new(hand_off.clone())))
}

/// Reads a journal's owner and its unverified hand-offs, without changing it. A damaged journal gives those that are left.
pub fn read_hand_offs<D: Disk>(disk: D) -> Result<(Identity, Vec<HandOff>), OpenError> {
    let mut hand_offs: Vec<HandOff> = Vec::new();
    let owner = Journal::read_remains(disk, |_, bytes| {
        hand_offs.extend(codec::decode(bytes).ok().as_ref().and_then(hand_off_in).cloned());
    })?;
    // Obsolete segments are read too, and the oldest one left may start with a later hand-off than the compaction point after it.
    hand_offs.sort_by_key(HandOff::epoch);
    Ok((owner, hand_offs))
}

/// The records of one epoch.
pub fn records_in(records: &[Record], epoch: Epoch) -> impl Iterator<Item = &Record> {
    let mut cursor = EpochCursor::default();
    records.iter().filter(move |record| cursor.advance(record) == epoch)
}

/// The positions of the records that follow the last hand-off, but belong to the epoch that the replica had left.
///
/// Stored journals can hold them, because release 0.1.1 went on journaling for a moment after a rotation of its keys. They are no
/// promises of the `current` epoch.
pub fn late_records(records: &[Record], current: &Authenticator) -> Vec<usize> {
    let start = records.iter().rposition(|record| hand_off_in(record).is_some()).map_or(0, |last| last.saturating_add(1));
    // A replica that skips epochs journals their hand-offs in a row.
    let first_hand_off = records.iter().take(start).rev().map_while(hand_off_in).last();
    let Some(ended) = first_hand_off.and_then(|hand_off| current.in_epoch(hand_off.epoch())) else { return Vec::new() };
    let is_valid = |record: &Record, authenticator: &Authenticator| record.clone().verify(0, authenticator).is_ok();
    let candidates = records.iter().enumerate().skip(start).take_while(|(_, record)| is_valid(record, &ended));
    candidates.filter(|(_, record)| !is_valid(record, current)).map(|(position, _)| position).collect()
}

/// Executes the journal's batches up to the start of the authenticator's epoch, or up to the first one that is missing.
///
/// Returns the end of the first epoch at which the replayed state is not the one that the hand-off certifies (R9).
pub fn replay_ended_epochs<S: Service>(
    executor: &mut BatchExecutor<S>,
    records: &[Record],
    authenticator: &Authenticator,
) -> Option<SequenceNumber> {
    let mut diverged = None;
    for hand_off in authenticator.chain().hand_offs() {
        let (epoch, end) = (hand_off.epoch(), hand_off.end());
        let Some(authenticator) = authenticator.in_epoch(epoch).filter(|_| executor.executed() < end) else { continue };
        executor.enter_epoch(epoch);
        let mut log = CommitLog::new(records_in(records, epoch), &authenticator);
        let mut state = None;
        while executor.executed() < end {
            let batch = log.take_batch(executor.executed().next(), &authenticator).filter(|_| executor.check_versions().is_ok());
            let Some(batch) = batch else { return diverged };
            // The executor refuses the next batch only if its own state has ended the epoch too early.
            let Ok(executed) = executor.execute(&batch.ordered()) else { return diverged.or(Some(end)) };
            state = executed.checkpoint;
        }
        if state != Some(hand_off.certificate.digest) {
            diverged.get_or_insert(end);
        }
    }
    diverged
}

/// Converts a record of an earlier epoch to the form in which it still holds, or returns `None` if it no longer matters.
pub fn carry_over(record: Record, epoch: Epoch) -> Option<Record> {
    match record {
        Record::Evidence(evidence) => Some(Record::PastEvidence(epoch, evidence)),
        Record::Learner | Record::Halted(_) | Record::Repair | Record::Repaired | Record::PastEvidence(..) => Some(record),
        _ => None,
    }
}
