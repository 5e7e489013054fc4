//! The leases, with indexes by deadline and of their keys.

use crate::kv::LeaseId;
use pbft_message::codec;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The number of chunks that hold leases.
pub(in crate::kv) const LEASE_CHUNKS: u32 = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::kv) struct Lease {
    /// The granted time to live, in seconds.
    pub ttl: u64,
    /// The time from which it may expire, in microseconds since 1970.
    pub deadline: u64,
    /// Whether the deadline was extended after an outage. That happens at most once per renewal.
    pub had_grace: bool,
}

/// The part of the leases that is replicated state. A clone shares each bucket until it changes.
#[derive(Clone, Debug, Default)]
pub(in crate::kv) struct LeaseBuckets(BTreeMap<u32, Arc<BTreeMap<LeaseId, Lease>>>);

impl LeaseBuckets {
    /// A bucket's chunk; empty if it holds no lease.
    pub fn chunk(&self, bucket: u32) -> Vec<u8> {
        let leases = self.0.get(&bucket).filter(|leases| !leases.is_empty());
        leases.map(|leases| codec::encode(&leases.iter().collect::<Vec<_>>())).unwrap_or_default()
    }
}

#[derive(Debug, Default)]
pub(in crate::kv) struct Leases {
    buckets: LeaseBuckets,
    by_deadline: BTreeSet<(u64, LeaseId)>,
    /// The keys of each lease that has any.
    keys: BTreeMap<LeaseId, BTreeSet<Arc<[u8]>>>,
    /// The buckets that changed since the last call of `changed_buckets`.
    changed: BTreeSet<u32>,
}

fn bucket_of(id: LeaseId) -> u32 {
    u32::try_from(id.checked_rem(LEASE_CHUNKS.into()).unwrap_or(0)).unwrap_or(0)
}

impl Leases {
    /// Rebuilds the leases from their chunks. The caller attaches the keys.
    pub fn restore(chunks: Vec<Vec<u8>>) -> Result<Self, String> {
        let mut leases = Self::default();
        for chunk in chunks.into_iter().filter(|chunk| !chunk.is_empty()) {
            let decoded: Vec<(LeaseId, Lease)> =
                codec::decode(&chunk).map_err(|error| format!("a list of leases has a {error}"))?;
            decoded.into_iter().for_each(|(id, lease)| leases.put(id, lease));
        }
        leases.changed.clear();
        Ok(leases)
    }

    pub const fn buckets(&self) -> &LeaseBuckets {
        &self.buckets
    }

    pub fn changed_buckets(&mut self) -> BTreeSet<u32> {
        std::mem::take(&mut self.changed)
    }

    pub fn len(&self) -> usize {
        self.by_deadline.len()
    }

    pub fn get(&self, id: LeaseId) -> Option<Lease> {
        self.buckets.0.get(&bucket_of(id))?.get(&id).copied()
    }

    /// All ids, in ascending order.
    pub fn ids(&self) -> Vec<LeaseId> {
        let mut ids: Vec<LeaseId> = self.by_deadline.iter().map(|(_, id)| *id).collect();
        ids.sort_unstable();
        ids
    }

    /// The lease with the earliest deadline.
    pub fn earliest(&self) -> Option<(LeaseId, Lease)> {
        let (_, id) = self.by_deadline.first()?;
        Some((*id, self.get(*id)?))
    }

    pub fn put(&mut self, id: LeaseId, lease: Lease) {
        if let Some(replaced) = self.bucket_mut(id).insert(id, lease) {
            self.by_deadline.remove(&(replaced.deadline, id));
        }
        self.by_deadline.insert((lease.deadline, id));
    }

    pub fn remove(&mut self, id: LeaseId) {
        if let Some(removed) = self.bucket_mut(id).remove(&id) {
            self.by_deadline.remove(&(removed.deadline, id));
        }
    }

    fn bucket_mut(&mut self, id: LeaseId) -> &mut BTreeMap<LeaseId, Lease> {
        self.changed.insert(bucket_of(id));
        Arc::make_mut(self.buckets.0.entry(bucket_of(id)).or_default())
    }

    /// A lease's keys, in ascending order.
    pub fn keys(&self, id: LeaseId) -> impl Iterator<Item = &Arc<[u8]>> {
        self.keys.get(&id).into_iter().flatten()
    }

    pub fn key_count(&self, id: LeaseId) -> usize {
        self.keys.get(&id).map_or(0, BTreeSet::len)
    }

    /// Moves a key from one lease to another; 0 stands for none.
    pub fn move_key(&mut self, key: &[u8], from: LeaseId, to: LeaseId) {
        if from == to {
            return;
        }
        if self.keys.get_mut(&from).is_some_and(|keys| keys.remove(key) && keys.is_empty()) {
            self.keys.remove(&from);
        }
        if to != 0 {
            self.keys.entry(to).or_default().insert(key.into());
        }
    }
}
