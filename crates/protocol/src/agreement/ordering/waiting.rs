//! The votes that wait for verification, and the count of a slot's votes that includes them (R33).
//!
//! That count only says when verifying is worthwhile. The rules see no vote until it is verified.

use super::unverified::UnverifiedVote;
use crate::agreement::rules::log::{Log, Slot};
use pbft_crypto::Digest;
use pbft_message::{PrePrepare, ReplicaId, SequenceNumber, StatementKey, StatementKind, View};
use std::collections::BTreeMap;
use std::mem::take;

/// One slot's unverified votes, by kind and sender. All have the same view and digest.
type SlotVotes = BTreeMap<(StatementKind, ReplicaId), UnverifiedVote>;

/// The unverified votes for the slots of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WaitingVotes(BTreeMap<SequenceNumber, SlotVotes>);

impl WaitingVotes {
    pub fn insert(&mut self, vote: UnverifiedVote) {
        let StatementKey { signer, kind, sequence, .. } = vote.key();
        self.0.entry(sequence).or_default().insert((kind, signer), vote);
    }

    pub fn take(&mut self, sequence: SequenceNumber, kind: StatementKind) -> Vec<UnverifiedVote> {
        let Some(votes) = self.0.get_mut(&sequence) else { return Vec::new() };
        let taken = votes.extract_if(.., |(other, _), _| *other == kind).map(|(_, vote)| vote).collect();
        if votes.is_empty() {
            self.0.remove(&sequence);
        }
        taken
    }

    pub fn take_all(&mut self) -> Vec<UnverifiedVote> {
        take(&mut self.0).into_values().flat_map(BTreeMap::into_values).collect()
    }

    /// Forgets the votes at or below h.
    pub fn prune(&mut self, low: SequenceNumber) {
        self.0 = self.0.split_off(&low.next());
    }

    pub fn tally<'a>(&'a self, log: &'a Log, sequence: SequenceNumber) -> Option<Tally<'a>> {
        Some(Tally { slot: log.slot(sequence)?, waiting: self.0.get(&sequence) })
    }
}

/// The votes that have arrived for a slot, verified or not.
#[derive(Clone, Copy)]
pub(crate) struct Tally<'a> {
    pub slot: &'a Slot,
    waiting: Option<&'a SlotVotes>,
}

impl<'a> Tally<'a> {
    /// The replicas whose prepare for the accepted proposal has arrived.
    pub fn prepare_senders(self) -> impl Iterator<Item = ReplicaId> {
        self.slot.accepted().into_iter().flat_map(move |header| self.prepare_senders_for(header))
    }

    pub fn prepare_senders_for(self, header: &PrePrepare) -> impl Iterator<Item = ReplicaId> {
        let verified = self.slot.prepares_for(header.view, header.digest).map(|prepare| prepare.replica);
        verified.chain(self.waiting_senders(StatementKind::Prepare, header.view, header.digest))
    }

    /// The number of backups among the [`prepare_senders`](Self::prepare_senders).
    pub fn prepared_backups(self) -> usize {
        let primary = self.slot.accepted().map(|header| header.replica);
        self.prepare_senders().filter(|sender| Some(*sender) != primary).count()
    }

    /// The replicas whose commit for this view and digest has arrived.
    pub fn commit_senders(self, view: View, digest: Digest) -> impl Iterator<Item = ReplicaId> {
        let verified = self.slot.commits_for(view, digest).map(|commit| commit.replica);
        verified.chain(self.waiting_senders(StatementKind::Commit, view, digest))
    }

    /// The number of replicas from which a prepare, or a commit, has arrived for any digest.
    pub fn sender_count(self, kind: StatementKind) -> usize {
        let verified = if kind == StatementKind::Commit { self.slot.commits.len() } else { self.slot.prepares.len() };
        let others = self.waiting().filter(|vote| vote.key().kind == kind && self.verified_view(kind, vote.key().signer).is_none());
        verified.saturating_add(others.count())
    }

    /// Whether a vote of `sender` waits for verification, or has been verified for `view` or a later one.
    pub fn has_vote_since(self, kind: StatementKind, sender: ReplicaId, view: View) -> bool {
        self.verified_view(kind, sender) >= Some(view) || self.has_waiting_vote(kind, sender)
    }

    pub fn has_waiting_vote(self, kind: StatementKind, sender: ReplicaId) -> bool {
        self.waiting.is_some_and(|votes| votes.contains_key(&(kind, sender)))
    }

    pub fn waiting_votes_agree_with(self, view: View, digest: Digest) -> bool {
        self.waiting().next().is_none_or(|vote| vote.key().view == view && vote.digest == digest)
    }

    pub fn waiting(self) -> impl Iterator<Item = &'a UnverifiedVote> {
        self.waiting.into_iter().flat_map(BTreeMap::values)
    }

    fn waiting_senders(self, kind: StatementKind, view: View, digest: Digest) -> impl Iterator<Item = ReplicaId> {
        let matching = self.waiting.filter(|_| self.waiting_votes_agree_with(view, digest));
        matching.into_iter().flat_map(BTreeMap::keys).filter(move |(other, _)| *other == kind).map(|(_, sender)| *sender)
    }

    fn verified_view(self, kind: StatementKind, sender: ReplicaId) -> Option<View> {
        match kind {
            StatementKind::Commit => self.slot.commits.get(&sender).map(|commit| commit.view),
            _ => self.slot.prepares.get(&sender).map(|(prepare, _)| prepare.view),
        }
    }
}
