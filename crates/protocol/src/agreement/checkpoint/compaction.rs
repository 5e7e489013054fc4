//! Journal compaction (R9).
//!
//! A compaction point ("base" in the public API) is a set of records that, together with a snapshot, replaces all earlier
//! records. It is written when the snapshot starts, and adopted, which deletes the earlier records, once the snapshot is durable.

use crate::agreement::alarm::Alarm;
use crate::agreement::bodies::Bodies;
use crate::agreement::context::Context;
use crate::agreement::effects::{Event, Output};
use crate::agreement::epoch::state::Epochs;
use crate::agreement::ordering::memory::reported_digests;
use crate::agreement::record::Record;
use crate::agreement::rules::checkpoint::Checkpoints;
use crate::agreement::rules::execute::Ordering;
use crate::agreement::rules::log::Log;
use crate::agreement::rules::view_change::ViewChanges;
use crate::agreement::voting::Repair;
use pbft_crypto::Digest;
use pbft_message::{Evidence, SequenceNumber, Verified};
use std::collections::BTreeSet;

/// Number of consecutive snapshots without a compaction point that raises an alarm.
const MAX_MISSED_COMPACTIONS: u32 = 3;

/// The progress of journal compaction. A compaction point is written with each snapshot, and adopted once that is durable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Compaction {
    /// A snapshot that has been started and has no compaction point yet.
    pub started_snapshot: Option<SequenceNumber>,
    /// A snapshot that has become durable since the last poll.
    pub durable_snapshot: Option<SequenceNumber>,
    /// The snapshot that the newest compaction point is waiting for.
    awaited_snapshot: Option<SequenceNumber>,
    /// The number of consecutive snapshots without a compaction point.
    missed: u32,
    /// The target of the running state transfer when it began, or when the journal was last compacted for it.
    first_target: Option<SequenceNumber>,
}

/// Collects the journal's compaction points.
pub(crate) struct Compactor<'a> {
    pub context: &'a Context,
    pub log: &'a Log,
    pub ordering: &'a Ordering,
    pub checkpoints: &'a Checkpoints,
    pub view_changes: &'a ViewChanges,
    pub evidence: &'a [Verified<Evidence>],
    pub epochs: &'a Epochs,
    pub bodies: &'a mut Bodies,
    pub compaction: &'a mut Compaction,
    pub output: &'a mut Output,
}

