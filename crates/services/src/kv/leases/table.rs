//! The leases, with indexes by deadline and by start.

use super::clock::{MAX_GRACE, SECOND};
use crate::kv::LeaseId;
use crate::kv::access::{AccountId, DEFAULT_ID};
use pbft_invariant::{Checked, deduct, ensure_equal};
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
    /// Whether the deadline is final until the next renewal: it was extended after an outage, or was reached without one.
    pub had_grace: bool,
    /// The owner. A chunk lists the owners after its leases, unless all belong to the default account, as in version 2.
    #[serde(skip)]
    pub account: AccountId,
    /// Whether the owner has lost a right to write since the last renewal, so that the next must check the keys (R28). A chunk lists
    /// such leases after the owners, if it has any.
    #[serde(skip)]
    pub needs_check: bool,
}

/// The lists in a chunk.
#[derive(Serialize, Deserialize)]
struct Lists {
    leases: Vec<(LeaseId, Lease)>,
    owners: Vec<AccountId>,
    to_check: BTreeSet<LeaseId>,
}

impl Lists {
    fn encode(&self) -> Vec<u8> {
        if !self.to_check.is_empty() {
            codec::encode(self)
        } else if self.owners.iter().any(|owner| *owner != DEFAULT_ID) {
            codec::encode(&(&self.leases, &self.owners))
        } else {
            codec::encode(&self.leases)
        }
    }

    fn decode(chunk: &[u8]) -> Result<Self, codec::DecodeError> {
        match codec::decode(chunk).map(|leases| (leases, Vec::new())).or_else(|_| codec::decode(chunk)) {
            Ok((leases, owners)) => Ok(Self { leases, owners, to_check: BTreeSet::new() }),
            Err(_) => codec::decode(chunk),
        }
    }
}

impl Lease {
    /// The time from which the deadline was counted, if the lease is so short that a grace gives it its whole time to live.
    fn start_if_short(self) -> Option<u64> {
        (self.ttl <= MAX_GRACE).then(|| self.deadline.saturating_sub(self.ttl.saturating_mul(SECOND)))
    }
}

/// The part of the leases that is replicated state. A clone shares each bucket until it changes.
#[derive(Clone, Debug, Default)]
pub(in crate::kv) struct LeaseBuckets(BTreeMap<u32, Arc<BTreeMap<LeaseId, Lease>>>);

impl LeaseBuckets {
    /// A bucket's chunk; empty if it holds no lease.
    pub fn chunk(&self, bucket: u32) -> Vec<u8> {
        let Some(leases) = self.0.get(&bucket).filter(|leases| !leases.is_empty()) else { return Vec::new() };
        let to_check = leases.iter().filter(|(_, lease)| lease.needs_check).map(|(id, _)| *id).collect();
        let (leases, owners) = leases.iter().map(|(id, lease)| ((*id, *lease), lease.account)).unzip();
        Lists { leases, owners, to_check }.encode()
    }
}

#[derive(Debug, Default)]
pub(in crate::kv) struct Leases {
    buckets: LeaseBuckets,
    /// The leases of each account that has had any.
    by_deadline: BTreeMap<AccountId, BTreeSet<(u64, LeaseId)>>,
    count: usize,
    /// The short leases, by the time from which their deadlines were counted.
    short_by_start: BTreeSet<(u64, LeaseId)>,
    /// The buckets that changed since the last call of `changed_buckets`.
    changed: BTreeSet<u32>,
}

fn bucket_of(id: LeaseId) -> u32 {
    u32::try_from(id.checked_rem(LEASE_CHUNKS.into()).unwrap_or(0)).unwrap_or(0)
}

