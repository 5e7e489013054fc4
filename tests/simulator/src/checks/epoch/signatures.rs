//! Checks that signatures are bound to their context, and that batch verification finds forgeries (R1).

use super::Checker;
use crate::checks::invariant::Invariant;
use crate::genesis::replica_key;
use pbft_crypto::Digest;
use pbft_message::{
    Body, Checkpoint, Commit, Message, NULL_DIGEST, NewView, PROTOCOL_VERSION, PrePrepare, Prepare, ReplicaId, Request,
    SequenceNumber, Signer, View, ViewChange,
};
use std::collections::BTreeSet;

impl Checker {
    /// Checks that a signature covers the protocol version, cluster, epoch and message type. A run would not reveal an omission,
    /// because all its replicas would make the same one.
    pub fn check_domain(&mut self) {
        let here = *self.authenticator.domain();
        let types =
            [PrePrepare::TYPE, Prepare::TYPE, Commit::TYPE, Checkpoint::TYPE, ViewChange::TYPE, NewView::TYPE, Request::TYPE];
        let distinct = BTreeSet::from(types).len() == types.len();
        self.expect(distinct, Invariant::NothingForeign, || "two message types share a type tag".to_owned());
        let (version, epoch) = (PROTOCOL_VERSION.to_le_bytes(), here.epoch.0.to_le_bytes());
        let whole = Digest::of("pbft signature", &[&version, here.cluster.as_bytes(), &epoch, &[1], b"body"]);
        self.expect(here.digest(1, b"body") == whole, Invariant::NothingForeign, || {
            "a signature does not cover the version, cluster, epoch, type and body".to_owned()
        });
        self.check_bursts();
    }

    /// Checks that batch verification judges each message separately, using two forged votes followed by a genuine one.
    fn check_bursts(&mut self) {
        let commit = |key| {
            let vote = Commit { view: View(0), sequence: SequenceNumber(1), digest: NULL_DIGEST, replica: ReplicaId(0) };
            (
                ReplicaId(0),
                Message::Commit(Signer::new(ReplicaId(0), *self.authenticator.domain(), replica_key(key)).sign(vote).into_inner()),
            )
        };
        let verdicts = self.authenticator.verify_messages([1, 2, 0].map(commit).into());
        let valid: Vec<bool> = verdicts.iter().map(Result::is_ok).collect();
        self.expect(valid == [false, false, true], Invariant::NothingForeign, || {
            format!("verifying two forged votes and a genuine one together gave {valid:?}")
        });
    }
}
