//! Checks that a correct replica reports exactly the senders of invalid votes, and stops trusting them (R33).

use super::invariant::Invariant;
use super::verdict::Verdict;
use pbft_message::{Message, ReplicaId, SequenceNumber, StatementKey};
use pbft_protocol::agreement::UnverifiedVote;
use std::collections::{BTreeMap, BTreeSet};

/// The invalid votes that one replica has received in its epoch, since it started.
#[derive(Default)]
pub struct Blame {
    senders: BTreeSet<ReplicaId>,
    reported: BTreeSet<ReplicaId>,
    /// The votes that the replica has let wait unverified.
    waiting: BTreeSet<StatementKey>,
    /// The senders that the replica must report with its next effects, each with the reason.
    due: BTreeMap<ReplicaId, &'static str>,
}

impl Blame {
    /// Follows an invalid vote, which the replica has either refused or let wait.
    pub fn invalid_vote(&mut self, from: ReplicaId, vote: StatementKey, waits: bool, verdict: &Verdict) {
        self.senders.insert(from);
        if !waits {
            self.due.insert(from, "was refused");
            return;
        }
        let is_first = self.waiting.insert(vote);
        let may_wait = is_first && vote.signer == from && !self.reported.contains(&from);
        verdict.expect(may_wait, Invariant::ForgersAreBlamed, || {
            format!("the invalid {vote:?} from {from} is not verified on arrival")
        });
    }

    /// Follows a valid message, before the replica handles it. The votes up to `low` have left its log.
    pub fn valid_message(&mut self, message: &Message, low: SequenceNumber) {
        self.waiting.retain(|vote| vote.sequence > low);
        for vote in &self.waiting {
            if matches!(message, Message::ViewChange(_) | Message::NewView(_)) {
                self.due.insert(vote.signer, "waited until a view change");
            } else if UnverifiedVote::of(message).is_some_and(|valid| valid.key() == *vote) {
                self.due.insert(vote.signer, "was followed by a valid one");
            }
        }
    }

    pub fn report(&mut self, peer: ReplicaId, verdict: &Verdict) {
        verdict.expect(self.senders.contains(&peer), Invariant::ForgersAreBlamed, || {
            format!("replica {peer} is blamed, but sent no invalid vote")
        });
        self.reported.insert(peer);
        self.due.remove(&peer);
        self.waiting.retain(|vote| vote.signer != peer);
    }

    /// Checks that no report is missing, once the replica has no more effects.
    pub fn expect_reported(&self, verdict: &Verdict) {
        if let Some((peer, reason)) = self.due.first_key_value() {
            verdict.fail(Invariant::ForgersAreBlamed, || format!("replica {peer} is not blamed for an invalid vote that {reason}"));
        }
    }
}
