//! Starts a replica: recovers it from disk, opens its ports, spawns its threads and waits for shutdown.

use crate::clock::Clock;
use crate::error::RunError;
use crate::ingress::handshake::ReplicaHandshake;
use crate::ingress::verify::{BURST, BURST_BYTES};
use crate::pipeline::channels::QUERY_QUEUE_CAPACITY;
use crate::pipeline::sender::MessageSender;
use crate::setup::home::{Home, HomeError};
use crate::setup::recovery;
use crate::setup::warnings::config_warnings;
use crate::shared::byte_budget::MAX_QUEUED_REQUEST_BYTES;
use crate::shared::{MAX_JOURNAL_BACKLOG_BYTES, Shared};
use crate::telemetry::http;
use crate::telemetry::inspector::{Inspector, Running};
use crate::telemetry::log::output::NonBlockingLog;
use crate::telemetry::log::rate_limit::{report_dropped, report_dropped_periodically};
use crate::telemetry::log::stalls::log_stalls;
use crate::telemetry::metered_service::Metered;
use crate::telemetry::queue_gauge::QueueGauge;
use crate::threads;
use crate::threads::{InboundReceiver, REPLICA_QUEUE_CAPACITY, Resources};
use pbft_message::{Authenticator, Genesis, Parameters, Signer, alpn};
use pbft_network::{Channels, Class, Dial, Directory, Endpoint, LARGE_FRAMES, SMALL_FRAME, Settings};
use pbft_protocol::agreement::Config;
use pbft_protocol::service::Service;
use pbft_protocol::{Bandwidth, Outbound};
use pbft_replica::{GROUP_BYTES, Recovered, recover};
use pbft_services::kv::KeyValueStore;
use pbft_services::null::NullService;
use pbft_storage::{FileDisk, Journal};
use rayon::{ThreadPool, ThreadPoolBuilder};
use std::io;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// The services that [`run_named_service`] can run.
pub const BUILT_IN_SERVICES: [&str; 2] = ["kv", "null"];

/// Runs a replica of the built-in service that its genesis names, until `stop` is cancelled.
pub async fn run_named_service(home: Home, outbound: Option<Outbound>, stop: CancellationToken) -> Result<(), RunError> {
    match home.genesis.service.name.as_str() {
        "kv" => {
            let service = KeyValueStore::new(&home.genesis.service);
            run(home, service, outbound, stop).await
        }
        "null" => run(home, NullService, outbound, stop).await,
        other => Err(RunError::UnknownService(other.to_owned())),
    }
}

