//! The progress of each restart, and the votes that peers can report (R16).

use crate::checks::promises::Promises;
use crate::checks::votes::{Vote, VoteKind};
use pbft_crypto::Digest;
use pbft_message::SequenceNumber;
use std::collections::{BTreeMap, BTreeSet};

/// The state since its last start of a replica that is honest but may have lost data.
#[derive(Clone, Debug)]
pub struct Recovery {
    /// The promises in its journal at the start, and those recorded since.
    pub promises: Promises,
    /// The nonce of its recovery query. A learner sends none.
    pub asked: Option<u64>,
    /// The peers that have answered that query.
    pub answered: BTreeSet<u32>,
    /// A vote that a peer reported and that is missing from the replica's journal.
    pub lost: Option<Vote>,
    /// The state digests that it computed since it started or last installed a state.
    pub computed: BTreeMap<SequenceNumber, Digest>,
}

/// The highest vote by receiver, signer and kind.
pub type HighestVotes = BTreeMap<(u32, u32, VoteKind), Vote>;

impl Recovery {
    /// Whether this vote is newer than the journal, which proves that the disk has lost data.
    pub fn lacks(&self, vote: &Vote) -> bool {
        let (view, low) = (self.promises.view(), self.promises.stable);
        let is_known = || self.promises.votes.contains(vote);
        match vote.kind {
            VoteKind::Checkpoint => vote.sequence > low && !is_known(),
            VoteKind::ViewChange => vote.view > view,
            _ if vote.view != view => vote.view > view,
            VoteKind::PrePrepare | VoteKind::NewView => !self.promises.has_opened(view),
            VoteKind::Prepare | VoteKind::Commit => vote.sequence > low && !is_known(),
        }
    }
}
