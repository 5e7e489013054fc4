//! Shows a replica's journal records to the checker of the epoch to which each belongs.

use crate::checks::{DurableGroup, Replay, Situation, split_by_epoch};
use crate::world::World;
use pbft_message::{Epoch, SequenceNumber, codec};
use pbft_protocol::agreement::{Action, Record, Retirement, Unpersisted};
use pbft_storage::Journal;

impl World {
    /// Checks the journal from which a process has just started.
    pub(super) fn check_start(&mut self, process: u32) {
        let node = &mut self.processes[process as usize];
        let Some(running) = node.running.as_ref().filter(|_| node.obeys_recovery) else { return };
        let mut records = Vec::new();
        if Journal::open(node.disk.copy(), &node.identity, |_, bytes| records.extend(codec::decode::<Record>(bytes))).is_err() {
            return;
        }
        let (checker, id, executed) = (self.checkers.of(running.core.epoch()), running.core.id.0, running.execution.executed());
        if node.correct {
            checker.recovered(id, &records, &running.replica, executed);
            if node.has_rotten_chunks {
                node.replay = Replay::default();
            }
            node.replay.recovered(&records, executed, &self.verdict);
        }
        checker.recovery_started(id, &records, &running.replica);
    }

    /// Checks the records that a core asks to make durable. Returns whether the replica had halted before.
    pub(super) fn check_records(&mut self, process: u32, unpersisted: &Unpersisted) -> bool {
        let Some(running) = &self.processes[process as usize].running else { return false };
        let chain = running.replica.retirement().map_or(running.replica.chain(), Retirement::chain);
        if chain.epoch() > running.recorded_epoch {
            self.adopt(&chain.clone());
        }
        let node = &mut self.processes[process as usize];
        let Some(running) = &mut node.running else { return false };
        let (replica, mut had_halted) = (&running.replica, false);
        for (epoch, records) in split_by_epoch(unpersisted.records(), running.recorded_epoch) {
            let is_new = std::mem::replace(&mut running.recorded_epoch, epoch) < epoch;
            let member = self.checkers.with_member(epoch, node.key).filter(|_| epoch <= replica.chain().epoch());
            let Some((checker, id)) = member.filter(|_| node.obeys_recovery) else { continue };
            if is_new && node.correct {
                checker.joined(id);
            }
            if is_new && epoch == replica.chain().epoch() {
                checker.recovery_started(id, replica.halted().map(Record::Halted).as_slice(), replica);
            } else if is_new {
                self.situations.reach_if(node.is_learner, Situation::LearnerSkipsEpoch);
                checker.epoch_skipped(id);
            }
            if node.correct {
                checker.recorded(id, records, replica);
            }
            had_halted |= checker.recorded_after_start(id, records, replica);
        }
        let member = self.checkers.with_member(replica.chain().epoch(), node.key);
        if let Some((checker, id)) = member.filter(|_| node.correct) {
            if let Some(base) = unpersisted.base() {
                checker.compacted(id, base);
                node.replay.executed_at_compaction = replica.executed();
                let is_skipped = |target: &SequenceNumber| {
                    !base.iter().any(|record| matches!(record, Record::Committed(known) if known.sequence <= *target))
                };
                node.replay.skipped_to = replica.progress().transferring.filter(is_skipped).unwrap_or(node.replay.skipped_to);
            }
            checker.observe(id, replica);
        }
        had_halted
    }

    /// Follows a correct replica's journal write, which has released `actions`.
    pub(super) fn check_write(&mut self, process: u32, written: &DurableGroup, actions: &[Action]) {
        let node = &mut self.processes[process as usize];
        let Some(running) = node.running.as_mut().filter(|_| node.correct) else { return };
        for (epoch, records) in split_by_epoch(&written.records, running.durable_epoch) {
            running.durable_epoch = epoch;
            self.checkers.with_member(epoch, node.key).into_iter().for_each(|(checker, id)| checker.durable(id, records));
        }
        if let Some(base) = &written.compacted {
            running.compacted_epoch = split_by_epoch(base, Epoch(0)).last().map_or(Epoch(0), |(epoch, _)| *epoch);
        }
        if let Some((checker, id)) = self.checkers.with_member(running.compacted_epoch, node.key) {
            checker.compaction_durable(id, written.compacted.as_deref(), written.adopts_compacted);
        }
        node.replay.durable(written, &self.verdict);
        self.checkers.of(running.journal.epoch()).expect_spread(running.journal.id.0, &written.records, actions);
    }
}
