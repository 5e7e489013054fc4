//! etcd's calls, other than watches, in terms of the store's commands.

mod auth;
mod caller;
mod duplicates;
mod hash;
mod keep_alive;
mod kv;
mod lease;
mod maintenance;
mod permissions;
mod range;
mod requests;
mod responses;
mod watch_start;

pub use permissions::permission;
pub use requests::key_range;
pub use responses::{key_value, signed};

use crate::budgets::Budgets;
use crate::errors::{EtcdError, gateway_error, to_status, unexpected_result};
use crate::login::Logins;
use crate::mutex::lock;
use crate::proto::ResponseHeader;
use pbft_client::{Client, ClientError};
use pbft_kv::{Error, Retries, Store};
use pbft_message::RequestRefusal;
use pbft_services::kv::{Command, Denial, KeySet, Response, ResponseBody, Rights, Setback, StoreError, Zones, is_store};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OnceCell, Semaphore, SemaphorePermit};
use tokio::time::Instant;
use tonic::{Code, Status};

/// The Raft term in every response. Clients take a falling term for a stale member, so all gateways report the same one.
const RAFT_TERM: u64 = 1;

/// The calls of one user, or of callers without a login.
pub struct Api {
    store: Store,
    common: Arc<Common>,
    last_watch_start: Mutex<Option<Arc<WatchStart>>>,
}

/// The state that all calls share.
struct Common {
    is_store: bool,
    logins: Logins,
    cluster_id: u64,
    member_id: u64,
    /// The highest revision that any response has reported.
    latest_revision: AtomicU64,
    /// The number of compactions and changes of users that have passed this gateway.
    administrative_changes: AtomicU64,
    /// The store's status after it last refused a command for lack of space.
    last_refusal: Mutex<Option<StoreStatus>>,
    /// A permit for each unary call in progress.
    calls: Semaphore,
    renewals: Arc<Semaphore>,
    grouped_renewals: Arc<Semaphore>,
    buffering_streams: Semaphore,
    sorts: Semaphore,
    sort_bytes: usize,
    waiting_pages: Semaphore,
    large_ranges: Arc<Semaphore>,
    spool_memory: Arc<Semaphore>,
    scans: Semaphore,
}

/// The store's revisions and size, from one read.
#[derive(Clone, Copy, Debug, Default)]
pub struct StoreStatus {
    pub revision: u64,
    /// The oldest readable revision, or 0.
    pub compacted: u64,
    pub keys: u64,
    pub bytes: u64,
    history_bytes: u64,
    pub quota: u64,
}

/// The answers that a new watcher needs.
pub struct WatchStart {
    pub status: StoreStatus,
    pub rights: Rights,
    /// They are read when the first watcher needs them.
    pub zones: OnceCell<Option<Zones>>,
    read_at: Instant,
    lifetime: Duration,
    administrative_changes: u64,
}

impl Api {
    pub fn new(client: Client, secret_file: Option<PathBuf>, budgets: &Budgets) -> Self {
        let cluster = *client.chain().cluster_id().as_bytes();
        let common = Common {
            is_store: is_store(client.chain().head().genesis()),
            logins: Logins::new(secret_file, cluster),
            cluster_id: short_id(&cluster),
            member_id: short_id(client.id().0.as_bytes()),
            latest_revision: AtomicU64::new(0),
            administrative_changes: AtomicU64::new(0),
            grouped_renewals: Arc::new(Semaphore::new(budgets.grouped_renewals)),
            buffering_streams: Semaphore::new(budgets.buffering_streams),
            last_refusal: Mutex::new(None),
            calls: Semaphore::new(budgets.calls),
            renewals: Arc::new(Semaphore::new(budgets.renewals)),
            sorts: Semaphore::new(budgets.sorts),
            sort_bytes: budgets.sort_bytes,
            large_ranges: Arc::new(Semaphore::new(budgets.large_ranges)),
            spool_memory: Arc::new(Semaphore::new(budgets.spool_bytes)),
            waiting_pages: Semaphore::new(budgets.waiting_pages),
            scans: Semaphore::new(budgets.scans),
        };
        // A call is dropped when its client's deadline has passed.
        Self { store: Store::new(client).patient(), common: Arc::new(common), last_watch_start: Mutex::default() }
    }

