//! Forgeries by an adversary that holds every replica key there has ever been, but not k operators' keys (R22).
//!
//! So many keys could forge anything within their own epoch. The forgeries are therefore put only to the verifier, which must
//! refuse each of them.

use crate::checks::Invariant;
use crate::genesis::{client_key, replica_entry};
use crate::world::World;
use pbft_crypto::Digest;
use pbft_message::{
    Amendment, Chain, Checkpoint, CheckpointState, ClusterAction, Commit, Configuration, Domain, Epoch, HandOff, Message, Ready,
    ReplicaId, SequenceNumber, SignedChange, Signer, StableCertificate, View, ViewChange,
};

impl World {
    /// Puts forgeries for a random epoch to the verifier.
    pub(super) fn check_forgeries(&mut self) {
        let epoch = Epoch(self.rng.between(0, self.chain().epoch().0));
        let chain = self.chain().up_to(epoch).expect("the epoch is known");
        self.forge_hand_off(&chain);
        self.forge_ready_quorum(chain.head());
        self.forge_votes(&self.chain().clone());
    }

    fn forge_hand_off(&mut self, chain: &Chain) {
        let (current, key) = (chain.head(), self.operators.new_key());
        let mut change = self
            .operators
            .sign(current, Amendment::ReplaceReplica { replica: ReplicaId(0), keys: replica_entry(key), address: None });
        let (mut signers, quorum) = (self.operators.signers(current), current.amended().quorum());
        signers.truncate(quorum);
        let mut state = CheckpointState {
            sequence: chain.start().plus(64),
            epoch: chain.epoch(),
            configuration: HandOff::configuration_digest(&change.change, View(0)),
            service_root: Digest::ZERO,
            clients_root: Digest::ZERO,
            time: 0,
        };
        let (mut first_view, mut certified) = (View(0), None);
        let defect = match self.rng.below(9) {
            0 => {
                change.approvals.pop();
                "too few operators signed"
            }
            1 => {
                change = SignedChange::new(change.change, [1, 2, 0].map(client_key).iter());
                "clients signed it"
            }
            2 => {
                signers.pop();
                "too few replicas certified it"
            }
            3 => {
                signers[1] = signers[0].clone();
                "one replica signed twice"
            }
            4 => {
                state.configuration = current.digest();
                "its checkpoint ends no epoch"
            }
            5 => {
                first_view = View(1);
                "its first view was altered"
            }
            6 => {
                certified = Some(Digest::ZERO);
                "its certificate is for another state"
            }
            7 if change.approvals.len() > 1 => {
                change.approvals[1] = change.approvals[0];
                "one operator signed twice"
            }
            _ => {
                let domain = Domain { epoch: Epoch(chain.epoch().0 + 1), ..*current.domain() };
                signers = signers.iter().map(|signer| signer.in_domain(domain)).collect();
                "it was certified in another epoch"
            }
        };
        let certificate = certify(state.sequence, certified.unwrap_or(state.digest()), &signers);
        let is_refused = chain.extend(&[HandOff { change, first_view, state, certificate }]).is_err();
        self.verdict.expect(is_refused, Invariant::OneChain, || format!("a hand-off was accepted although {defect}"));
    }

    fn forge_ready_quorum(&mut self, current: &Configuration) {
        let action =
            ClusterAction::Change(Box::new(self.operators.sign(current, Amendment::RemoveReplica { replica: ReplicaId(0) })));
        let mut ready = self.operators.sign_ready(current, &action);
        ready.truncate(current.amended().quorum());
        let (first, second) = (ready[0], ready[1]);
        for (defect, entry) in [("one replica signed twice", first), ("one replica signed for another", (second.0, first.1))] {
            ready[1] = entry;
            let is_refused = Ready::check_quorum(&action, &ready, current).is_err();
            self.verdict.expect(is_refused, Invariant::OneChain, || format!("a quorum was ready although {defect}"));
        }
    }

    fn forge_votes(&mut self, chain: &Chain) {
        let Some(previous) = chain.head().previous() else { return };
        let (authenticator, start, members) =
            (self.authenticator.with_chain(chain.clone()), chain.start(), self.operators.signers(chain.head()));
        let commit = |signer: &Signer| {
            let vote = Commit { view: chain.first_view(), sequence: start.next(), digest: Digest::ZERO, replica: signer.replica() };
            (signer.replica(), Message::Commit(signer.sign(vote).into_inner()))
        };
        let mut forgeries = Vec::new();
        let old = self.operators.signers(previous);
        for signer in &old {
            forgeries.push(("a vote of the previous epoch", commit(signer)));
            if chain.head().replica_with(signer.public_key()).is_none() {
                forgeries.push(("a vote by a removed key", commit(&signer.in_domain(*chain.head().domain()))));
            }
        }
        let (member, old_quorum) = (&members[0], &old[..previous.amended().quorum()]);
        let change = ViewChange { view: View(u64::MAX), stable: None, prepared: Vec::new(), replica: member.replica() };
        forgeries.push((
            "a view change from before the epoch",
            (member.replica(), Message::ViewChange(member.sign(change).into_inner())),
        ));
        for (what, sequence) in [("another start of the epoch", start), ("a checkpoint by the previous epoch", start.plus(24))] {
            forgeries.push((what, (member.replica(), Message::Stable(certify(sequence, Digest::ZERO, old_quorum)))));
        }
        for (what, (sender, message)) in forgeries {
            let is_refused = authenticator.verify_message(sender, message).is_err();
            self.verdict.expect(is_refused, Invariant::NothingForeign, || format!("epoch {} accepts {what}", chain.epoch().0));
        }
    }
}

fn certify(sequence: SequenceNumber, digest: Digest, signers: &[Signer]) -> StableCertificate {
    let sign =
        |signer: &Signer| (signer.replica(), signer.sign(Checkpoint { sequence, digest, replica: signer.replica() }).signature());
    StableCertificate { sequence, digest, checkpoints: signers.iter().map(sign).collect() }
}