/// Runs one replica of `service` until `stop` is cancelled. Needs a multi-threaded tokio runtime.
///
/// `outbound` intercepts outgoing messages; an honest replica passes `None`.
///
/// A daemon for your own service needs little more than the following. Checking `service.name` in the genesis is up to you.
///
/// ```no_run
/// use pbft_node::{Home, LogFormat, block_on, run, start_logging, stop_on_signals};
/// # use pbft_services::null::NullService as YourService;
///
/// fn main() -> Result<(), Box<dyn std::error::Error>> {
///     start_logging(LogFormat::Text);
///     let home = Home::load("net/replica-0".as_ref())?;
///     block_on(async { Ok(run(home, YourService, None, stop_on_signals()?).await?) })?
/// }
/// ```
pub async fn run<S: Service>(home: Home, service: S, outbound: Option<Outbound>, stop: CancellationToken) -> Result<(), RunError> {
    let _log = NonBlockingLog::begin();
    let clock = Clock::start();
    for warning in config_warnings(&home.config) {
        tracing::warn!(event = "doubtful_setting", "{warning}");
    }
    let bandwidth = Bandwidth::new(home.network()?.min_bandwidth);
    // Lock the data directory first, so that a second start reports the lock and not a port in use.
    home.check_data()?;
    let disk = FileDisk::open(&home.data()).map_err(HomeError::Lock)?;
    let shared = Arc::new(Shared::new(home.genesis.replica_count()));
    let inspector = Arc::new(Inspector::new(&home, shared.clone(), clock, memory_bound(&home)));
    inspector.disk.start(home.data(), shared.clone()).map_err(RunError::Thread)?;
    let http = home.config.http_address();
    // Serve HTTP before recovery, which may take long, so that `/readyz` reports that the replica is starting.
    let mut telemetry = JoinSet::new();
    telemetry.spawn(http::serve(http::listen(http)?, inspector.clone()));
    telemetry.spawn(report_dropped_periodically());
    telemetry.spawn(log_stalls(inspector.clone()));

    let (service, hashing) = Metered::new(service);
    let authenticator = Authenticator::new(home.genesis.clone());
    let (home, pool) = (Arc::new(home), verification_pool()?);
    let read = {
        let (home, authenticator) = (home.clone(), authenticator.clone());
        move || recover_replica((&home, disk), service, &authenticator, clock, &pool).map(|recovered| (recovered, pool))
    };
    let (recovered, pool) = tokio::select! {
        // Recovery may take long, and abandoning it is no worse than a crash.
        () = stop.cancelled() => return Ok(()),
        recovered = tokio::task::spawn_blocking(read) => recovered.unwrap_or(Err(RunError::Panicked("recovery")))?,
    };
    let (channels, from_replicas, from_clients) = channels();
    let gauge = |(name, sender)| QueueGauge::tokio(name, sender);
    let mut queues: Vec<QueueGauge> =
        [("intake_replicas", &channels.replicas), ("intake_clients", &channels.clients)].map(gauge).into();
    let handshake = Arc::new(ReplicaHandshake::new(home.config.replica, &home.genesis, shared.clone()));
    let directory = directory(&home.genesis);
    let endpoint = Endpoint::bind(settings(&home), directory.clone(), handshake, channels)?;
    endpoint.set_min_bandwidth(bandwidth.bytes_per_second());
    let sender =
        MessageSender::new(endpoint.clone(), clock, home.config.replica, &home.genesis, outbound, (directory, shared.clone()));
    let resources = Resources { authenticator, pool, clock, shared, inspector: inspector.clone(), sender, bandwidth };
    let threads = threads::start(&home, (recovered, hashing), resources, (from_replicas, from_clients), &mut queues)?;
    let _dials = dial_others(&home, &endpoint)?;
    inspector.started(Running { endpoint: endpoint.clone(), queues, bandwidth });
    drop(inspector);
    let listen = home.config.listen;
    tracing::info!(
        event = "ready",
        replica = home.config.replica.0,
        cluster = %home.genesis.cluster_id(),
        %listen,
        %http,
        memory_bound_mb = memory_bound(&home) >> 20,
        "replica ready"
    );
    let result = threads.wait(stop).await;
    telemetry.shutdown().await;
    endpoint.shutdown().await;
    report_dropped();
    tracing::info!(event = "stopped", replica = home.config.replica.0, "replica stopped");
    result
}

/// Recovers the core and the executor from the journal and the newest snapshot.
fn recover_replica<S: Service>(
    (home, disk): (&Home, FileDisk),
    service: S,
    authenticator: &Authenticator,
    clock: Clock,
    pool: &ThreadPool,
) -> Result<Recovered<FileDisk, S>, RunError> {
    Journal::bind(disk.share(), &home.identity()).map_err(|source| RunError::Disk { path: home.data(), source })?;
    let config =
        Config { authenticator: authenticator.clone(), timing: home.config.timing.timing(), limits: home.config.limits.limits() };
    let signer = Signer::new(home.config.replica, *authenticator.domain(), home.signing_key.clone());
    tracing::info!(event = "recovering", data = %home.data().display(), "reading the journal and the newest snapshot");
    let disks = (disk.share(), disk.share(), disk);
    let verify = |records| pool.install(|| recovery::verify(authenticator, records));
    let recovered = recover(disks, &home.identity(), service, config, signer, clock.now(), verify);
    let recovered = recovered.map_err(|error| RunError::from_recovery(home.data(), error))?;
    if let Some(torn) = &recovered.torn {
        tracing::warn!(
            event = "torn_tail",
            file = torn.file,
            offset = torn.offset,
            bytes = torn.bytes,
            "truncated a torn write at the end of the journal; it was never acknowledged"
        );
    }
    if let Some(damaged) = &recovered.damaged {
        tracing::error!(
            event = "damaged_snapshot",
            error = %damaged,
            "a snapshot is damaged, check the disk: recovering from an older state, using the journal or state transfer"
        );
    }
    Ok(recovered)
}

fn channels() -> (Channels, InboundReceiver, InboundReceiver) {
    let (replicas, from_replicas) = mpsc::channel(LARGE_FRAMES);
    // The queue must hold a whole burst, or many clients would produce small batches.
    let (clients, from_clients) = mpsc::channel(BURST);
    (Channels { replicas, clients }, from_replicas, from_clients)
}

