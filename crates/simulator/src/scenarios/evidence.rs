//! Checks that evidence of misbehaviour reaches every correct replica (R17).

use crate::checks::Invariant;
use crate::plan::Outage;
use crate::world::World;
use pbft_message::{Lie, ReplicaId};
use std::collections::BTreeSet;
use std::time::Duration;

/// Maximum time for evidence to spread once the network has healed.
const SPREAD_TIME: Duration = Duration::from_secs(1);
/// The batches that evidence may contain or wait behind, since it has the lowest lane.
const QUEUED_BATCHES: u32 = 16;

impl World {
    /// If one correct replica holds evidence against a liar, every correct replica that can receive messages must too.
    pub fn expect_evidence_everywhere(&mut self) {
        let proven_liars = self.proven_liars();
        let end = self.now + SPREAD_TIME + self.batch_transmission_time() * QUEUED_BATCHES;
        while (self.missing_evidence(&proven_liars).is_some() || self.unsent_evidence().is_some()) && self.step(end) {}
        if let Some((replica, unsent)) = self.unsent_evidence() {
            self.checker.fail(Invariant::EvidenceIsEverywhere, || {
                format!("replica {replica} is connected to a peer but has not sent it this evidence: {unsent:?}")
            });
        }
        if let Some((replica, liar)) = self.missing_evidence(&proven_liars) {
            self.checker.fail(Invariant::EvidenceIsEverywhere, || {
                format!("replica {replica} holds no evidence against replica {liar}, but another correct replica does")
            });
        }
    }

    /// The replicas against which a correct replica that can send messages holds evidence.
    fn proven_liars(&self) -> BTreeSet<ReplicaId> {
        let can_send = |id: &u32| self.plan.lost.get(id).is_none_or(|loss| *loss == Outage::SendOnly);
        self.correct_ids().filter(can_send).flat_map(|id| self.checker.proven_to(id)).collect()
    }

    /// A correct replica that lacks evidence against one of `proven`, and that liar.
    fn missing_evidence(&self, proven_liars: &BTreeSet<ReplicaId>) -> Option<(u32, ReplicaId)> {
        let can_receive = |id: &u32| self.plan.lost.get(id).is_none_or(|loss| *loss == Outage::ReceiveOnly);
        self.correct_ids().filter(can_receive).find_map(|id| {
            let known: BTreeSet<ReplicaId> = self.checker.proven_to(id).collect();
            proven_liars.difference(&known).next().map(|liar| (id, *liar))
        })
    }

    /// A running correct replica that has yet to send evidence to a peer, with the peer and the lie.
    fn unsent_evidence(&self) -> Option<(u32, (u32, Lie))> {
        let running = self.processes.iter().filter(|process| process.correct && process.running.is_some());
        running.map(|process| process.id.0).find_map(|id| self.checker.unsent_evidence(id).map(|unsent| (id, unsent)))
    }

    fn correct_ids(&self) -> impl Iterator<Item = u32> {
        self.processes.iter().filter(|process| process.correct).map(|process| process.id.0)
    }
}
