//! The record of who held each lock and who wrote under it, and the checks of exclusion and fencing tokens.

use super::model::Model;
use crate::checks::invariant::Invariant;
use crate::checks::verdict::Verdict;
use pbft_services::kv::KeyRange;
use std::collections::BTreeMap;

/// The history of one lock. A fencing token is the revision that created the holder's key.
#[derive(Default)]
pub struct LockHistory {
    /// The token of each revision at which a contender found itself the holder, or wrote as the holder.
    tokens: BTreeMap<u64, u64>,
}

impl LockHistory {
    /// Records that a contender acted as the holder at a revision. Results arrive in any order.
    pub fn held(&mut self, prefix: &str, revision: u64, token: u64, model: &Model, verdict: &Verdict) {
        let first = model.entries(&KeyRange::prefix(prefix), revision).iter().map(|entry| entry.create_revision).min();
        let holder = *self.tokens.entry(revision).or_insert(token);
        verdict.expect(holder == token && first == Some(token), Invariant::LocksExclude, || {
            format!("{token} held {prefix} at revision {revision}, where {holder} held it and {first:?} was first in line")
        });
        let is_rising = self.tokens.values().is_sorted();
        verdict.expect(is_rising, Invariant::LocksExclude, || format!("the tokens of {prefix} fall: {:?}", self.tokens));
    }
}
