//! [`Selection`], the keys whose events a client wants.

use crate::kv::{Interval, KeySet, RangeEnd};
use itertools::Itertools;
use pbft_message::codec;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The limits on the two encoded sets. Together they fit into a question.
const MAX_KEYS_BYTES: usize = 12 << 10;
const MAX_PREVIOUS_BYTES: usize = 3 << 10;
/// With keys of this size, a question fits into one packet.
const SHORT_KEYS_BYTES: usize = 768;
/// A longer bound of an interval is rounded outwards.
const MAX_BOUND_BYTES: usize = 512;

/// Watched keys. It has a bounded size, so it may hold more keys than were asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    /// The keys whose events are wanted.
    pub keys: KeySet,
    /// The keys whose events carry the entries that they replaced.
    pub with_previous: KeySet,
}

impl Selection {
    /// Selects at least these intervals. Each comes with whether its replaced entries are wanted.
    pub fn of(watched: impl IntoIterator<Item = (Interval, bool)>) -> Self {
        Self::default().with(watched)
    }

    /// Adds intervals, as in [`of`](Self::of).
    #[must_use]
    pub fn with(&self, watched: impl IntoIterator<Item = (Interval, bool)>) -> Self {
        let mut keys = self.keys.intervals().to_vec();
        let mut with_previous = self.with_previous.intervals().to_vec();
        for (interval, wants_previous) in watched {
            if wants_previous {
                with_previous.push(interval.clone());
            }
            keys.push(interval);
        }
        Self { keys: cover(keys, MAX_KEYS_BYTES), with_previous: cover(with_previous, MAX_PREVIOUS_BYTES) }
    }

    /// A selection of at least the same keys that is cheap to send and to decode.
    #[must_use]
    pub fn shortened(self) -> Self {
        Self { keys: cover(self.keys.intervals().to_vec(), SHORT_KEYS_BYTES), ..self }
    }

    /// Whether the selected events hold all that a watcher of `keys` needs.
    pub fn covers(&self, keys: &Interval, wants_previous: bool) -> bool {
        self.keys.covers(keys) && (!wants_previous || self.with_previous.covers(keys))
    }

    /// Whether the intervals ascend. Overlapping ones would multiply a replica's work.
    pub(in crate::kv) fn is_well_formed(&self) -> bool {
        let mut neighbours = self.keys.intervals().iter().tuple_windows();
        neighbours.all(|(one, next)| !one.is_empty() && one.ends_by(&next.start))
    }
}

/// A set with all these keys, of about `max_bytes` at most. If gaps must be closed, those between the least similar keys stay,
/// because they are the likeliest to hold another program's data.
fn cover(intervals: Vec<Interval>, max_bytes: usize) -> KeySet {
    let exact: KeySet = intervals.into_iter().map(with_short_bounds).collect();
    let (Some(first), Some(last)) = (exact.intervals().first(), exact.intervals().last()) else { return exact };
    let mut gaps: Vec<(&Interval, &Interval)> = exact.intervals().iter().tuple_windows().collect();
    gaps.sort_by_cached_key(|(before, after)| {
        before.start.iter().zip(&*after.start).take_while(|(one, other)| one == other).count()
    });

    let mut bytes = codec::encoded_size(&(&first.start, &last.end));
    let mut starts = BTreeSet::new();
    for (before, after) in gaps {
        bytes = bytes.saturating_add(codec::encoded_size(&(&before.end, &after.start)));
        if bytes > max_bytes {
            break;
        }
        starts.insert(&after.start);
    }

    let mut joined: Vec<Interval> = Vec::new();
    for interval in exact.intervals() {
        match joined.last_mut() {
            Some(open) if !starts.contains(&interval.start) => open.end = interval.end.clone(),
            _ => joined.push(interval.clone()),
        }
    }
    joined.into_iter().collect()
}

fn with_short_bounds(mut keys: Interval) -> Interval {
    keys.start.0.truncate(MAX_BOUND_BYTES);
    if let Some(prefix) = keys.end.as_ref().and_then(|end| end.get(..MAX_BOUND_BYTES).filter(|_| end.len() > MAX_BOUND_BYTES)) {
        keys.end = Interval::new(prefix, &RangeEnd::Prefix).end;
    }
    keys
}
