//! Starts a replica: recovers it from disk, opens its ports, spawns its threads and waits for shutdown.

use crate::clock::Clock;
use crate::epoch::leave::retired;
use crate::epoch::peers::{Peers, listening_settings};
use crate::epoch::rotation::missed_rotation;
use crate::error::RunError;
use crate::ingress::burst::{BURST, BURST_BYTES};
use crate::ingress::handshake::ReplicaHandshake;
use crate::pipeline::channels::QUERY_QUEUE_CAPACITY;
use crate::pipeline::sender::MessageSender;
use crate::setup::home::Home;
use crate::setup::home_error::HomeError;
use crate::setup::tcp;
use crate::setup::transport::settings;
use crate::shared::byte_budget::MAX_QUEUED_REQUEST_BYTES;
use crate::shared::postings::POSTINGS_FILE;
use crate::shared::roster::Roster;
use crate::shared::{MAX_JOURNAL_BACKLOG_BYTES, Shared};
use crate::startup::{recover_replica, verification_pool};
use crate::telemetry::http;
use crate::telemetry::inspector::{Inspector, Running};
use crate::telemetry::log::stalls::log_stalls;
use crate::telemetry::metered_service::Metered;
use crate::telemetry::queue_gauge::QueueGauge;
use crate::threads;
use crate::threads::{InboundReceiver, REPLICA_QUEUE_CAPACITY, Resources};
use pbft_message::{Authenticator, Chain, Configuration, Genesis, MAX_READ_BYTES, Parameters};
use pbft_network::{Channels, Class, Directory, Endpoint, LARGE_FRAMES, SMALL_FRAME};
use pbft_process::{report_dropped, report_dropped_periodically};
use pbft_protocol::service::Service;
use pbft_protocol::{Bandwidth, Outbound};
use pbft_replica::{GROUP_BYTES, MAX_WAITING_READS};
use pbft_storage::{FileDisk, Identity, SnapshotError};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// The way in which a run with one pair of keys ended.
pub enum Ended {
    Stopped,
    /// The newest epoch of this chain does not have the keys.
    Retired(Chain),
}

/// Runs a replica until `stop` is cancelled or its keys are removed. `chain` must admit them, and `identity` is that of its data.
/// `damaged_chunks` is the number of earlier runs that ended because a chunk file was lost.
pub async fn run_with_keys<S: Service>(
    home: Arc<Home>,
    (chain, identity): (Chain, Identity),
    service: S,
    outbound: Option<Outbound>,
    damaged_chunks: u64,
    stop: &CancellationToken,
) -> Result<Ended, RunError> {
    let clock = Clock::start();
    let bandwidth = Bandwidth::new(home.network()?.min_bandwidth);
    // Lock the data directory first, so that a second start reports the lock and not a port in use.
    let disk = FileDisk::open(&home.data()).map_err(HomeError::Lock)?;
    let shared = Arc::new(Shared::new(Roster::new(chain.clone(), home.signing_key.public(), home.config.replica)));
    shared.damaged_chunks.store(damaged_chunks, Ordering::Relaxed);
    let inspector = Arc::new(Inspector::new(&home, shared.clone(), clock, memory_bound(&home, chain.head())));
    inspector.disk.start(home.data(), shared.clone()).map_err(RunError::Thread)?;
    let http = home.config.http_address();
    // Serve HTTP before recovery, which may take long, so that `/readyz` reports that the replica is starting.
    let mut tasks = JoinSet::new();
    tasks.spawn(http::serve(http::listen(http)?, inspector.clone()));
    tasks.spawn(report_dropped_periodically());
    tasks.spawn(log_stalls(inspector.clone()));

    let (service, hashing) = Metered::new(service);
    let pool = verification_pool()?;
    let read = {
        let (home, disks) = (home.clone(), (disk.share(), disk.share(), disk));
        move || recover_replica((&home, &identity, disks), service, chain, clock, &pool).map(|recovered| (recovered, pool))
    };
    let (recovered, pool) = tokio::select! {
        // Recovery may take long, and abandoning it is no worse than a crash.
        () = stop.cancelled() => return Ok(Ended::Stopped),
        recovered = tokio::task::spawn_blocking(read) => recovered.unwrap_or(Err(RunError::Panicked("recovery")))?,
    };
    if recovered.damaged.as_ref().is_some_and(SnapshotError::is_damaged_chunk) {
        shared.damaged_chunks.fetch_max(1, Ordering::Relaxed);
        shared.is_damaged.store(true, Ordering::Relaxed);
    }
    let roster = shared.roster().next(recovered.replica.chain().clone());
    shared.enter_epoch(roster.clone());
    shared.durable_epoch.store(roster.epoch().0, Ordering::Relaxed);
    tasks.spawn(shared.clone().keep_postings(home.data().join(POSTINGS_FILE), clock));
    let (channels, from_replicas, from_clients) = channels();
    let gauge = |(name, sender)| QueueGauge::tokio(name, sender);
    let mut queues: Vec<QueueGauge> =
        [("intake_replicas", &channels.replicas), ("intake_clients", &channels.clients)].map(gauge).into();
    let handshake = Arc::new(ReplicaHandshake::new(home.transport_key.public(), &home.genesis, shared.clone()));
    let directory = directory(roster.members());
    let settings = listening_settings(&home, &roster);
    let has_client_port = settings.listen_clients.is_some();
    let endpoint = Endpoint::bind(settings, directory.clone(), handshake, channels)?;
    tcp::listen(&home, &endpoint, has_client_port)?;
    endpoint.set_min_bandwidth(bandwidth.bytes_per_second());
    let sender = MessageSender::new(endpoint.clone(), clock, outbound, directory, shared.clone());
    let resources = Resources {
        authenticator: Authenticator::for_chain(roster.chain.clone()),
        owner: identity,
        pool,
        clock,
        shared: shared.clone(),
        inspector: inspector.clone(),
        sender: sender.clone(),
        bandwidth,
    };
    let threads = threads::start(&home, (recovered, hashing), resources, (from_replicas, from_clients), &mut queues)?;
    tasks.spawn(Peers::connect(home.clone(), endpoint.clone(), roster.clone())?.follow(shared.clone(), sender));
    inspector.started(Running { endpoint: endpoint.clone(), queues, bandwidth });
    drop(inspector);
    let listen = home.config.listen;
    tracing::info!(
        event = "ready",
        replica = roster.own.0,
        cluster = %roster.chain.cluster_id(),
        epoch = roster.epoch().0,
        %listen,
        %http,
        memory_bound_mb = memory_bound(&home, roster.chain.head()) >> 20,
        "replica ready"
    );
    let (done, (found, mut missed)) = (stop.child_token(), oneshot::channel());
    tasks.spawn({
        let (done, home, shared, endpoint) = (done.clone(), home.clone(), shared.clone(), endpoint.clone());
        async move {
            tokio::select! {
                () = retired(&shared) => {}
                chain = missed_rotation(&home, &shared, &endpoint) => drop(found.send(chain)),
            }
            done.cancel();
        }
    });
    let result = threads.wait(done).await;
    tasks.shutdown().await;
    endpoint.shutdown().await;
    report_dropped();
    tracing::info!(event = "stopped", replica = shared.roster().own.0, "replica stopped");
    let retirement = shared.retirement.borrow().as_ref().map(|retirement| retirement.chain().clone());
    let newest = missed.try_recv().ok().or(retirement).filter(|_| !stop.is_cancelled());
    result.map(|()| newest.map_or(Ended::Stopped, Ended::Retired))
}

