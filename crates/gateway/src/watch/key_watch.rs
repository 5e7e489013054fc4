//! A watch for the gateway's own calls, on the feed that it shares with all watchers.

use super::hub::{Hub, Subscription};
use super::registry::{Interest, Obstacle};
use crate::api::{Api, outlast_outage};
use crate::errors::EtcdError;
use pbft_services::kv::{Event, Interval, KeyRange, RightsVersion};
use std::sync::Arc;
use tonic::Status;

/// The id of the subscription's only watcher.
const ID: i64 = 0;

/// The events of a range of keys.
pub struct KeyWatch {
    subscription: Subscription,
    /// The revision through which all events have been returned.
    number: u64,
}

impl KeyWatch {
    /// Continues a read of `keys` at `revision`, if the caller may read them.
    pub async fn after(revision: u64, keys: KeyRange, api: &Api, hub: &Arc<Hub>) -> Result<Self, Status> {
        let rights = outlast_outage(|| api.rights()).await?;
        rights.check_read(&keys).map_err(EtcdError::from)?;
        Ok(Self::checked(hub, api.store().watched((&keys).into()), revision, revision, rights.version))
    }

    /// Watches the revisions after `number` for a caller whose `rights` have been checked. The store has reached the revision `current`.
    pub fn checked(hub: &Arc<Hub>, keys: Interval, number: u64, current: u64, rights: RightsVersion) -> Self {
        let mut subscription = hub.subscribe();
        subscription.set_rights(rights);
        subscription.add(ID, Interest { keys, wants_previous: false, start: number.saturating_add(1) }, current);
        Self { subscription, number }
    }

    /// Waits for the next events. After a compaction or a change of rights it returns `None`, and the keys must be read again.
    pub async fn next(&mut self) -> Result<Option<Vec<Event>>, Status> {
        match self.next_events().await {
            Err(Obstacle::Failed(status)) => Err(status),
            events => Ok(events.ok()),
        }
    }

    /// Waits for the events of the next whole revisions. Cancelling the call loses nothing.
    pub async fn next_events(&mut self) -> Result<Vec<Event>, Obstacle> {
        while !self.subscription.has_outdated_rights() {
            let backlog = self.subscription.backlog(None);
            let Some((_, missing)) = backlog.missing.last() else {
                self.subscription.changed().await;
                continue;
            };
            let batch = match self.subscription.read(ID, missing) {
                Err(Obstacle::Fetching) => continue,
                read => read?,
            };
            self.subscription.advance(ID, batch.end);
            self.number = self.number.max(batch.end.saturating_sub(1));
            let events: Vec<Event> = batch.events().cloned().collect();
            if !events.is_empty() {
                return Ok(events);
            }
        }
        Err(Obstacle::RightsChanged)
    }

    /// The revision through which all events have been returned. It also rises with the revisions that have none of its events.
    pub fn seen_through(&mut self) -> u64 {
        let backlog = self.subscription.backlog(None);
        if backlog.missing.is_empty() && !backlog.is_fetching && !self.subscription.has_outdated_rights() {
            self.number = self.number.max(backlog.progress.revision);
        }
        self.number
    }
}
