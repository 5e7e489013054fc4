//! A watch for the gateway's own calls, on the feed that it shares with all watchers.

use super::hub::{Hub, Subscription};
use super::registry::{Interest, Obstacle};
use crate::api::{Api, outlast_outage};
use crate::errors::EtcdError;
use pbft_services::kv::{Event, KeyRange};
use std::sync::Arc;
use tonic::Status;

/// The id of the subscription's only watcher.
const ID: i64 = 0;

/// The events of a range of keys.
pub struct KeyWatch {
    subscription: Subscription,
}

impl KeyWatch {
    /// Continues a read of `keys` at `revision`, if the caller may read them.
    pub async fn after(revision: u64, keys: KeyRange, api: &Api, hub: &Arc<Hub>) -> Result<Self, Status> {
        let rights = outlast_outage(|| api.rights()).await?;
        rights.check_read(&keys).map_err(EtcdError::from)?;
        let mut subscription = hub.subscribe();
        subscription.set_rights(rights.version);
        subscription.add(ID, Interest { keys: (&keys).into(), wants_previous: false, start: revision.saturating_add(1) }, revision);
        Ok(Self { subscription })
    }

    /// Waits for the next events. After a compaction or a change of rights it returns `None`, and the keys must be read again.
    pub async fn next(&mut self) -> Result<Option<Vec<Event>>, Status> {
        while !self.subscription.has_outdated_rights() {
            let Some((_, missing)) = self.subscription.backlog(None).missing.pop() else {
                self.subscription.changed().await;
                continue;
            };
            let batch = match self.subscription.read(ID, &missing) {
                Ok(batch) => batch,
                Err(Obstacle::Fetching) => continue,
                Err(Obstacle::Compacted { .. } | Obstacle::RightsChanged) => break,
                Err(Obstacle::Failed(status)) => return Err(status),
            };
            self.subscription.advance(ID, batch.end);
            let events: Vec<Event> = batch.events().cloned().collect();
            if !events.is_empty() {
                return Ok(Some(events));
            }
        }
        Ok(None)
    }
}
