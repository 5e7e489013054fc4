//! The `certificate-forger` strategy: sends an invalid commit or stable certificate with each status.
//!
//! A forgery has its own signature under other replicas' ids, repeated under its own id, or alone; or it passes off prepares as
//! commits. The last kind is also broadcast as soon as there are enough prepares.

use crate::support::{Context, Recent, send_to};
use pbft_crypto::seeded::Rng;
use pbft_crypto::{Digest, Signature};
use pbft_message::{
    Blob, Checkpoint, Commit, CommitCertificate, Message, NULL_DIGEST, Prepare, ReplicaId, SequenceNumber, SignatureList, Signed,
    StableCertificate, Status, View,
};
use pbft_protocol::{Outbound, Outgoing, Traffic};
use std::collections::BTreeMap;

pub fn outbound(context: &Context) -> Outbound {
    let rng = Rng::new(context.seed);
    let mut forger = Forger { context: context.clone(), rng, prepares: Recent::new(64), bodies: Recent::new(64) };
    Box::new(move |_, traffic| match traffic {
        Traffic::Received { message: Message::PrePrepare { header, body }, .. } => {
            forger.bodies.get_or(header.digest, || body.clone());
            Vec::new()
        }
        Traffic::Received { message: Message::Prepare { prepare, .. }, .. } => forger.on_prepare(prepare),
        Traffic::Leaving { to, message } => send_to(to, forger.with_forgery(*message)),
        other => other.unchanged(),
    })
}

type ProposalId = (SequenceNumber, View, Digest);

struct Forger {
    context: Context,
    rng: Rng,
    /// The signatures of the prepares received, by proposal.
    prepares: Recent<ProposalId, BTreeMap<ReplicaId, Signature>>,
    /// The bodies of the proposals received.
    bodies: Recent<Digest, Blob>,
}

impl Forger {
    fn on_prepare(&mut self, prepare: &Signed<Prepare>) -> Vec<Outgoing> {
        let quorum = self.context.authenticator.genesis().quorum();
        let proposal = (prepare.sequence, prepare.view, prepare.digest);
        let votes = self.prepares.get_or(proposal, BTreeMap::new);
        votes.insert(prepare.replica, prepare.signature());
        // Wait until its own prepare completes a quorum. At that point no replica has committed yet.
        if votes.len().saturating_add(1) != quorum {
            return Vec::new();
        }
        let Some(forgery) = self.prepares_as_commits(proposal, quorum) else { return Vec::new() };
        let others = self.context.peers();
        others.into_iter().map(|to| Outgoing::Replica(to, forgery.clone())).collect()
    }

    fn with_forgery(&mut self, leaving: Message) -> Vec<Message> {
        let forgery = match &leaving {
            Message::Status(status) => self.forgery(status),
            _ => None,
        };
        std::iter::once(leaving).chain(forgery).collect()
    }

    fn forgery(&mut self, status: &Status) -> Option<Message> {
        let genesis = self.context.authenticator.genesis().clone();
        let (view, sequence) = (status.view, status.executed.next());
        let body = Blob::default();
        match self.rng.below(5) {
            0 => Some(Message::Committed { certificate: self.null(view, sequence, genesis.quorum()), body }),
            1 => Some(Message::Committed { certificate: self.null(view, sequence, 1), body }),
            2 | 3 => {
                let sequence = status.low_watermark.plus(genesis.parameters.checkpoint_interval);
                let digest = Digest::of("a state that nobody has", &[]);
                let vote = Checkpoint { sequence, digest, replica: self.context.signer.replica() };
                let checkpoints = self.signed_by_many(self.context.signer.sign(vote).signature(), genesis.quorum());
                Some(Message::Stable(StableCertificate { sequence, digest, checkpoints }))
            }
            _ => {
                let newest =
                    self.prepares.iter().map(|(proposal, _)| *proposal).rfind(|(_, _, digest)| self.bodies.get(digest).is_some());
                self.prepares_as_commits(newest?, genesis.quorum())
            }
        }
    }

    /// A commit certificate for the null request that only this replica signed.
    fn null(&mut self, view: View, sequence: SequenceNumber, signers: usize) -> CommitCertificate {
        let vote = Commit { view, sequence, digest: NULL_DIGEST, replica: self.context.signer.replica() };
        let commits = self.signed_by_many(self.context.signer.sign(vote).signature(), signers);
        CommitCertificate { view, sequence, digest: NULL_DIGEST, commits }
    }

    /// Repeats one signature, either under distinct replica ids or under its own.
    fn signed_by_many(&mut self, signature: Signature, count: usize) -> SignatureList {
        if self.rng.below(2) == 0 {
            return vec![(self.context.signer.replica(), signature); count];
        }
        self.context.authenticator.genesis().replica_ids().take(count).map(|replica| (replica, signature)).collect()
    }

    fn prepares_as_commits(&self, proposal: ProposalId, quorum: usize) -> Option<Message> {
        let ((sequence, view, digest), own) = (proposal, self.context.signer.replica());
        let mut votes = self.prepares.get(&proposal)?.clone();
        votes.insert(own, self.context.signer.sign(Prepare { view, sequence, digest, replica: own }).signature());
        let commits: SignatureList = votes.into_iter().take(quorum).collect();
        // Without the right body the message would be rejected regardless of its signatures.
        let body = self.bodies.get(&digest)?.clone();
        Some(Message::Committed { certificate: CommitCertificate { view, sequence, digest, commits }, body })
    }
}
