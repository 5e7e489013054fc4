//! Verifying votes together, and only once they matter (R33).
//!
//! Several signatures are cheaper to verify at once, and a vote that arrives after its certificate is complete need not be verified at
//! all. A vote that agrees with everything else in its slot therefore waits there. The waiting votes are verified when they would
//! complete a certificate, or when a message arrives with which they could form evidence.

use super::unverified::UnverifiedVote;
use super::waiting::WaitingVotes;
use crate::agreement::context::Context;
use crate::agreement::effects::{Event, Output};
use crate::agreement::replica::Replica;
use crate::agreement::rules::log::Log;
use crate::agreement::status::peer::Peers;
use pbft_message::{Invalid, ReplicaId, SequenceNumber, StatementKey, StatementKind, VerifiedMessage};
use std::mem::take;

impl Replica {
    /// Verifies the waiting votes of one kind at a sequence number.
    pub(super) fn verify_waiting(&mut self, sequence: SequenceNumber, kind: StatementKind) {
        let votes = self.waiting_votes.take(sequence, kind);
        self.move_to_log(votes);
    }

    /// Verifies the waiting votes that `message` could contradict or repeat (R17), or that the answer to it must show (R16).
    pub(crate) fn verify_affected_by(&mut self, from: ReplicaId, message: &VerifiedMessage) {
        let (view, sequence, digest, kind) = match message {
            VerifiedMessage::PrePrepare { header, .. } => (header.view, header.sequence, header.digest, None),
            VerifiedMessage::Committed { certificate, .. } => (certificate.view, certificate.sequence, certificate.digest, None),
            VerifiedMessage::Prepare { prepare, .. } => {
                (prepare.view, prepare.sequence, prepare.digest, Some(StatementKind::Prepare))
            }
            VerifiedMessage::Commit(commit) => (commit.view, commit.sequence, commit.digest, Some(StatementKind::Commit)),
            VerifiedMessage::ViewChange(_) | VerifiedMessage::NewView(_) => return self.verify_all(),
            VerifiedMessage::Status(status) if status.asks.is_some() => return self.vote_verifier().verify_highest_of(from),
            _ => return,
        };
        let Some(tally) = self.waiting_votes.tally(&self.log, sequence) else { return };
        let is_repeated = kind.is_some_and(|kind| tally.has_waiting_vote(kind, from));
        if is_repeated || !tally.waiting_votes_agree_with(view, digest) {
            self.verify_waiting(sequence, StatementKind::Prepare);
            self.verify_waiting(sequence, StatementKind::Commit);
        }
    }

    /// Verifies all waiting votes.
    pub(crate) fn verify_all(&mut self) {
        let votes = self.waiting_votes.take_all();
        self.move_to_log(votes);
    }

    fn move_to_log(&mut self, votes: Vec<UnverifiedVote>) {
        for vote in self.vote_verifier().verify(votes) {
            // A vote waits only if the log has room for it.
            let _ = self.record_vote(vote);
        }
    }
}

/// Decides which votes may wait, and checks signatures.
pub(crate) struct VoteVerifier<'a> {
    pub context: &'a Context,
    pub log: &'a mut Log,
    pub peers: &'a mut Peers,
    pub waiting_votes: &'a mut WaitingVotes,
    pub output: &'a mut Output,
}

impl VoteVerifier<'_> {
    /// Lets a vote wait in its slot, and returns whether it may. The caller has checked that it contradicts nothing verified.
    pub fn defer(&mut self, from: ReplicaId, vote: &UnverifiedVote) -> bool {
        let StatementKey { signer, kind, view, sequence } = vote.key();
        if signer != from || view != self.context.view() || !self.context.is_active() || !self.context.is_voting() {
            return false;
        }
        let Some(peer) = self.peers.get_mut(&from).filter(|peer| !peer.has_forged) else { return false };
        self.log.open_slot(sequence);
        let Some(tally) = self.waiting_votes.tally(self.log, sequence) else { return false };
        if tally.has_vote_since(kind, signer, view) || !tally.waiting_votes_agree_with(view, vote.digest) {
            return false;
        }
        self.waiting_votes.insert(vote.clone());
        if peer.unverified.get(&kind).is_none_or(|highest| highest.key() < vote.key()) {
            peer.unverified.insert(kind, vote.clone());
        }
        true
    }

    /// Verifies a vote that may not wait.
    pub fn verify_now(&mut self, from: ReplicaId, vote: UnverifiedVote) -> Option<VerifiedMessage> {
        self.context.config.authenticator.verify_message(from, *vote.message).map_err(|reason| self.blame(from, reason)).ok()
    }

    fn verify_highest_of(&mut self, peer: ReplicaId) {
        let votes = self.peers.get_mut(&peer).map(|peer| take(&mut peer.unverified)).unwrap_or_default();
        for vote in self.verify(votes.into_values().collect()) {
            self.peers.record_votes(peer, &vote);
        }
    }

    /// Returns the valid votes.
    fn verify(&mut self, votes: Vec<UnverifiedVote>) -> Vec<VerifiedMessage> {
        let senders: Vec<ReplicaId> = votes.iter().map(|vote| vote.key().signer).collect();
        let messages = votes.into_iter().map(|vote| (vote.key().signer, *vote.message)).collect();
        let results = self.context.config.authenticator.verify_messages(messages);
        senders
            .into_iter()
            .zip(results)
            .filter_map(|(from, result)| result.map_err(|reason| self.blame(from, reason)).ok())
            .collect()
    }

    fn blame(&mut self, peer: ReplicaId, reason: Invalid) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.has_forged = true;
        }
        self.output.report(Event::InvalidVote { peer, reason });
    }
}
