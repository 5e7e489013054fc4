//! etcd's LeaseKeepAlive. A client renews all its leases on one stream, so renewals overlap; the answers keep their order.
//!
//! The requests that have arrived together form a group. Go's client repeats a request until it is answered, so a group renews each
//! lease once. No request joins a renewal that has already left, which would end too early for it (R25).

use super::Api;
use super::responses::signed;
use crate::errors::EtcdError;
use crate::limits::{MAX_GROUP_RENEWALS, MAX_RENEWAL_GROUPS, MIN_GROUP_RENEWALS};
use crate::proto::{LeaseReference, LeaseResponse};
use crate::transport::{Inbound, Outbound};
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinHandle;
use tonic::Status;

struct Group {
    requested: Vec<i64>,
    renewed: JoinHandle<BTreeMap<i64, Result<Renewed, Status>>>,
    _memory: Option<OwnedSemaphorePermit>,
}

#[derive(Clone)]
struct Renewed {
    /// It is 0 if the lease has ended.
    ttl: u64,
    revision: u64,
}

impl Api {
    pub async fn keep_alive(self: Arc<Self>, inbound: Inbound, outbound: Outbound) -> Result<(), Status> {
        let (sender, groups) = mpsc::channel(MAX_RENEWAL_GROUPS);
        tokio::try_join!(self.start_groups(inbound, sender), self.answer_groups(groups, &outbound)).map(drop)
    }

    async fn start_groups(self: &Arc<Self>, mut inbound: Inbound, groups: mpsc::Sender<Group>) -> Result<(), Status> {
        while let Some(LeaseReference { id }) = inbound.next().await? {
            let slot = inbound.buffer_during(async { Ok(groups.reserve().await.map_err(|_| EtcdError::Stopped)?) }).await?;
            let mut requested = vec![id];
            let memory = add_waiting_requests(&mut requested, &self.common.grouped_renewals, || inbound.next_buffered())?;
            let leases: BTreeSet<i64> = requested.iter().copied().collect();
            let turns = self.common.renewals.clone().acquire_many_owned(leases.len() as u32);
            let turns = inbound.buffer_during(async { Ok(turns.await.map_err(|_| EtcdError::Stopped)?) }).await?;
            slot.send(Group { requested, renewed: tokio::spawn(self.clone().renew_all(leases, turns)), _memory: memory });
        }
        Ok(())
    }

    async fn renew_all(
        self: Arc<Self>,
        leases: BTreeSet<i64>,
        _turns: OwnedSemaphorePermit,
    ) -> BTreeMap<i64, Result<Renewed, Status>> {
        let results = join_all(leases.iter().map(|id| self.renew(*id))).await;
        leases.into_iter().zip(results).collect()
    }

    async fn renew(&self, id: i64) -> Result<Renewed, Status> {
        let (lease, revision) = self.optional(self.store.renew(id.cast_unsigned()).await).await?;
        Ok(Renewed { ttl: lease.map_or(0, |lease| lease.granted_ttl), revision })
    }

    async fn answer_groups(&self, mut groups: mpsc::Receiver<Group>, outbound: &Outbound) -> Result<(), Status> {
        while let Some(group) = groups.recv().await {
            let renewed = group.renewed.await.map_err(|_| EtcdError::Stopped)?;
            for id in group.requested {
                let Renewed { ttl, revision } = renewed.get(&id).cloned().ok_or(EtcdError::Stopped)??;
                outbound.send(&LeaseResponse { header: self.header(revision), id, ttl: signed(ttl) }).await?;
            }
        }
        Ok(())
    }
}

/// Returns the permit for the added requests. It adds only a few while clients that read no answers hold all permits.
fn add_waiting_requests(
    requested: &mut Vec<i64>,
    budget: &Arc<Semaphore>,
    mut next: impl FnMut() -> Result<Option<LeaseReference>, Status>,
) -> Result<Option<OwnedSemaphorePermit>, Status> {
    let memory = budget.clone().try_acquire_many_owned(MAX_GROUP_RENEWALS as u32).ok();
    let limit = if memory.is_some() { MAX_GROUP_RENEWALS } else { MIN_GROUP_RENEWALS };
    while requested.len() < limit
        && let Some(LeaseReference { id }) = next()?
    {
        requested.push(id);
    }
    Ok(memory.and_then(|mut memory| memory.split(requested.len().saturating_sub(MIN_GROUP_RENEWALS))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewals_still_form_groups_while_unread_answers_hold_the_budget() {
        let budget = Arc::new(Semaphore::new(MAX_GROUP_RENEWALS));
        let group = || {
            let mut requested = Vec::new();
            let permit = add_waiting_requests(&mut requested, &budget, || Ok(Some(LeaseReference { id: 7 }))).unwrap();
            (requested.len(), permit)
        };
        let (size, unread) = group();
        assert_eq!((size, group().0), (1024, 16));
        drop(unread);
        assert_eq!(group().0, 1024);
    }
}
