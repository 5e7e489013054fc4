//! Evidence reaches every correct replica (R17).

use crate::checks::Invariant;
use crate::plan::Outage;
use crate::world::World;
use pbft_message::{Lie, ReplicaId};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long evidence may be under way once the network is whole.
const SPREAD_TIME: Duration = Duration::from_secs(1);

impl World {
    /// Whom one correct replica can prove a liar, all correct ones can that hear the others.
    pub fn expect_evidence_everywhere(&mut self) {
        let proven_liars = self.proven_liars();
        let end = self.now + SPREAD_TIME;
        while (self.missing_evidence(&proven_liars).is_some() || self.unsent_evidence().is_some()) && self.step(end) {}
        if let Some((replica, unsent)) = self.unsent_evidence() {
            self.checker.fail(Invariant::EvidenceIsEverywhere, || {
                format!("replica {replica} has a connection to a replica, and does not tell it of its evidence: {unsent:?}")
            });
        }
        if let Some((replica, liar)) = self.missing_evidence(&proven_liars) {
            self.checker.fail(Invariant::EvidenceIsEverywhere, || {
                format!("replica {replica} holds no evidence against replica {liar}, and another correct one does")
            });
        }
    }

    /// Who is proven a liar to some correct replica that is heard.
    fn proven_liars(&self) -> BTreeSet<ReplicaId> {
        let can_send = |id: &u32| self.plan.lost.get(id).is_none_or(|loss| *loss == Outage::SendOnly);
        self.correct_ids().filter(can_send).flat_map(|id| self.checker.proven_to(id)).collect()
    }

    fn missing_evidence(&self, proven_liars: &BTreeSet<ReplicaId>) -> Option<(u32, ReplicaId)> {
        let can_receive = |id: &u32| self.plan.lost.get(id).is_none_or(|loss| *loss == Outage::ReceiveOnly);
        self.correct_ids().filter(can_receive).find_map(|id| {
            let known: BTreeSet<ReplicaId> = self.checker.proven_to(id).collect();
            proven_liars.difference(&known).next().map(|liar| (id, *liar))
        })
    }

    /// Who has not told a peer yet what it holds, and of what.
    fn unsent_evidence(&self) -> Option<(u32, (u32, Lie))> {
        let running = self.processes.iter().filter(|process| process.correct && process.running.is_some());
        running.map(|process| process.id.0).find_map(|id| self.checker.unsent_evidence(id).map(|unsent| (id, unsent)))
    }

    fn correct_ids(&self) -> impl Iterator<Item = u32> {
        self.processes.iter().filter(|process| process.correct).map(|process| process.id.0)
    }
}
