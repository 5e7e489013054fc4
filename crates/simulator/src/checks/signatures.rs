//! What a signature covers (R1).

use super::checker::Checker;
use super::invariant::Invariant;
use crate::genesis::replica_key;
use pbft_crypto::Digest;
use pbft_message::{
    Body, Checkpoint, Commit, Message, NULL_DIGEST, NewView, PROTOCOL_VERSION, PrePrepare, Prepare, ReplicaId, Request,
    SequenceNumber, Signer, View, ViewChange,
};
use std::collections::BTreeSet;

impl Checker {
    /// The same bytes in another cluster or epoch, under another version or as another type, are signed otherwise. Nobody in
    /// the run could tell: there, all compute the same.
    pub(super) fn check_domain(&mut self) {
        let here = self.domain;
        let types =
            [PrePrepare::TYPE, Prepare::TYPE, Commit::TYPE, Checkpoint::TYPE, ViewChange::TYPE, NewView::TYPE, Request::TYPE];
        let distinct = BTreeSet::from(types).len() == types.len();
        self.expect(distinct, Invariant::NothingForeign, || "a message is also one of another type".to_owned());
        let (version, epoch) = (PROTOCOL_VERSION.to_le_bytes(), here.epoch.0.to_le_bytes());
        let whole = Digest::of("pbft signature", &[&version, here.cluster.as_bytes(), &epoch, &[1], b"body"]);
        self.expect(here.digest(1, b"body") == whole, Invariant::NothingForeign, || {
            "a signature does not cover the version, cluster, epoch, type and body".to_owned()
        });
        self.check_bursts();
    }

    /// What arrives together is judged one by one: two forged votes before a true one.
    fn check_bursts(&mut self) {
        let commit = |key| {
            let vote = Commit { view: View(0), sequence: SequenceNumber(1), digest: NULL_DIGEST, replica: ReplicaId(0) };
            (ReplicaId(0), Message::Commit(Signer::new(ReplicaId(0), self.domain, replica_key(key)).sign(vote).into_inner()))
        };
        let verdicts = self.authenticator.verify_messages([1, 2, 0].map(commit).into());
        let valid: Vec<bool> = verdicts.iter().map(Result::is_ok).collect();
        self.expect(valid == [false, false, true], Invariant::NothingForeign, || {
            format!("two forged votes and a true one that arrive together are found valid: {valid:?}")
        });
    }
}