    /// The permit for a unary call.
    pub fn admit(&self) -> Result<SemaphorePermit<'_>, EtcdError> {
        self.common.calls.try_acquire().map_err(|_| EtcdError::TooManyRequests)
    }

    /// Replaces "no leader" if the cluster has a leader, but refuses this gateway. The code stays, so that clients try another one.
    pub fn explain(&self, status: Status) -> Status {
        let is_no_leader = status.message() == Status::from(EtcdError::NoLeader).message();
        if !is_no_leader || !self.store.client().is_locked_out() {
            return status;
        }
        let message = "the replicas refuse this gateway: its key may be suspended or revoked; run pbft doctor with its home";
        gateway_error(Code::Unavailable, message)
    }

    pub const fn store(&self) -> &Store {
        &self.store
    }

    /// The memory for the entries of one sort.
    pub fn sort_bytes(&self) -> usize {
        self.common.sort_bytes
    }

    /// The header of a response at `revision`.
    pub fn header(&self, revision: u64) -> Option<ResponseHeader> {
        self.common.latest_revision.fetch_max(revision, Ordering::Relaxed);
        let (cluster_id, member_id) = (self.common.cluster_id, self.common.member_id);
        Some(ResponseHeader { cluster_id, member_id, revision: signed(revision), raft_term: RAFT_TERM })
    }

    /// The highest revision that any response has reported.
    pub fn latest_revision(&self) -> u64 {
        self.common.latest_revision.load(Ordering::Relaxed)
    }

    /// Whether the client reaches a quorum of replicas.
    pub fn has_quorum(&self) -> bool {
        self.store.client().has_quorum()
    }

    /// Whether the cluster's service is the key-value store.
    pub fn is_store(&self) -> bool {
        self.common.is_store
    }

    /// Whether the service is a program. Once its cluster has migrated to rounds, its state can be read like the store's.
    pub fn is_program(&self) -> bool {
        self.store.client().chain().head().genesis().service.program
    }

    /// For a service without a store, all figures are 0.
    pub async fn store_status(&self) -> Result<StoreStatus, Status> {
        self.status_from(self.store.execute(&Command::Status)).await
    }

    /// Like [`store_status`](Self::store_status), for health checks: it fails unless the cluster orders requests.
    pub async fn ordered_status(&self) -> Result<StoreStatus, Status> {
        self.status_from(self.store.ordered_status()).await
    }

    async fn status_from(&self, asking: impl Future<Output = Result<Response, Error>>) -> Result<StoreStatus, Status> {
        if !self.is_store() && !self.is_program() {
            // No operation is known to be harmless to a service in Rust.
            let client = self.store.client();
            return client
                .wait_for_quorum(client.timeout())
                .await
                .map(|()| StoreStatus::default())
                .map_err(|error| to_status(error.into()));
        }
        match asking.await {
            // A program's cluster that has not migrated orders the command as a call, and refuses it.
            Err(
                Error::Store(StoreError::Denied(Denial::NotMigrated))
                | Error::Client(ClientError::Refused(RequestRefusal::ReadOnly)),
            ) if self.is_program() => Ok(StoreStatus::default()),
            response => status_of(response.map_err(to_status)?),
        }
    }

    /// The keys that the caller may read.
    pub async fn rights(&self) -> Result<Rights, Status> {
        self.store.rights().await.map_err(to_status)
    }

    /// Waits for the turn to read all keys of the caller. Returns the permit, and those keys.
    pub async fn begin_scan(&self) -> Result<(SemaphorePermit<'_>, KeySet), Status> {
        let readable = self.readable_keys().await?;
        Ok((self.turn_to_scan().await?, readable))
    }

    pub async fn turn_to_scan(&self) -> Result<SemaphorePermit<'_>, Status> {
        turn(&self.common.scans).await
    }

    async fn readable_keys(&self) -> Result<KeySet, Status> {
        let [_, readable] = self.rights().await?.readable.map_err(EtcdError::from)?;
        Ok(readable)
    }

    pub async fn execute(&self, command: Command) -> Result<Response, Status> {
        self.report(self.store.execute(&command).await).await
    }

    /// Converts a command's error. A refusal for lack of space also raises the alarm.
    async fn report<T>(&self, result: Result<T, Error>) -> Result<T, Status> {
        if matches!(result, Err(Error::Store(StoreError::NoSpace { .. })))
            && let Ok(status) = self.store_status().await
        {
            *lock(&self.common.last_refusal) = Some(status);
        }
        result.map_err(to_status)
    }
}

fn status_of(response: Response) -> Result<StoreStatus, Status> {
    let Response { revision, body: ResponseBody::Status { compacted, keys, usage, .. } } = response else {
        return Err(unexpected_result());
    };
    Ok(StoreStatus { revision, compacted, keys, bytes: usage.bytes, history_bytes: usage.history_bytes, quota: usage.quota })
}

/// Repeats a read, or another call that is safe to repeat, for as long as the cluster is unavailable.
pub async fn outlast_outage<T, F: Future<Output = Result<T, Status>>>(read: impl Fn() -> F) -> Result<T, Status> {
    let mut retries = Retries::until_answered();
    loop {
        match read().await {
            Err(status) if status.code() == Code::Unavailable && retries.wait_after(Setback::Outage).await => {}
            result => return result,
        }
    }
}

async fn turn(permits: &Semaphore) -> Result<SemaphorePermit<'_>, Status> {
    permits.acquire().await.map_err(|_| EtcdError::Stopped.into())
}

/// An etcd id, made from the start of a digest or key. It is never 0.
fn short_id(bytes: &[u8]) -> u64 {
    bytes.first_chunk().map_or(0, |start| u64::from_be_bytes(*start)).max(1)
}
