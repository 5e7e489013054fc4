//! Verifying votes together, and only once they matter (R33).
//!
//! Several signatures are cheaper to verify at once, and a vote that arrives after its certificate is complete need not be verified at
//! all. A vote that agrees with everything else in its slot therefore waits there. The waiting votes are verified when they would
//! complete a certificate, or when a message arrives with which they could form evidence.

use super::log::Log;
use super::unverified::UnverifiedVote;
use crate::agreement::context::Context;
use crate::agreement::effects::{Event, Output};
use crate::agreement::evidence::cache::EquivocationCache;
use crate::agreement::status::peer::Peers;
use pbft_message::{Invalid, ReplicaId, SequenceNumber, Statement, StatementKey, StatementKind, VerifiedMessage};
use std::mem::take;

/// Keeps unverified votes, and moves them into the log once they are verified.
pub(crate) struct VoteVerifier<'a> {
    pub context: &'a Context,
    pub log: &'a mut Log,
    pub peers: &'a mut Peers,
    pub equivocation_cache: &'a mut EquivocationCache,
    pub output: &'a mut Output,
}

impl VoteVerifier<'_> {
    /// Lets a vote wait in its slot, and returns whether it may. The caller has checked that it contradicts nothing verified.
    pub fn defer(&mut self, from: ReplicaId, vote: &UnverifiedVote) -> bool {
        let StatementKey { signer, kind, view, sequence } = vote.key();
        if signer != from || view != self.context.view || !self.context.active || !self.context.is_voting() {
            return false;
        }
        let Some(peer) = self.peers.get_mut(&from).filter(|peer| !peer.has_forged) else { return false };
        let Some(slot) = self.log.slot_mut(sequence) else { return false };
        if slot.has_vote_since(kind, signer, view) || !slot.unverified_agree_with(view, vote.digest) {
            return false;
        }
        slot.unverified.insert((kind, signer), vote.clone());
        if peer.unverified.get(&kind).is_none_or(|highest| highest.key() < vote.key()) {
            peer.unverified.insert(kind, vote.clone());
        }
        true
    }

    /// Verifies a vote that may not wait.
    pub fn verify_now(&mut self, from: ReplicaId, vote: UnverifiedVote) -> Option<VerifiedMessage> {
        self.context.config.authenticator.verify_message(from, *vote.message).map_err(|reason| self.blame(from, reason)).ok()
    }

    /// Verifies the waiting votes of one kind at a sequence number.
    pub fn verify_waiting(&mut self, sequence: SequenceNumber, kind: StatementKind) {
        let Some(slot) = self.log.slot_mut(sequence) else { return };
        let votes = slot.unverified.extract_if(.., |(other, _), _| *other == kind).map(|(_, vote)| vote).collect();
        self.move_to_log(votes);
    }

    /// Verifies the waiting votes that `message` could contradict or repeat (R17), or that the answer to it must show (R16).
    pub fn verify_affected_by(&mut self, from: ReplicaId, message: &VerifiedMessage) {
        let (view, sequence, digest, kind) = match message {
            VerifiedMessage::PrePrepare { header, .. } => (header.view, header.sequence, header.digest, None),
            VerifiedMessage::Committed { certificate, .. } => (certificate.view, certificate.sequence, certificate.digest, None),
            VerifiedMessage::Prepare { prepare, .. } => {
                (prepare.view, prepare.sequence, prepare.digest, Some(StatementKind::Prepare))
            }
            VerifiedMessage::Commit(commit) => (commit.view, commit.sequence, commit.digest, Some(StatementKind::Commit)),
            VerifiedMessage::ViewChange(_) | VerifiedMessage::NewView(_) => return self.verify_all(),
            VerifiedMessage::Status(status) if status.asks.is_some() => return self.verify_highest_of(from),
            _ => return,
        };
        let Some(slot) = self.log.slot(sequence) else { return };
        let is_repeated = kind.is_some_and(|kind| slot.unverified.contains_key(&(kind, from)));
        if is_repeated || !slot.unverified_agree_with(view, digest) {
            self.verify_waiting(sequence, StatementKind::Prepare);
            self.verify_waiting(sequence, StatementKind::Commit);
        }
    }

    /// Verifies all waiting votes.
    pub fn verify_all(&mut self) {
        let votes = self.log.slots_mut().flat_map(|(_, slot)| take(&mut slot.unverified).into_values()).collect();
        self.move_to_log(votes);
    }

    fn verify_highest_of(&mut self, peer: ReplicaId) {
        let votes = self.peers.get_mut(&peer).map(|peer| take(&mut peer.unverified)).unwrap_or_default();
        for vote in self.verify(votes.into_values().collect()) {
            self.peers.record_votes(peer, &vote);
        }
    }

    fn move_to_log(&mut self, votes: Vec<UnverifiedVote>) {
        for vote in self.verify(votes) {
            if let Some(replaced) = self.store(vote) {
                self.equivocation_cache.insert(replaced);
            }
        }
    }

    /// Returns the signer's vote from an earlier view, if this one replaces it.
    fn store(&mut self, vote: VerifiedMessage) -> Option<Statement> {
        match vote {
            VerifiedMessage::Prepare { prepare, pre_prepare } => {
                let (earlier, _) = self.log.slot_mut(prepare.sequence)?.prepares.insert(prepare.replica, (prepare, pre_prepare))?;
                Some(Statement::Prepare(earlier.into_inner()))
            }
            VerifiedMessage::Commit(commit) => {
                let earlier = self.log.slot_mut(commit.sequence)?.commits.insert(commit.replica, commit)?;
                Some(Statement::Commit(earlier.into_inner()))
            }
            _ => None,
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