impl Leases {
    /// Rebuilds the leases from their chunks.
    pub fn restore(chunks: Vec<Vec<u8>>) -> Result<Self, String> {
        let mut leases = Self::default();
        for chunk in chunks.into_iter().filter(|chunk| !chunk.is_empty()) {
            let lists = Lists::decode(&chunk).map_err(|error| format!("a list of leases has a {error}"))?;
            let owners = lists.owners.into_iter().chain(std::iter::repeat(DEFAULT_ID));
            for ((id, lease), account) in lists.leases.into_iter().zip(owners) {
                leases.put(id, Lease { account, needs_check: lists.to_check.contains(&id), ..lease });
            }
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
        self.count
    }

    pub fn count_of(&self, account: AccountId) -> usize {
        self.by_deadline.get(&account).map_or(0, BTreeSet::len)
    }

    pub fn get(&self, id: LeaseId) -> Option<Lease> {
        self.buckets.0.get(&bucket_of(id))?.get(&id).copied()
    }

    /// An account's leases, by deadline.
    pub fn of(&self, account: AccountId) -> impl Iterator<Item = LeaseId> {
        self.by_deadline.get(&account).into_iter().flatten().map(|(_, id)| *id)
    }

    /// The lease with the earliest deadline among the accounts that `includes` accepts.
    pub fn earliest(&self, includes: impl Fn(AccountId) -> bool) -> Option<(LeaseId, Lease)> {
        let included = self.by_deadline.iter().filter(|(account, _)| includes(**account));
        let (_, id) = included.filter_map(|(_, leases)| leases.first()).min()?;
        Some((*id, self.get(*id)?))
    }

    /// The short lease whose deadline was counted from the latest time, if that is after `time`.
    pub fn short_started_after(&self, time: u64) -> Option<(LeaseId, Lease)> {
        let (_, id) = self.short_by_start.last().filter(|(start, _)| *start > time)?;
        Some((*id, self.get(*id)?))
    }

    pub fn put(&mut self, id: LeaseId, lease: Lease) {
        if let Some(replaced) = self.bucket_mut(id).insert(id, lease) {
            self.remove_from_indexes(id, replaced);
        }
        self.count = self.count.saturating_add(1);
        self.by_deadline.entry(lease.account).or_default().insert((lease.deadline, id));
        self.short_by_start.extend(lease.start_if_short().map(|start| (start, id)));
    }

    /// The leases with a deadline after `after`, up to `through`.
    pub fn due_between(&self, after: u64, through: u64) -> impl Iterator<Item = (LeaseId, Lease)> {
        let first = (after.saturating_add(1), 0);
        let due = self.by_deadline.values().flat_map(move |leases| leases.range(first..).take_while(move |(at, _)| *at <= through));
        due.filter_map(|(_, id)| Some((*id, self.get(*id)?)))
    }

    pub fn deny_grace(&mut self, id: LeaseId) {
        self.bucket_mut(id).entry(id).and_modify(|lease| lease.had_grace = true);
    }

    /// Makes the next renewal of each of an account's leases check its keys.
    pub fn require_check(&mut self, account: AccountId) {
        for id in Vec::from_iter(self.of(account)) {
            self.bucket_mut(id).entry(id).and_modify(|lease| lease.needs_check = true);
        }
    }

    pub fn remove(&mut self, id: LeaseId) {
        if let Some(removed) = self.bucket_mut(id).remove(&id) {
            self.remove_from_indexes(id, removed);
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (LeaseId, Lease)> {
        self.buckets.0.values().flat_map(|bucket| bucket.iter()).map(|(id, lease)| (*id, *lease))
    }

    pub fn check_invariants(&self) -> Checked {
        ensure_equal("the number of leases", self.count, self.iter().count())?;
        ensure_equal("the number of deadlines", self.by_deadline.values().map(BTreeSet::len).sum(), self.count)?;
        for (account, indexed) in &self.by_deadline {
            let owned = self.iter().filter(|(_, lease)| lease.account == *account);
            ensure_equal("an account's leases by deadline", indexed, &owned.map(|(id, lease)| (lease.deadline, id)).collect())?;
        }
        let short = self.iter().filter_map(|(id, lease)| Some((lease.start_if_short()?, id)));
        ensure_equal("the short leases by start", &self.short_by_start, &short.collect())
    }

    fn remove_from_indexes(&mut self, id: LeaseId, lease: Lease) {
        deduct(&mut self.count, 1);
        self.by_deadline.entry(lease.account).or_default().remove(&(lease.deadline, id));
        if let Some(start) = lease.start_if_short() {
            self.short_by_start.remove(&(start, id));
        }
    }

    fn bucket_mut(&mut self, id: LeaseId) -> &mut BTreeMap<LeaseId, Lease> {
        self.changed.insert(bucket_of(id));
        Arc::make_mut(self.buckets.0.entry(bucket_of(id)).or_default())
    }
}
