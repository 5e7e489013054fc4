//! The signed messages that each correct replica has seen (R17).

use crate::checks::votes::{Vote, VoteKind};
use pbft_crypto::Digest;
use pbft_message::{Lie, NewView, SequenceNumber, Signed, View, ViewChange};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The messages that each replica has handled since its last start and must still remember.
#[derive(Default)]
pub struct Observed {
    /// The view and digest of each vote, by replica, signer, kind and sequence number.
    pub votes: BTreeMap<(u32, u32, VoteKind, SequenceNumber), (View, Digest)>,
    /// The latest votes that did not fit in the log, by replica and signer.
    pub cached_votes: BTreeMap<(u32, u32), VecDeque<Vote>>,
    /// The view-change message with the highest view, by replica and signer.
    pub changes: BTreeMap<(u32, u32), Signed<ViewChange>>,
    /// The previous view-change message, until another message of that signer evicts it from the equivocation cache.
    pub replaced: BTreeMap<(u32, u32), Signed<ViewChange>>,
    /// The state digest of each checkpoint, by replica, signer and sequence number.
    pub checkpoints: BTreeMap<(u32, u32, SequenceNumber), Digest>,
    /// The conflicting checkpoints for which an alarm is due, by replica, signer and sequence number.
    pub pending_alarms: BTreeSet<(u32, u32, SequenceNumber)>,
    /// The new-view message with which each replica entered its view.
    pub new_views: BTreeMap<u32, Signed<NewView>>,
    /// The evidence that a replica must still send to a newly connected peer, by replica and peer.
    pub unsent: BTreeSet<(u32, u32, Lie)>,
    /// Cached results of batch validation (R4).
    pub valid_bodies: BTreeMap<Digest, bool>,
}

impl Observed {
    /// Forgets the messages of a restarted replica, which remembers only its journal.
    pub fn forget(&mut self, id: u32) {
        self.votes.retain(|(replica, ..), _| *replica != id);
        self.cached_votes.retain(|(replica, _), _| *replica != id);
        self.changes.retain(|(replica, _), _| *replica != id);
        self.replaced.retain(|(replica, _), _| *replica != id);
        self.checkpoints.retain(|(replica, ..), _| *replica != id);
        self.pending_alarms.retain(|(replica, ..)| *replica != id);
        self.new_views.remove(&id);
        self.unsent.retain(|(replica, ..)| *replica != id);
    }

    pub fn commits_of(&self, id: u32, signer: u32) -> impl Iterator<Item = (SequenceNumber, View)> {
        let commits =
            (id, signer, VoteKind::Commit, SequenceNumber::GENESIS)..=(id, signer, VoteKind::Commit, SequenceNumber(u64::MAX));
        self.votes.range(commits).map(|((.., sequence), (view, _))| (*sequence, *view))
    }
}
