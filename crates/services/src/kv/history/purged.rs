//! The ranges whose old values were erased, each with a floor of its own (R39).
//!
//! A purge cannot use zones for this. It would raise the floor of the other keys in a zone, or use up the cuts and shares of the history.

use super::zones::{Floor, Zones};
use crate::kv::access::AccountId;
use crate::kv::refusal::{Exceeded, Refusal};
use crate::kv::{Interval, KeyRange};
use serde::{Deserialize, Serialize};
use std::collections::BinaryHeap;

/// The limit on one account's ranges. Every checkpoint hashes the list, and every read of an earlier revision searches it.
const MAX_BYTES: usize = 32 << 10;
/// The bytes that a range counts for besides its bounds.
const RANGE_OVERHEAD: usize = 64;

/// The ranges may overlap, and are in no particular order.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::kv) struct PurgedRanges(Vec<PurgedRange>);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct PurgedRange {
    keys: Interval,
    /// The oldest revision at which the keys are readable.
    revision: u64,
    /// The account whose limit it counts against.
    account: AccountId,
}

impl PurgedRanges {
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn floor_of(&self, keys: &KeyRange) -> Floor {
        let overlaps = |own: &Interval| !own.ends_by(&keys.start) && (own.start <= keys.start || keys.contains(&own.start));
        self.highest_among(overlaps)
    }

    pub fn floor_of_key(&self, key: &[u8]) -> Floor {
        self.highest_among(|own| *own.start <= *key && !own.ends_by(key))
    }

    pub fn highest_floor(&self) -> Floor {
        self.highest_among(|_| true)
    }

    fn highest_among(&self, is_selected: impl Fn(&Interval) -> bool) -> Floor {
        Floor::at(self.0.iter().filter(|range| is_selected(&range.keys)).map(|range| range.revision).max().unwrap_or(0))
    }

    /// Raises the floor of some keys to `revision`. It cannot fail for keys that are already listed.
    pub(super) fn raise(&mut self, keys: &Interval, revision: u64, account: AccountId, zones: &Zones) -> Result<(), Exceeded> {
        if let Some(same) = self.0.iter_mut().find(|range| range.keys == *keys) {
            same.revision = same.revision.max(revision);
            self.0.retain(|range| range.keys == *keys || !range.is_within(keys, revision));
            return Ok(());
        }
        let is_needed = |range: &PurgedRange| !range.is_within(keys, revision) && !range.is_compacted(zones);
        let added = PurgedRange { keys: keys.clone(), revision, account };
        let mut own: Vec<PurgedRange> =
            self.0.iter().filter(|range| range.account == account && is_needed(range)).cloned().collect();
        // A single range is always allowed, however long its bounds are.
        if !own.is_empty() {
            Refusal::PurgedRanges.check(own.iter().chain([&added]).map(PurgedRange::bytes).sum(), MAX_BYTES)?;
        }
        own.push(added);
        self.0.retain(|range| range.account != account && !range.is_within(keys, revision));
        self.0.extend(own);
        Ok(())
    }

    /// The zones as clients see them, in which each purged range is a zone with its floor.
    pub fn apply_to(&self, zones: &Zones) -> Zones {
        let mut waiting: Vec<&PurgedRange> = self.0.iter().collect();
        waiting.sort_by(|one, other| other.keys.start.cmp(&one.keys.start));
        // The ranges that have begun, with the highest revision on top.
        let mut begun = BinaryHeap::new();
        zones.refined(self.0.iter().flat_map(|range| range.keys.bounds()), |key| {
            while let Some(range) = waiting.pop_if(|range| *range.keys.start <= *key) {
                begun.push((range.revision, range.keys.end.as_deref()));
            }
            while begun.peek().is_some_and(|(_, end)| end.is_some_and(|end| end <= key)) {
                begun.pop();
            }
            Floor::at(begun.peek().map_or(0, |(revision, _)| *revision))
        })
    }
}

impl PurgedRange {
    fn bytes(&self) -> usize {
        self.keys.bounds().map(|bound| bound.len()).fold(RANGE_OVERHEAD, usize::saturating_add)
    }

    fn is_within(&self, keys: &Interval, revision: u64) -> bool {
        self.revision <= revision && keys.start <= self.keys.start && keys.reaches_end_of(&self.keys)
    }

    /// Whether the floors of its zones have reached its own.
    fn is_compacted(&self, zones: &Zones) -> bool {
        zones.floors_of(&self.keys.clone().into_range()).all(|floor| floor >= Floor::at(self.revision))
    }
}
