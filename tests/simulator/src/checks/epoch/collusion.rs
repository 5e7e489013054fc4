//! Checks the validity rules that only more than f faulty replicas can break, and that no liar in a run can therefore reach.

use super::Checker;
use crate::checks::invariant::Invariant;
use crate::genesis::replica_key;
use pbft_crypto::Digest;
use pbft_message::{
    Body, Checkpoint, Evidence, Message, NULL_DIGEST, NewView, PrePrepare, Prepare, PreparedCertificate, ReplicaId, SequenceNumber,
    Signed, StableCertificate, View, ViewChange,
};

impl Checker {
    /// Checks the verdicts on messages that a whole quorum has signed.
    pub fn check_collusion(&mut self) {
        let (quorum, sequence) = (self.genesis.quorum() as u32, SequenceNumber(1));
        let header = |view, replica, digest| self.sign(replica, PrePrepare { view, sequence, digest, replica: ReplicaId(replica) });
        let prepared = |digest| {
            let vote = |id| self.sign(id, Prepare { view: View(0), sequence, digest, replica: ReplicaId(id) }).signature();
            let (pre_prepare, prepares) = (header(View(0), 0, digest).signature(), (1..quorum).map(|id| (ReplicaId(id), vote(id))));
            PreparedCertificate { view: View(0), sequence, digest, pre_prepare, prepares: prepares.collect() }
        };
        // The first replicas report one of `digests` each as prepared.
        let changes = |view, digests: &[Digest]| -> Vec<_> {
            let change = |id| {
                let prepared = digests.get(id as usize).copied().map(prepared).into_iter().collect();
                self.sign(id, ViewChange { view, stable: None, prepared, replica: ReplicaId(id) })
            };
            (0..quorum).map(change).collect()
        };
        let new_view = |view: View, view_changes, pre_prepares| {
            let replica = self.genesis.primary(view);
            self.sign(replica.0, NewView { view, view_changes, pre_prepares, replica })
        };
        let accusing = |changes, headers| Message::Evidence(Evidence::FalseNewView(Box::new(new_view(View(1), changes, headers))));

        let (sequence, digest) = (SequenceNumber::GENESIS, Digest::of("a batch or a state", &[]));
        let vote = |id| (ReplicaId(id), self.sign(id, Checkpoint { sequence, digest, replica: ReplicaId(id) }).signature());
        let stable = Some(StableCertificate { sequence, digest, checkpoints: (0..quorum).map(vote).collect() });
        let from_genesis = self.sign(0, ViewChange { view: View(1), stable, prepared: Vec::new(), replica: ReplicaId(0) });
        let one_batch = changes(View(1), &[digest]);
        let by_backup = new_view(View(1), one_batch.clone(), vec![header(View(1), 2, digest)]);
        let cases = [
            ("a view change with a certificate for the genesis state", Message::ViewChange(from_genesis), false),
            ("a new-view for view 0", Message::NewView(new_view(View(0), changes(View(0), &[]), Vec::new())), false),
            ("a new-view with a backup's pre-prepare", Message::NewView(by_backup), false),
            (
                "evidence that blames the primary for two batches",
                accusing(changes(View(1), &[digest, NULL_DIGEST]), Vec::new()),
                false,
            ),
            ("evidence of an omitted batch", accusing(one_batch.clone(), Vec::new()), true),
            ("evidence of a replaced batch", accusing(one_batch, vec![header(View(1), 1, NULL_DIGEST)]), true),
        ];
        for (what, message, is_valid) in cases {
            let verdict = self.authenticator.verify_message(ReplicaId(0), message).map(drop);
            self.expect(verdict.is_ok() == is_valid, Invariant::NewViewFollows, || format!("verifying {what} gives {verdict:?}"));
        }
    }

    pub(super) fn sign<T: Body>(&self, replica: u32, body: T) -> Signed<T> {
        self.authenticator.signer(ReplicaId(replica), replica_key(replica)).sign(body).into_inner()
    }
}
