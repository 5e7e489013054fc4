//! A bounded set of verified postings. Each replica keeps one, and a client merges the replicas' answers into its own.

use super::{PostedChange, Posting, Revisions};
use crate::{Approval, Configuration, codec};
use pbft_crypto::Digest;
use std::collections::{BTreeMap, BTreeSet};

/// The most by which an operator's clock may be ahead: an hour, in microseconds. A later posting would outlast its lifetime.
const MAX_CLOCK_LEAD: u64 = 3_600_000_000;

/// The facts that decide whether a posting is current.
#[derive(Clone, Copy, Debug)]
pub struct BoardContext<'a> {
    /// The current configuration.
    pub configuration: &'a Configuration,
    /// The revisions that the cluster is known to have reached.
    pub revisions: Revisions,
    /// Microseconds since 1970.
    pub now: u64,
}

impl BoardContext<'_> {
    fn is_current(&self, posting: &Posting) -> bool {
        let is_timely = self.now < posting.expiry() && posting.time <= self.now.saturating_add(MAX_CLOCK_LEAD);
        let change = &posting.change;
        is_timely && change.configuration() == self.configuration.digest() && !change.is_stale_at(self.revisions)
    }
}

/// A change with the approvals of all its postings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingChange {
    /// The change.
    pub change: PostedChange,
    /// At most one for each operator.
    pub approvals: Vec<Approval>,
    /// The time at which the first of the postings expires, in microseconds since 1970.
    pub expiry: u64,
}

/// The newest postings of each operator.
#[derive(Clone, Debug, Default)]
pub struct Board {
    /// Newest first.
    postings: Vec<Posting>,
}

impl Board {
    /// Adds a posting if it is current, authentic and new, and returns whether it is kept. It may displace its author's oldest.
    pub fn add(&mut self, posting: Posting, context: &BoardContext<'_>) -> bool {
        let author = posting.author;
        let is_replaced = |other: &Posting| other.author.operator == author.operator && other.change == posting.change;
        let is_known = self.postings.iter().any(|other| is_replaced(other) && other.time >= posting.time);
        let max_bytes = Posting::max_bytes(context.configuration);
        if is_known || !context.is_current(&posting) || codec::encoded_size(&posting) > max_bytes {
            return false;
        }
        if !posting.is_authentic(context.configuration) {
            return false;
        }
        self.postings.retain(|other| context.is_current(other) && !is_replaced(other));
        let index = self.postings.partition_point(|other| other.time >= posting.time);
        self.postings.insert(index, posting);

        let mut count: usize = 0;
        let mut bytes: usize = 0;
        self.postings.retain(|other| {
            if other.author.operator != author.operator {
                return true;
            }
            count = count.saturating_add(1);
            bytes = bytes.saturating_add(codec::encoded_size(other));
            count <= Posting::MAX_PER_OPERATOR && bytes <= max_bytes
        });
        self.postings.iter().any(|other| other.author == author)
    }

    /// Adds the postings of another board. Any beyond the size of a board are ignored.
    pub fn merge(&mut self, postings: Vec<Posting>, context: &BoardContext<'_>) {
        let max = context.configuration.amended().operators.len().saturating_mul(Posting::MAX_PER_OPERATOR);
        for posting in postings.into_iter().take(max) {
            self.add(posting, context);
        }
    }

    /// The current postings, newest first.
    pub fn postings(&self, context: &BoardContext<'_>) -> Vec<Posting> {
        self.postings.iter().filter(|posting| context.is_current(posting)).cloned().collect()
    }

    /// The changes that have an approval, by id. A withdrawal also removes the copies of that approval in other postings.
    pub fn pending(&self, context: &BoardContext<'_>) -> BTreeMap<Digest, PendingChange> {
        let current = || self.postings.iter().rev().filter(|posting| context.is_current(posting));
        let withdrawals = current().filter(|posting| posting.approvals.is_empty());
        let withdrawn: BTreeSet<_> = withdrawals.map(|posting| (posting.change.digest(), posting.author.operator)).collect();
        let mut all = BTreeMap::new();
        for posting in current() {
            let id = posting.change.digest();
            for approval in posting.approvals.iter().filter(|approval| !withdrawn.contains(&(id, approval.operator))) {
                let new = || PendingChange { change: posting.change.clone(), approvals: Vec::new(), expiry: posting.expiry() };
                let pending = all.entry(id).or_insert_with(new);
                if pending.approvals.iter().all(|known| known.operator != approval.operator) {
                    pending.approvals.push(*approval);
                }
            }
        }
        all
    }
}
