//! Decides which cached results to evict: the oldest of the account that holds the most bytes (R8, R28).
//!
//! Without a policy, all clients share one account.

use pbft_invariant::deduct;
use pbft_message::{ClientId, SequenceNumber, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A request's batch, and its index in that.
type Position = (SequenceNumber, u32);

/// An index of the requests whose results are cached. It is derived from the client table and the policy.
#[derive(Clone, Debug, Default)]
pub(super) struct ResultCache {
    accounts: Arc<BTreeMap<ClientId, u8>>,
    shares: BTreeMap<u8, Share>,
    bytes: usize,
}

#[derive(Clone, Debug, Default)]
struct Share {
    cached: BTreeMap<Position, Cached>,
    bytes: usize,
}

#[derive(Clone, Debug)]
pub(super) struct Cached {
    pub client: ClientId,
    pub timestamp: Timestamp,
    pub bytes: usize,
}

impl ResultCache {
    /// Assigns the clients to accounts anew.
    pub fn regroup(&mut self, accounts: Arc<BTreeMap<ClientId, u8>>) {
        let old = std::mem::replace(self, Self { accounts, ..Self::default() });
        old.shares.into_values().flat_map(|share| share.cached).for_each(|(position, cached)| self.insert(position, cached));
    }

    pub fn insert(&mut self, position: Position, cached: Cached) {
        self.bytes = self.bytes.saturating_add(cached.bytes);
        let share = self.share_of(cached.client);
        share.bytes = share.bytes.saturating_add(cached.bytes);
        share.cached.insert(position, cached);
    }

    pub fn remove(&mut self, client: ClientId, position: Position) -> Option<Cached> {
        let share = self.share_of(client);
        let cached = share.cached.remove(&position)?;
        deduct(&mut share.bytes, cached.bytes);
        deduct(&mut self.bytes, cached.bytes);
        Some(cached)
    }

    /// Removes the next request to evict, if the cache exceeds `max_bytes`.
    pub fn pop_excess(&mut self, max_bytes: usize) -> Option<Cached> {
        if self.bytes <= max_bytes {
            return None;
        }
        let (position, oldest) = self.shares.values().max_by_key(|share| share.bytes)?.cached.first_key_value()?;
        self.remove(oldest.client, *position)
    }

    fn share_of(&mut self, client: ClientId) -> &mut Share {
        self.shares.entry(self.accounts.get(&client).copied().unwrap_or(0)).or_default()
    }
}
