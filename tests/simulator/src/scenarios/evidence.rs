//! Checks that evidence of misbehaviour reaches every correct replica (R17).

use crate::checks::Invariant;
use crate::plan::Outage;
use crate::world::World;
use crate::world::process::Process;
use pbft_message::{Epoch, Lie, ReplicaId};
use std::collections::BTreeSet;
use std::time::Duration;

/// Maximum time for evidence to spread once the network has healed.
const SPREAD_TIME: Duration = Duration::from_secs(1);
/// The batches that evidence may contain or wait behind, since it has the lowest lane.
const QUEUED_BATCHES: u32 = 16;

impl World {
    /// If one correct replica holds evidence against a liar, every correct replica that can receive messages must too.
    pub fn expect_evidence_everywhere(&mut self) {
        // A replica drops the evidence of an epoch that it has yet to enter, and gets it again only with a new connection.
        if self.chain().epoch() > Epoch(0) {
            self.reconnect_all();
        }
        let proven_liars = self.proven_liars();
        let end = self.now + SPREAD_TIME + self.batch_transmission_time() * QUEUED_BATCHES;
        while (self.missing_evidence(&proven_liars).is_some() || self.unsent_evidence().is_some()) && self.step(end) {}
        if let Some((replica, unsent)) = self.unsent_evidence() {
            self.verdict.fail(Invariant::EvidenceIsEverywhere, || {
                format!("replica {replica} is connected to a peer but has not sent it this evidence: {unsent:?}")
            });
        }
        if let Some((replica, liar)) = self.missing_evidence(&proven_liars) {
            self.verdict.fail(Invariant::EvidenceIsEverywhere, || {
                format!("replica {replica} holds no evidence against replica {liar}, but another correct replica does")
            });
        }
    }

    /// The replicas against which a correct replica that can send messages holds evidence.
    fn proven_liars(&self) -> BTreeSet<ReplicaId> {
        self.correct_ids(Outage::SendOnly).flat_map(|id| self.checker().proven_to(id)).collect()
    }

    /// A correct replica that lacks evidence against one of `proven`, and that liar.
    fn missing_evidence(&self, proven_liars: &BTreeSet<ReplicaId>) -> Option<(u32, ReplicaId)> {
        self.correct_ids(Outage::ReceiveOnly).find_map(|id| {
            let known: BTreeSet<ReplicaId> = self.checker().proven_to(id).collect();
            proven_liars.difference(&known).next().map(|liar| (id, *liar))
        })
    }

    /// A running correct replica that has yet to send evidence to a peer, with the peer and the lie.
    fn unsent_evidence(&self) -> Option<(u32, (u32, Lie))> {
        self.correct_ids(Outage::SendOnly).find_map(|id| self.checker().unsent_evidence(id).map(|unsent| (id, unsent)))
    }

    /// The ids of the correct replicas that run in the newest epoch, and have no outage other than `tolerated`.
    fn correct_ids(&self, tolerated: Outage) -> impl Iterator<Item = u32> {
        let is_usable =
            move |process: &&Process| process.correct && self.plan.lost.get(&process.index).is_none_or(|loss| *loss == tolerated);
        let running = self.processes.iter().filter(is_usable).filter_map(|process| process.running.as_ref());
        running.filter(|running| self.checker().is_current(&running.replica)).map(|running| running.core.id.0)
    }
}