fn channels() -> (Channels, InboundReceiver, InboundReceiver) {
    let (replicas, from_replicas) = mpsc::channel(LARGE_FRAMES);
    // The queue must hold a whole burst, or many clients would produce small batches.
    let (clients, from_clients) = mpsc::channel(BURST);
    (Channels { replicas, clients }, from_replicas, from_clients)
}

/// The initial directory holds only the replicas. The executor adds the clients from the replicated state (R8).
fn directory(genesis: &Genesis) -> Directory {
    let replicas = genesis.transport_keys().map(|(_, key)| (key, Class::Replica));
    Directory::new(replicas)
}

/// Upper bound on the size of a vote or a client table entry, including map overhead.
const ENTRY_BYTES: usize = 256;

/// Memory bound for the agreement log and the client table, excluding batch bodies and results (R8, R9).
fn protocol_memory_bound(genesis: &Genesis) -> usize {
    let replicas = genesis.replica_count();
    let window = usize::try_from(genesis.parameters.log_window).unwrap_or(usize::MAX);
    // Per sequence number: two votes from each replica and two certificates. Commit certificates are also kept for one window
    // below the log and one above.
    let slots = window.saturating_mul(replicas).saturating_mul(6).saturating_mul(ENTRY_BYTES);
    // All replicas' VIEW-CHANGE messages, the current NEW-VIEW and this replica's next one. Ingress may hold as many others.
    let view_changes = genesis.max_message_bytes().saturating_mul(4);
    let Parameters { max_clients, requests_in_flight, .. } = genesis.parameters;
    // The executor's client table and the core's copy.
    let clients = max_clients.saturating_mul(requests_in_flight).saturating_mul(ENTRY_BYTES);
    slots.saturating_add(view_changes).saturating_add(clients)
}

/// The memory bound in bytes that follows from the limits: requests, batches, votes, the client table, incoming frames and
/// connections. It excludes evidence and the service's state.
fn memory_bound(home: &Home, configuration: &Configuration) -> u64 {
    let (settings, members) = (settings(home, configuration), configuration.amended());
    let limits = &home.config.limits;
    let others = (members.replica_count() as u64).saturating_sub(1);
    let from_replicas = LARGE_FRAMES.saturating_add(REPLICA_QUEUE_CAPACITY).saturating_add(QUERY_QUEUE_CAPACITY) as u64;
    let frames = from_replicas.saturating_mul(u64::from(settings.replicas.max_frame));
    let requests =
        (LARGE_FRAMES as u64).saturating_mul(u64::from(settings.clients.max_frame)).saturating_add(MAX_QUEUED_REQUEST_BYTES as u64);
    let small = BURST.saturating_mul(SMALL_FRAME) as u64;
    let burst = (BURST_BYTES as u64).saturating_add(u64::from(settings.clients.max_frame));
    // Reads wait for the executor, and then for their barriers.
    let reads = MAX_WAITING_READS.saturating_mul(MAX_READ_BYTES).saturating_mul(2) as u64;
    let inbound = frames.saturating_add(requests).saturating_add(small).saturating_add(burst).saturating_add(reads);
    // Relayed requests may use the same amount again (R19).
    let pending = limits.pending_bytes.saturating_mul(2);
    let held = pending.saturating_add(limits.body_bytes).saturating_add(members.parameters.max_cached_result_bytes);
    let held =
        held.saturating_add(MAX_JOURNAL_BACKLOG_BYTES).saturating_add(GROUP_BYTES).saturating_add(protocol_memory_bound(members));
    (held as u64).saturating_add(settings.memory_bound(others)).saturating_add(inbound)
}