impl Compactor<'_> {
    /// Returns the journal's next compaction point, if any, and whether to adopt the newest one. A point is adopted only when
    /// its own snapshot is durable: an earlier or later snapshot does not replace the records that it omits (R9).
    pub fn poll_compaction(&mut self) -> (Option<Vec<Record>>, bool) {
        let durable = self.compaction.durable_snapshot.take();
        if self.compaction.awaited_snapshot.is_some() && durable == self.compaction.awaited_snapshot {
            self.compaction.awaited_snapshot = None;
            return (None, true);
        }
        let Some(sequence) = self.compaction.started_snapshot.take() else {
            let base = self.skip_to_target();
            let adopt = base.is_some();
            return (base, adopt);
        };
        let Some(base) = self.next_compaction_point(sequence) else { return (None, false) };
        let adopt = durable == Some(sequence);
        self.compaction.awaited_snapshot = (!adopt).then_some(sequence);
        (Some(base), adopt)
    }

    /// Builds a compaction point for a replica that keeps chasing newer states. It saves no snapshot, so batches that it will never
    /// execute would fill its disk. A target that has moved by more than the log's window shows that a quorum executes without it (R14).
    fn skip_to_target(&mut self) -> Option<Vec<Record>> {
        let Some(target) = self.ordering.transferring else {
            self.compaction.first_target = None;
            return None;
        };
        let first = *self.compaction.first_target.get_or_insert(target);
        if target.above(first) <= self.context.parameters().log_window {
            return None;
        }
        self.compaction.first_target = Some(target);
        let base = self.live_records(target)?;
        self.compaction.awaited_snapshot = None;
        Some(base)
    }

    /// Builds the compaction point for a snapshot. Returns `None` if execution could not be replayed from that snapshot. The
    /// journal then keeps its records, and repeated failures raise an alarm.
    fn next_compaction_point(&mut self, snapshot: SequenceNumber) -> Option<Vec<Record>> {
        let base = self.live_records(snapshot);
        // A gap is expected during a state transfer: the batches between the snapshot and the target are never held.
        let is_missed = base.is_none() && self.ordering.transferring.is_none();
        self.compaction.missed = if is_missed { self.compaction.missed.saturating_add(1) } else { 0 };
        if self.compaction.missed == MAX_MISSED_COMPACTIONS {
            self.output.report(Event::Alarm(Alarm::NoBase(snapshot)));
        }
        base
    }

    /// The records that, together with the snapshot, restore everything that this replica must remember.
    fn live_records(&mut self, snapshot: SequenceNumber) -> Option<Vec<Record>> {
        let mut records = Vec::new();
        let replayed: Vec<_> = self.ordering.committed_above(snapshot).collect();
        let frontier = self.ordering.frontier;
        let without_gap = replayed.iter().filter(|certificate| certificate.sequence <= frontier).count() as u64;
        if without_gap != frontier.above(snapshot) {
            return None;
        }
        // Readers find the snapshot that a journal needs from its first batch, or else from its stable checkpoint.
        if frontier <= snapshot && snapshot < self.log.low() {
            return None;
        }
        let mut bodies: BTreeSet<Digest> = replayed.iter().map(|certificate| certificate.digest).collect();
        bodies.extend(reported_digests(self.view_changes, self.log.low()));
        for (_, slot) in self.log.slots() {
            bodies.extend(slot.accepted().map(|header| header.digest));
            bodies.extend(slot.own_prepare.as_ref().map(|prepare| prepare.digest));
            bodies.extend(slot.prepared.as_ref().map(|certificate| certificate.digest));
        }
        records.extend(self.context.chain().hand_offs().iter().map(|hand_off| Record::HandOff(Box::new(hand_off.clone()))));
        records.extend(self.epochs.past_evidence.iter().map(|past| Record::PastEvidence(past.epoch, (*past.evidence).clone())));
        records.extend(self.context.has_fast_path().then_some(Record::FastPath));
        let opening = self.context.is_active_primary().then_some(self.context.view());
        records.extend(opening.or(self.context.voter.opened()).map(Record::Opened));
        records.extend(self.context.voting.learner.then_some(Record::Learner));
        records.extend(self.context.voting.halted.map(Record::Halted));
        records.extend((self.context.voting.repair != Repair::None).then_some(Record::Repair));
        records.extend(self.checkpoints.stable().map(|stable| Record::Stable((**stable).clone())));
        records.extend(bodies.iter().filter_map(|digest| self.bodies.get(digest)).map(|batch| Record::Body(batch.bytes().clone())));
        records.extend(replayed.iter().map(|certificate| Record::Committed((***certificate).clone())));
        records.extend(self.log.slots().filter_map(|(_, slot)| slot.prepared.as_ref()).map(|c| Record::Prepared((**c).clone())));
        records.extend(self.view_changes.current().map(|new_view| Record::NewView((**new_view).clone())));
        for (_, slot) in self.log.slots() {
            records.extend(slot.accepted().map(|header| Record::PrePrepare((**header).clone())));
            records.extend(slot.own_prepare.as_ref().map(|prepare| Record::Prepare((**prepare).clone())));
            records.extend(slot.own_commit.as_ref().map(|commit| Record::Commit((**commit).clone())));
        }
        records.extend(self.view_changes.own().map(|change| Record::ViewChange((**change).clone())));
        records.extend(self.view_changes.built().map(|new_view| Record::NewView((**new_view).clone())));
        records.extend(self.checkpoints.own().values().map(|checkpoint| Record::Checkpoint((**checkpoint).clone())));
        records.extend(self.evidence.iter().map(|evidence| Record::Evidence((**evidence).clone())));
        self.bodies.set_journaled(&bodies);
        Some(records)
    }
}