fn settings(home: &Home) -> Settings {
    let mut settings = Settings::new(home.transport_key.clone(), alpn());
    let frame = |bytes: usize| u32::try_from(bytes.saturating_add(64 << 10)).unwrap_or(u32::MAX);
    settings.listen = Some(home.config.listen);
    settings.listen_clients = home.config.listen_clients;
    settings.replicas.max_frame = frame(home.genesis.max_message_bytes());
    settings.replicas.queue_bytes = home.genesis.max_message_bytes().saturating_mul(4);
    // Accept frames beyond the request limit, so that the client gets `TooLarge` instead of a closed connection.
    settings.clients.max_frame = frame(home.genesis.parameters.max_request_bytes.saturating_mul(2));
    settings.clients.queue_bytes = home.genesis.service.max_result_bytes.saturating_mul(2).max(home.genesis.max_message_bytes());
    settings.max_client_connections = home.config.limits.client_connections;
    settings
}

/// The initial directory holds only the replicas. The executor adds the clients from the replicated state (R8).
fn directory(genesis: &Genesis) -> Directory {
    let replicas = genesis.transport_keys().map(|(_, key)| (key, Class::Replica));
    Directory::new(replicas)
}

/// Creates the verification pool: one thread per CPU, named `pbft-verify-N`.
fn verification_pool() -> Result<ThreadPool, RunError> {
    let pool = ThreadPoolBuilder::new().thread_name(|number| format!("pbft-verify-{number}")).build();
    pool.map_err(|error| RunError::Thread(io::Error::other(error)))
}

/// Dials the replicas with a higher ID; those with a lower ID dial this one.
fn dial_others(home: &Home, endpoint: &Endpoint) -> Result<Vec<Dial>, RunError> {
    let replicas = home.genesis.transport_keys().zip(&home.config.replicas);
    let (higher, lower): (Vec<_>, Vec<_>) = replicas.partition(|((replica, _), _)| *replica > home.config.replica);
    lower.into_iter().for_each(|((_, key), address)| endpoint.expect_from(key, address));
    higher.into_iter().map(|((_, key), address)| Ok(endpoint.dial(key, address)?)).collect()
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
    // All replicas' VIEW-CHANGE messages, the current NEW-VIEW and this replica's next one.
    let view_changes = genesis.max_message_bytes().saturating_mul(2);
    let Parameters { max_clients, requests_in_flight, .. } = genesis.parameters;
    // The executor's client table and the core's copy.
    let clients = max_clients.saturating_mul(requests_in_flight).saturating_mul(ENTRY_BYTES);
    slots.saturating_add(view_changes).saturating_add(clients)
}

/// The memory bound in bytes that follows from the limits: requests, batches, votes, the client table, incoming frames and
/// connections. It excludes evidence and the service's state.
fn memory_bound(home: &Home) -> u64 {
    let settings = settings(home);
    let limits = &home.config.limits;
    let others = (home.genesis.replica_count() as u64).saturating_sub(1);
    let from_replicas = LARGE_FRAMES.saturating_add(REPLICA_QUEUE_CAPACITY).saturating_add(QUERY_QUEUE_CAPACITY) as u64;
    let frames = from_replicas.saturating_mul(u64::from(settings.replicas.max_frame));
    let requests =
        (LARGE_FRAMES as u64).saturating_mul(u64::from(settings.clients.max_frame)).saturating_add(MAX_QUEUED_REQUEST_BYTES as u64);
    let small = BURST.saturating_mul(SMALL_FRAME) as u64;
    let burst = (BURST_BYTES as u64).saturating_add(u64::from(settings.clients.max_frame));
    let inbound = frames.saturating_add(requests).saturating_add(small).saturating_add(burst);
    // Relayed requests may use the same amount again (R19).
    let pending = limits.pending_bytes.saturating_mul(2);
    let held = pending.saturating_add(limits.body_bytes).saturating_add(home.genesis.parameters.max_cached_result_bytes);
    let held = held
        .saturating_add(MAX_JOURNAL_BACKLOG_BYTES)
        .saturating_add(GROUP_BYTES)
        .saturating_add(protocol_memory_bound(&home.genesis));
    (held as u64).saturating_add(settings.memory_bound(others)).saturating_add(inbound)
}
