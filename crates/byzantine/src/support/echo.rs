//! Answers each prepare with matching votes, so that replicas also commit proposals that a strategy altered.

use super::context::Context;
use super::recent::Recent;
use super::rewrite::send_to;
use pbft_crypto::{Digest, Signature};
use pbft_message::{Commit, Message, Prepare, ReplicaId, SequenceNumber, View};
use pbft_protocol::Outgoing;

/// Maximum answers to one vote, so that two faulty replicas do not answer each other forever.
const MAX_ANSWERS: u32 = 3;

/// Sends each replica a PREPARE and a COMMIT for the digest that it prepared.
pub struct Echo {
    context: Context,
    /// Each peer's first prepared digest, and the number of its prepares seen.
    votes: Recent<(ReplicaId, View, SequenceNumber), (Digest, u32)>,
}

impl Echo {
    pub fn new(context: &Context) -> Self {
        Self { context: context.clone(), votes: Recent::new(4096) }
    }

    /// The digest that a replica prepared.
    pub fn vote_of(&self, replica: ReplicaId, view: View, sequence: SequenceNumber) -> Option<Digest> {
        self.votes.get(&(replica, view, sequence)).map(|(digest, _)| *digest)
    }

    /// Answers a prepare with votes for the same digest.
    pub fn answer(&mut self, from: ReplicaId, message: &Message) -> Vec<Outgoing> {
        let Message::Prepare { prepare, pre_prepare } = message else { return Vec::new() };
        let (digest, count) = self.votes.get_or((from, prepare.view, prepare.sequence), || (prepare.digest, 0));
        *count = count.saturating_add(1);
        if *count > MAX_ANSWERS || *digest != prepare.digest {
            return Vec::new();
        }
        send_to(from, self.matching_votes(prepare, *pre_prepare))
    }

    /// Like [`answer`](Self::answer), but only in views where this replica is the primary.
    pub fn answer_as_primary(&mut self, from: ReplicaId, message: &Message) -> Vec<Outgoing> {
        match message {
            Message::Prepare { prepare, .. } if self.context.is_primary(prepare.view) => self.answer(from, message),
            _ => Vec::new(),
        }
    }

    /// A prepare and a commit that match `vote`. A primary sends only the commit.
    fn matching_votes(&self, vote: &Prepare, pre_prepare: Signature) -> Vec<Message> {
        let Prepare { view, sequence, digest, .. } = *vote;
        let signer = &self.context.signer;
        let replica = signer.replica();
        let commit = Message::Commit(signer.sign(Commit { view, sequence, digest, replica }).into_inner());
        if self.context.is_primary(view) {
            return vec![commit];
        }
        let prepare = signer.sign(Prepare { view, sequence, digest, replica }).into_inner();
        vec![Message::Prepare { prepare, pre_prepare }, commit]
    }
}
