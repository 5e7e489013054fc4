//! The *zones* into which the policy cuts the keys. Each keeps its own history, back to its own *floor* (R35).
//!
//! With a history for each writer instead, a client that deleted a key could push the evidence out by rewriting its own keys.

use crate::kv::KeyRange;
use pbft_message::Blob;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The limits on the zones, and on their first keys together. Every checkpoint hashes the list.
const MAX_ZONES: usize = 1024;
const MAX_START_BYTES: usize = 256 << 10;

/// The start of the history of some keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Floor {
    /// The oldest readable revision, or 0 if nothing was compacted.
    pub compacted: u64,
    /// The oldest revision whose events are kept: `compacted`, or the one after it.
    pub oldest_event: u64,
}

impl Floor {
    /// The floor that keeps the events of `revision`, without the entries that they replaced.
    pub const fn at(revision: u64) -> Self {
        Self { compacted: revision, oldest_event: revision }
    }

    /// The floor that keeps only the events after `revision`.
    pub const fn after(revision: u64) -> Self {
        Self { compacted: revision, oldest_event: revision.saturating_add(1) }
    }
}

/// The keys from `start` to before the next zone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Zone {
    /// The first key.
    pub start: Blob,
    /// The start of the zone's history.
    pub floor: Floor,
    /// The number of the queue that takes the zone's changes.
    pub(super) queue: usize,
}

/// All zones, in the order of their keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Zones(Vec<Zone>);

impl Zones {
    pub(super) fn single(floor: Floor) -> Self {
        Self(vec![Zone { start: Blob::default(), floor, queue: 0 }])
    }

    /// The zones.
    pub fn iter(&self) -> impl Iterator<Item = &Zone> {
        self.0.iter()
    }

    /// The highest floor among the zones that a range touches.
    pub fn floor_of(&self, keys: &KeyRange) -> Floor {
        self.floors_of(keys).max().unwrap_or_default()
    }

    pub(in crate::kv) fn floors_of(&self, keys: &KeyRange) -> impl Iterator<Item = Floor> {
        let touched = self.iter().skip(self.position(&keys.start));
        let touched = touched.take_while(|zone| zone.start <= keys.start || keys.contains(&zone.start));
        touched.map(|zone| zone.floor)
    }

    /// The floor above which no change of any key is missing.
    pub(in crate::kv) fn highest_floor(&self) -> Floor {
        self.iter().map(|zone| zone.floor).max().unwrap_or_default()
    }

    pub(in crate::kv) fn lowest_floor(&self) -> Floor {
        self.iter().map(|zone| zone.floor).min().unwrap_or_default()
    }

    pub(in crate::kv) fn floor_of_key(&self, key: &[u8]) -> Floor {
        self.holding(key).map(|zone| zone.floor).unwrap_or_default()
    }

    /// Whether a zone begins at `key`. No key is empty, so the first zone begins at the lowest one too.
    pub(in crate::kv) fn has_cut(&self, key: &[u8]) -> bool {
        key == [0] || self.holding(key).is_some_and(|zone| *zone.start == *key)
    }

    pub(super) fn queue_of(&self, key: &[u8]) -> usize {
        self.holding(key).map_or(0, |zone| zone.queue)
    }

    pub(super) fn set_queue(&mut self, key: &[u8], queue: usize) {
        if let Some(zone) = self.holding_mut(key) {
            zone.queue = queue;
        }
    }

    /// Raises the floor of the zone that holds `key` now. An older record of the key may be in the queue of an earlier zone.
    pub(super) fn raise(&mut self, key: &[u8], floor: Floor) {
        if let Some(zone) = self.holding_mut(key) {
            zone.floor = zone.floor.max(floor);
        }
    }

    pub(super) fn raise_all(&mut self, floor: Floor) {
        for zone in &mut self.0 {
            zone.floor = zone.floor.max(floor);
        }
    }

    /// These zones with further cuts, for clients to look floors up. `raised` is called with each first key, in ascending order.
    pub(super) fn refined<'a>(&'a self, cuts: impl Iterator<Item = &'a Blob>, mut raised: impl FnMut(&[u8]) -> Floor) -> Self {
        let starts: BTreeSet<&Blob> = self.iter().map(|zone| &zone.start).chain(cuts).collect();
        let zone_at = |start: &Blob| {
            // No key is empty, so the first zone begins at the lowest one.
            let floor = self.floor_of_key(start).max(raised(if start.is_empty() { &[0] } else { start }));
            Zone { start: start.clone(), floor, queue: self.queue_of(start) }
        };
        Self(starts.into_iter().map(zone_at).collect())
    }

    pub(super) fn has_room_for(&self, start: &[u8]) -> bool {
        let used_bytes = || self.iter().map(|zone| zone.start.len()).sum::<usize>();
        self.0.len() < MAX_ZONES && used_bytes().saturating_add(start.len()) <= MAX_START_BYTES
    }

    /// Starts a zone within another, whose floor it inherits.
    pub(super) fn insert(&mut self, start: &[u8], queue: usize) {
        let zone = Zone { start: start.into(), floor: self.floor_of_key(start), queue };
        self.0.insert(self.0.partition_point(|other| other.start < zone.start), zone);
    }

    fn position(&self, key: &[u8]) -> usize {
        self.0.partition_point(|zone| *zone.start <= *key).saturating_sub(1)
    }

    fn holding(&self, key: &[u8]) -> Option<&Zone> {
        self.0.get(self.position(key))
    }

    fn holding_mut(&mut self, key: &[u8]) -> Option<&mut Zone> {
        let position = self.position(key);
        self.0.get_mut(position)
    }
}
