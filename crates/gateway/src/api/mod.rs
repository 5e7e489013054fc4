//! etcd's calls, other than watches, in terms of the store's commands.

mod duplicates;
mod kv;
mod lease;
mod maintenance;
mod requests;
mod responses;

pub use requests::key_range;
pub use responses::{key_value, signed};

use crate::errors::{to_status, unexpected_result};
use crate::limits::{MAX_CALLS, MAX_CONCURRENT_LARGE_RANGES, MAX_CONCURRENT_RANGES};
use crate::lock;
use crate::proto::ResponseHeader;
use pbft_client::Client;
use pbft_kv::{Error, Store};
use pbft_services::kv::{Command, Response, ResponseBody, StoreError};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::Semaphore;
use tonic::Status;

/// The Raft term in every response. Clients take a falling term for a stale member, so all gateways report the same one.
const RAFT_TERM: u64 = 1;

/// The state that all calls share.
pub struct Api {
    store: Store,
    cluster_id: u64,
    member_id: u64,
    /// The highest revision that any response has reported.
    latest_revision: AtomicU64,
    /// The store's status after it last refused a command for lack of space.
    last_refusal: Mutex<Option<StoreStatus>>,
    /// A permit for each unary call in progress.
    pub calls: Semaphore,
    renewals: Arc<Semaphore>,
    ranges: Semaphore,
    large_ranges: Semaphore,
}

/// The store's revisions and size, from one ordered read.
#[derive(Clone, Copy, Debug, Default)]
pub struct StoreStatus {
    pub revision: u64,
    /// The oldest readable revision, or 0.
    pub compacted: u64,
    bytes: u64,
    history_bytes: u64,
    quota: u64,
}

impl Api {
    pub fn new(client: Client) -> Self {
        Self {
            cluster_id: short_id(client.chain().head().genesis().cluster_id().as_bytes()),
            member_id: short_id(client.id().0.as_bytes()),
            store: Store::new(client),
            latest_revision: AtomicU64::new(0),
            last_refusal: Mutex::new(None),
            calls: Semaphore::new(MAX_CALLS),
            renewals: Arc::new(Semaphore::new(MAX_CALLS)),
            ranges: Semaphore::new(MAX_CONCURRENT_RANGES),
            large_ranges: Semaphore::new(MAX_CONCURRENT_LARGE_RANGES),
        }
    }

    pub const fn store(&self) -> &Store {
        &self.store
    }

    /// The header of a response at `revision`.
    pub fn header(&self, revision: u64) -> Option<ResponseHeader> {
        self.latest_revision.fetch_max(revision, Ordering::Relaxed);
        let (cluster_id, member_id) = (self.cluster_id, self.member_id);
        Some(ResponseHeader { cluster_id, member_id, revision: signed(revision), raft_term: RAFT_TERM })
    }

    /// The highest revision that any response has reported.
    pub fn latest_revision(&self) -> u64 {
        self.latest_revision.load(Ordering::Relaxed)
    }

    /// Whether a quorum of replicas is connected.
    pub fn has_quorum(&self) -> bool {
        let client = self.store.client();
        client.connected().len() >= client.chain().head().amended().quorum()
    }

    pub async fn store_status(&self) -> Result<StoreStatus, Status> {
        match self.store.execute(&Command::Status).await.map_err(to_status)? {
            Response { revision, body: ResponseBody::Status { compacted, usage, .. } } => {
                Ok(StoreStatus { revision, compacted, bytes: usage.bytes, history_bytes: usage.history_bytes, quota: usage.quota })
            }
            _ => Err(unexpected_result()),
        }
    }

    async fn execute(&self, command: Command) -> Result<Response, Status> {
        self.report(self.store.execute(&command).await).await
    }

    /// Converts a command's error. A refusal for lack of space also raises the alarm.
    async fn report<T>(&self, result: Result<T, Error>) -> Result<T, Status> {
        if matches!(result, Err(Error::Store(StoreError::NoSpace { .. })))
            && let Ok(status) = self.store_status().await
        {
            *lock(&self.last_refusal) = Some(status);
        }
        result.map_err(to_status)
    }
}

/// An etcd id, made from the start of a digest or key. It is never 0.
fn short_id(bytes: &[u8]) -> u64 {
    bytes.first_chunk().map_or(0, |start| u64::from_be_bytes(*start)).max(1)
}
