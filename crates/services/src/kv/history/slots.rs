//! The *slots*: the places of the history's chunks in the state.
//!
//! Before store version 4 they form a ring, in which each segment follows the last. Since then they form a pool that can grow.

use pbft_chunkmap::Chunk;
use std::collections::{BTreeMap, BTreeSet};

/// The number of slots in the ring, with which the pool starts.
pub(in crate::kv) const RING_SLOTS: u32 = 768;

#[derive(Debug)]
pub(super) struct Slots {
    count: u32,
    order: Order,
    /// The chunks that hold one value each.
    pub values: BTreeMap<u32, Chunk>,
    /// The slots that changed, and whether the pool grew, since the store last reported its changed chunks.
    pub changed: BTreeSet<u32>,
    pub has_grown: bool,
}

#[derive(Debug)]
enum Order {
    /// The numbers of the first segment and of the next. Segment n is in slot n modulo the ring's size.
    Ring { first: u64, next: u64 },
    /// The lowest free slot is used next.
    Pool { free: BTreeSet<u32> },
}

pub(super) const fn ring_slot(number: u64) -> u32 {
    number.rem_euclid(RING_SLOTS as u64) as u32
}

impl Slots {
    pub const fn ring(first: u64) -> Self {
        let order = Order::Ring { first, next: first };
        Self { count: RING_SLOTS, order, values: BTreeMap::new(), changed: BTreeSet::new(), has_grown: false }
    }

    pub fn make_pool(&mut self, count: u32, segments: &BTreeSet<u32>) {
        let free = (0..count).filter(|slot| !segments.contains(slot) && !self.values.contains_key(slot)).collect();
        self.count = count;
        self.order = Order::Pool { free };
    }

    pub const fn count(&self) -> u32 {
        self.count
    }

    pub fn used(&self) -> u64 {
        match &self.order {
            Order::Ring { first, next } => next.saturating_sub(*first),
            Order::Pool { free } => u64::from(self.count).saturating_sub(free.len() as u64),
        }
    }

    /// The number of the ring's first segment, or `None` for a pool.
    pub const fn first_in_ring(&self) -> Option<u64> {
        if let Order::Ring { first, .. } = self.order { Some(first) } else { None }
    }

    pub fn take(&mut self) -> u32 {
        let slot = match &mut self.order {
            Order::Ring { next, .. } => ring_slot(std::mem::replace(next, next.saturating_add(1))),
            Order::Pool { free } => {
                if free.is_empty() {
                    let doubled = self.count.saturating_mul(2);
                    free.extend(self.count..doubled);
                    self.count = doubled;
                    self.has_grown = true;
                }
                free.pop_first().unwrap_or(0)
            }
        };
        self.changed.insert(slot);
        slot
    }

    pub fn release(&mut self, slot: u32) {
        self.values.remove(&slot);
        self.changed.insert(slot);
        match &mut self.order {
            Order::Ring { first, .. } => *first = first.saturating_add(1),
            Order::Pool { free } => _ = free.insert(slot),
        }
    }
}
