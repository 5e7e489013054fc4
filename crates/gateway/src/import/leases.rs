//! Recreates the source's leases, and keeps them alive until their holders can take over.

use super::outcome::ImportError;
use super::source::Source;
use crate::limits::MAX_CONCURRENT_LEASE_COMMANDS;
use futures_util::{StreamExt, TryStreamExt, stream};
use pbft_kv::{Error, Lease, Store};
use pbft_services::kv::StoreError;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct Leases {
    /// The granted time to live of each lease that the source was asked about, or `None` if it had ended.
    ttls: BTreeMap<i64, Option<u64>>,
    alive: BTreeMap<i64, Lease>,
    /// The number of leases that did not exist before.
    pub created: u64,
}

impl Leases {
    /// Asks the source about those of the leases that are new.
    pub async fn look_up(&mut self, ids: &BTreeSet<i64>, source: &Source) -> Result<(), ImportError> {
        let new: Vec<i64> = ids.iter().copied().filter(|id| *id != 0 && !self.ttls.contains_key(id)).collect();
        let look_up = |id: i64| async move { source.granted_ttl(id).await.map(|ttl| (id, ttl)) };
        let found: Vec<_> = stream::iter(new).map(look_up).buffered(MAX_CONCURRENT_LEASE_COMMANDS).try_collect().await?;
        self.ttls.extend(found);
        Ok(())
    }

    /// Creates those of the leases that are new, under their ids and with their granted time to live.
    pub async fn create(&mut self, ids: &BTreeSet<i64>, source: &Source, store: &Store) -> Result<(), ImportError> {
        self.look_up(ids, source).await?;
        let missing = ids.iter().filter(|id| !self.alive.contains_key(id));
        let new: Vec<(i64, u64)> = missing.filter_map(|id| Some((*id, (*self.ttls.get(id)?)?))).collect();
        let create = |(id, ttl): (i64, u64)| async move {
            let is_created = match store.grant(id.cast_unsigned(), ttl).await {
                // An earlier import has created it.
                Err(Error::Store(StoreError::LeaseExists)) => false,
                granted => granted.map(|_| true)?,
            };
            Ok::<_, Error>((id, Lease::resume(store, id.cast_unsigned()).await?, is_created))
        };
        let mut results = stream::iter(new).map(create).buffered(MAX_CONCURRENT_LEASE_COMMANDS);
        while let Some((id, lease, is_created)) = results.try_next().await? {
            self.alive.insert(id, lease);
            self.created = self.created.saturating_add(is_created.into());
        }
        Ok(())
    }

    pub fn has_ended(&self, id: i64) -> bool {
        self.ttls.get(&id) == Some(&None)
    }

    /// Gives every lease its whole time to live. It fails if one has expired with its keys, as after a long outage.
    pub async fn renew(&self, store: &Store) -> Result<(), Error> {
        let ids: Vec<u64> = self.alive.values().map(Lease::id).collect();
        let renewals = stream::iter(ids).map(|id| store.renew(id)).buffered(MAX_CONCURRENT_LEASE_COMMANDS);
        renewals.try_for_each(|_| std::future::ready(Ok(()))).await
    }
}
