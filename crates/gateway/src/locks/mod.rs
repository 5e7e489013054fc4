//! etcd's Lock and Election services.
//!
//! All their state is in the keys of a [`Queue`], so a contender may use any gateway, and competes fairly with clients that follow
//! the recipe themselves.

mod place;

use crate::api::{Api, key_value, outlast_outage, signed};
use crate::errors::to_status;
use crate::proto::{
    CampaignResponse, ContendRequest, EmptyResponse, LeaderKey, LeaderRequest, LeaderResponse, LeadershipRequest, LockResponse,
    UnlockRequest,
};
use crate::transport::{Inbound, Outbound};
use crate::watch::{Hub, KeyWatch};
use pbft_kv::Queue;
use pbft_message::Blob;
use pbft_services::kv::{Action, Command, Entry, Operand, Put};
use place::{Place, delete, run_if};
use std::slice;
use std::sync::Arc;
use tonic::Status;

/// The seconds of the lease that a contender without one gets, as in etcd.
const DEFAULT_TTL: u64 = 60;

/// The calls of one user.
pub struct Locks {
    api: Arc<Api>,
    hub: Arc<Hub>,
}

impl Locks {
    pub const fn new(api: Arc<Api>, hub: Arc<Hub>) -> Self {
        Self { api, hub }
    }

    pub async fn lock(&self, request: ContendRequest) -> Result<LockResponse, Status> {
        let CampaignResponse { header, leader } = self.campaign(request).await?;
        Ok(LockResponse { header, key: leader.unwrap_or_default().key })
    }

    pub async fn unlock(&self, request: UnlockRequest) -> Result<EmptyResponse, Status> {
        Ok(EmptyResponse { header: self.api.header(self.api.execute(Command::Action(delete(&request.key))).await?.revision) })
    }

    /// Waits until the contender is first. If the call fails or is cancelled, the contender leaves the queue.
    pub async fn campaign(&self, request: ContendRequest) -> Result<CampaignResponse, Status> {
        let (ContendRequest { name, lease, value }, store) = (request, self.api.store());
        let lease = if lease == 0 { store.grant(0, DEFAULT_TTL).await.map_err(to_status)?.0.id } else { lease.cast_unsigned() };
        let mut place = Place::take(&self.api, Queue::new(&name), lease, value).await?;
        let revision = place.wait_until_first(&self.hub).await?;
        let (key, created) = place.keep();
        let leader = LeaderKey { name, key: key.0, rev: signed(created), lease: lease.cast_signed() };
        Ok(CampaignResponse { header: self.api.header(revision), leader: Some(leader) })
    }

    pub async fn proclaim(&self, request: LeadershipRequest) -> Result<EmptyResponse, Status> {
        let LeaderKey { key, rev, lease, .. } = leader_key(request.leader)?;
        let put = Put { lease: Some(lease.cast_unsigned()), ..Put::new(&key, &request.value) };
        match run_if(&self.api, &key, Operand::CreateRevision(rev), Action::Put(put)).await? {
            (revision, Some(_)) => Ok(EmptyResponse { header: self.api.header(revision) }),
            (_, None) => Err(Status::unknown("election: not leader")),
        }
    }

    pub async fn resign(&self, request: LeadershipRequest) -> Result<EmptyResponse, Status> {
        let LeaderKey { key, rev, .. } = leader_key(request.leader)?;
        let (revision, _) = run_if(&self.api, &key, Operand::CreateRevision(rev), delete(&key)).await?;
        Ok(EmptyResponse { header: self.api.header(revision) })
    }

    pub async fn leader(&self, request: LeaderRequest) -> Result<LeaderResponse, Status> {
        let (revision, leader) = self.first(&Queue::new(&request.name)).await?;
        Ok(self.report(revision, leader.ok_or_else(|| Status::unknown("election: no leader"))?))
    }

    /// Streams the leader's entry, and each later leader or value.
    pub async fn observe(self, mut inbound: Inbound, outbound: Outbound) -> Result<(), Status> {
        let queue = Queue::new(&inbound.only_small::<LeaderRequest>().await?.name);
        inbound.discard_during(self.follow_leaders(&queue, &outbound)).await
    }

    async fn follow_leaders(&self, queue: &Queue, outbound: &Outbound) -> Result<(), Status> {
        let mut reported = 0;
        loop {
            let (revision, leader) = outlast_outage(|| self.first(queue)).await?;
            let mut key: Option<Blob> = leader.as_ref().map(|leader| leader.key.clone());
            if let Some(leader) = leader.filter(|leader| leader.mod_revision != reported) {
                reported = leader.mod_revision;
                outbound.send(&self.report(revision, leader)).await?;
            }
            let mut watch = KeyWatch::after(revision, queue.keys(), &self.api, &self.hub).await?;
            'term: while let Some(events) = watch.next().await? {
                // In an empty queue, the first contender leads.
                for event in events.into_iter().filter(|event| *key.get_or_insert_with(|| event.key.clone()) == event.key) {
                    let Some(mut entry) = event.entry else { break 'term };
                    self.api.store().open_entries(&queue.keys(), slice::from_mut(&mut entry)).await.map_err(to_status)?;
                    reported = entry.mod_revision;
                    outbound.send(&self.report(event.revision, entry)).await?;
                }
            }
        }
    }

    async fn first(&self, queue: &Queue) -> Result<(u64, Option<Entry>), Status> {
        let mut read = self.api.store().range(queue.first()).await.map_err(to_status)?;
        Ok((read.revision, read.entries.pop()))
    }

    fn report(&self, revision: u64, leader: Entry) -> LeaderResponse {
        LeaderResponse { header: self.api.header(revision), kv: Some(key_value(leader)) }
    }
}

fn leader_key(given: Option<LeaderKey>) -> Result<LeaderKey, Status> {
    given.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))
}
