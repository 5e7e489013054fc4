//! Tracks how far a correct replica could get by replaying its own disk, and checks that it never loses that ability (R9, R15).

use super::invariant::Invariant;
use super::records::DurableGroup;
use super::verdict::Verdict;
use pbft_crypto::Digest;
use pbft_message::{Epoch, NULL_DIGEST, SequenceNumber, batch_digest};
use pbft_protocol::agreement::Record;
use std::collections::{BTreeMap, BTreeSet};

/// The model of one replica's snapshots and journaled batches. It spans epochs, as a replay does.
#[derive(Debug, Default)]
pub struct Replay {
    durable: Batches,
    /// The batches that will remain once the journal starts at the latest compaction point.
    compacted: Option<Batches>,
    /// The sequence number of the newest durable snapshot.
    saved: SequenceNumber,
    /// The highest sequence number that a replay could reach.
    reach: SequenceNumber,
    /// The last executed sequence number when the latest compaction point was created.
    pub executed_at_compaction: SequenceNumber,
    /// The target of a state transfer at which the journal was compacted. Until that state is saved, a replay need reach nothing (R14).
    pub skipped_to: SequenceNumber,
}

/// The commit certificates and bodies in a journal.
#[derive(Debug, Default)]
struct Batches {
    epoch: Epoch,
    committed: BTreeMap<SequenceNumber, Digest>,
    bodies: BTreeSet<Digest>,
}

impl Batches {
    fn of(records: &[Record]) -> Self {
        let mut batches = Self::default();
        batches.extend(records);
        batches
    }

    /// Adds records. If they end an epoch, drops its void batches and returns its last sequence number.
    fn extend(&mut self, records: &[Record]) -> Option<SequenceNumber> {
        let mut end = None;
        for record in records {
            match record {
                Record::Body(body) => _ = self.bodies.insert(batch_digest(body)),
                Record::Committed(certificate) => _ = self.committed.insert(certificate.sequence, certificate.digest),
                Record::HandOff(hand_off) if hand_off.epoch() == self.epoch => {
                    self.epoch = Epoch(self.epoch.0 + 1);
                    self.committed.retain(|sequence, _| *sequence <= hand_off.end());
                    end = end.or(Some(hand_off.end()));
                }
                _ => {}
            }
        }
        end
    }

    /// The highest sequence number that a replay reaches from `state`.
    fn replayed_from(&self, state: SequenceNumber) -> SequenceNumber {
        let is_there = |digest: &Digest| *digest == NULL_DIGEST || self.bodies.contains(digest);
        let mut reached = state;
        while self.committed.get(&reached.next()).is_some_and(is_there) {
            reached = reached.next();
        }
        reached
    }
}

impl Replay {
    /// Follows a journal write, and checks that a compaction loses no batch that was executed.
    pub fn durable(&mut self, written: &DurableGroup, verdict: &Verdict) {
        if let Some(end) = self.durable.extend(&written.records) {
            self.reach = self.reach.min(end).max(self.saved);
        }
        if let Some(compacted) = &mut self.compacted {
            compacted.extend(&written.records);
        }
        if let Some(compacted) = &written.compacted {
            self.compacted = Some(Batches::of(compacted));
        }
        if let Some(compacted) = self.compacted.take_if(|_| written.adopts_compacted) {
            // The compaction point may omit certificates of unexecuted batches, which peers can send again.
            let required = self.reach.min(self.executed_at_compaction);
            (self.reach, self.durable) = (self.saved, compacted);
            let reached = self.durable.replayed_from(self.saved);
            verdict.expect(reached >= required || self.saved < self.skipped_to, Invariant::Recovers, || {
                format!("a compacted journal replays up to {reached}; expected {required}")
            });
        }
        self.reach = self.durable.replayed_from(self.reach);
    }

    /// Records that a snapshot is durable.
    pub fn saved(&mut self, sequence: SequenceNumber) {
        self.saved = self.saved.max(sequence);
        self.reach = self.durable.replayed_from(self.reach.max(sequence));
    }

    /// Checks a restart from `records` with a state at `executed`: neither a batch nor a hand-off may be lost.
    pub fn recovered(&mut self, records: &[Record], executed: SequenceNumber, verdict: &Verdict) {
        let found = Batches::of(records);
        let (reach, epoch) = (found.replayed_from(executed), self.durable.epoch);
        // A hand-off that survived the crash without a sync shows which batches were void.
        let before = self.durable.extend(records).map_or(self.reach, |end| self.reach.min(end));
        verdict.expect((reach >= before || executed < self.skipped_to) && found.epoch >= epoch, Invariant::Recovers, || {
            format!(
                "a replica replays up to {reach} in {:?} after a restart, but reached {before} in {epoch:?} before",
                found.epoch
            )
        });
        *self = Self { durable: found, saved: executed, reach, ..Self::default() };
    }

    /// Checks that an idle replica could reach `executed` again.
    pub fn expect_reach(&self, executed: SequenceNumber, verdict: &Verdict) {
        verdict.expect(self.reach >= executed, Invariant::Recovers, || {
            format!("an idle replica has executed {executed}, but its disk replays only up to {}", self.reach)
        });
    }
}
