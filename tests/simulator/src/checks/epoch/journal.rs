//! Follows a correct replica's journal, and checks that neither a compaction nor a restart loses a promise (R15).

use super::{Checker, ReplicaModel};
use crate::checks::invariant::Invariant;
use crate::checks::promises::Promises;
use crate::checks::records::records_in;
use crate::checks::votes::Vote;
use pbft_message::SequenceNumber;
use pbft_protocol::Now;
use pbft_protocol::agreement::{Record, Replica};
use std::time::Duration;

impl Checker {
    /// The promises that a whole journal, or a compaction point, holds for this epoch.
    pub(super) fn promises_in(&self, id: u32, journal: &[Record]) -> Promises {
        let mut promises = Promises::at_start(self.chain());
        promises.extend(id, &records_in(journal, self.chain().epoch()));
        promises
    }

    /// Checks the records of this epoch that a correct replica asks to make durable.
    pub fn recorded(&mut self, id: u32, records: &[Record], replica: &Replica) {
        for record in records {
            self.record(id, record, replica);
            self.replicas[id as usize].known.extend(id, std::slice::from_ref(record));
        }
        if self.is_current(replica) && records.iter().any(|record| matches!(record, Record::ViewChange(_) | Record::NewView(_))) {
            let mut other = replica.clone();
            other.handle_snapshot_started(Now { monotonic: Duration::ZERO, wall: 0 }, replica.low_watermark());
            other.poll_effects().split().1.base().into_iter().for_each(|base| _ = self.check_compaction(id, base));
        }
    }

    /// Checks a compaction point that a correct replica asks to make durable.
    pub fn compacted(&mut self, id: u32, base: &[Record]) {
        self.replicas[id as usize].known = self.check_compaction(id, base);
    }

    /// Checks that a compaction point keeps all binding promises, and returns them.
    fn check_compaction(&self, id: u32, base: &[Record]) -> Promises {
        let promises = self.promises_in(id, base);
        if let Some(lost) = self.replicas[id as usize].known.lost_in(&promises) {
            self.fail(Invariant::TransferForgetsNothing, || format!("after compacting the journal of replica {id}, {lost}"));
        }
        promises
    }

    /// Follows a write of this epoch's records, and checks what depends on it.
    pub fn durable(&mut self, id: u32, records: &[Record]) {
        let model = &mut self.replicas[id as usize];
        model.durable.extend(id, records);
        if let Some(compacted) = &mut model.compacted {
            compacted.extend(id, records);
        }
        Promises::of(id, records).votes.into_iter().for_each(|vote| self.voted(id, vote));
        for record in records {
            if let Record::Committed(certificate) = record {
                self.check_holders(id, certificate.sequence, certificate.digest);
            }
        }
    }

    /// Follows the write of a compaction point, if there is one, and the removal of the records before the latest one.
    pub fn compaction_durable(&mut self, id: u32, base: Option<&[Record]>, is_adopted: bool) {
        let written = base.map(|base| self.promises_in(id, base));
        let model = &mut self.replicas[id as usize];
        model.compacted = written.or(model.compacted.take());
        if let Some(compacted) = model.compacted.take_if(|_| is_adopted) {
            model.durable = compacted;
        }
    }

    fn voted(&mut self, id: u32, vote: Vote) {
        self.replicas[id as usize].voted.insert(vote);
        self.vote(id, vote);
    }

    /// Records a vote and checks that it contradicts no earlier vote of the replica.
    pub(super) fn vote(&mut self, id: u32, vote: Vote) {
        let known = *self.votes.entry((id, vote.kind, vote.view, vote.sequence)).or_insert(vote.digest);
        self.expect(known == vote.digest, Invariant::NoContradiction, || {
            format!(
                "replica {id} signs {:?} in view {} at {} for {} and for {}",
                vote.kind,
                vote.view,
                vote.sequence,
                known.short(),
                vote.digest.short()
            )
        });
    }

    /// Starts the model of a correct replica that enters this epoch. A crash may have undone an earlier entry.
    pub fn joined(&mut self, id: u32) {
        self.forget_volatile(id);
        self.replicas[id as usize] = ReplicaModel::new(true, self.chain());
    }

    fn forget_volatile(&mut self, id: u32) {
        self.observed.forget(id);
        self.forget_wishes(id);
        self.proposals.restarted(id);
    }

    /// Checks that a correct replica that restarted from `journal` has lost no promise.
    pub fn recovered(&mut self, id: u32, journal: &[Record], replica: &Replica, executed: SequenceNumber) {
        self.forget_volatile(id);
        let promises = self.promises_in(id, journal);
        let model = &self.replicas[id as usize];
        if let Some(lost) = model.durable.lost_in(&promises) {
            self.fail(Invariant::Recovers, || format!("after replica {id} restarted, {lost}"));
        }
        promises.votes.iter().for_each(|vote| self.voted(id, *vote));
        let view = replica.view();
        let promised = promises.view();
        self.expect(view >= promised, Invariant::NothingGoesBack, || {
            format!("replica {id} restarted in view {view}, although it had promised view {promised}")
        });
        let (low, stable) = (replica.low_watermark(), promises.stable);
        self.expect(low >= stable, Invariant::NothingGoesBack, || {
            format!("replica {id} restarted with h {low}, although {stable} was stable")
        });
        let model = &mut self.replicas[id as usize];
        model.known = promises.clone();
        model.durable = promises;
        model.compacted = None;
        (model.view, model.low, model.executed) = (view, low, executed);
        model.next = executed.next();
        model.replays = true;
    }
}
