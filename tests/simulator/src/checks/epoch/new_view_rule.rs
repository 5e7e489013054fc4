//! Checks the choice between votes and certificates on random view changes (R32). A run rarely has views enough to make them compete.

use super::Checker;
use super::view_changes::proposals_after;
use crate::checks::invariant::Invariant;
use pbft_crypto::seeded::Rng;
use pbft_crypto::{Digest, Signature};
use pbft_message::{NewViewPlan, PreparedCertificate, ReplicaId, SequenceNumber, View, ViewChange};

const VIEWS: u64 = 4;
const SEQUENCE_NUMBERS: u64 = 32;

impl Checker {
    /// Compares the replica's plan for one quorum of view changes with the checker's.
    pub fn check_new_view_rule(&self, rng: &mut Rng) {
        let changes: Vec<ViewChange> = self.genesis.replica_ids().take(self.genesis.quorum()).map(|id| draw(id, rng)).collect();
        let (_, expected) = proposals_after(&changes.iter().collect::<Vec<_>>());
        let agrees = NewViewPlan::of(&changes).is_ok_and(|plan| plan.proposals().eq(expected));
        self.expect(agrees, Invariant::NewViewFollows, || "the plan for random votes and certificates is wrong".to_owned());
    }
}

/// A view change with entries for two digests. Only the plan reads it, so it needs no valid signatures.
fn draw(replica: ReplicaId, rng: &mut Rng) -> ViewChange {
    let digest = |number: u64| Digest::from_bytes([(number % 2) as u8; 32]);
    let mut prepared = Vec::new();
    for sequence in (1..=SEQUENCE_NUMBERS).map(SequenceNumber) {
        if rng.percent(25) {
            let (view, pre_prepare) = (View(rng.below(VIEWS)), Signature::from_bytes([1; 64]));
            prepared.push(PreparedCertificate {
                view,
                sequence,
                digest: digest(view.0),
                pre_prepare,
                prepares: vec![(replica, pre_prepare)],
            });
        }
        if rng.percent(90) {
            prepared.push(PreparedCertificate::reported_vote(View(rng.below(VIEWS)), sequence, digest(rng.below(2))));
        }
    }
    ViewChange { view: View(VIEWS), stable: None, prepared, replica }
}
