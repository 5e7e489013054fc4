use crate::clock::Clock;
use crate::error::RunError;
use crate::ingress::handshake::ReplicaHandshake;
use crate::ingress::verify::{BURST, BURST_BYTES};
use crate::pipeline::channels::QUERY_QUEUE_CAPACITY;
use crate::pipeline::sender::MessageSender;
use crate::setup::home::{Home, HomeError};
use crate::setup::recovery;
use crate::shared::byte_budget::MAX_QUEUED_REQUEST_BYTES;
use crate::shared::{MAX_JOURNAL_BACKLOG_BYTES, Shared};
use crate::telemetry::http;
use crate::telemetry::inspector::{Inspector, Running};
use crate::telemetry::log::rate_limit::report_dropped_periodically;
use crate::telemetry::metered_service::Metered;
use crate::telemetry::queue_gauge::QueueGauge;
use crate::threads;
use crate::threads::{InboundReceiver, REPLICA_QUEUE_CAPACITY, Resources};
use pbft_message::{Authenticator, Genesis, Parameters, Signer, alpn};
use pbft_network::{Channels, Class, Dial, Directory, Endpoint, LARGE_FRAMES, SMALL_FRAME, Settings};
use pbft_protocol::Outbound;
use pbft_protocol::agreement::Config;
use pbft_protocol::service::Service;
use pbft_replica::{GROUP_BYTES, Recovered, RecoveryError, recover};
use pbft_services::kv::KeyValueStore;
use pbft_services::null::NullService;
use pbft_storage::{FileDisk, Journal, OpenError, SnapshotError};
use rayon::{ThreadPool, ThreadPoolBuilder};
use std::io;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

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

/// Runs one replica of `service` until `stop` is cancelled. `outbound` stands between it and the network; an honest
/// replica has none. Needs a multi-threaded tokio runtime.
///
/// A daemon of your own service is little more than this; `service.name` in the genesis is for it to compare:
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
    let clock = Clock::start();
    // Whoever starts a replica twice is told that, and not that its ports are in use.
    home.check_data()?;
    let disk = FileDisk::open(&home.data()).map_err(HomeError::Lock)?;
    let shared = Arc::new(Shared::new(home.genesis.replica_count()));
    let inspector = Arc::new(Inspector::new(&home, shared.clone(), clock, memory_bound(&home)));
    let http = home.config.http_address();
    // Before the journal is read, which may take long: whoever asks then hears that the replica is starting.
    let mut telemetry = JoinSet::new();
    telemetry.spawn(http::serve(http::listen(http)?, inspector.clone()));
    telemetry.spawn(report_dropped_periodically());

    let (service, hashing) = Metered::new(service);
    let authenticator = Authenticator::new(home.genesis.clone());
    let (home, pool) = (Arc::new(home), verification_pool()?);
    let read = {
        let (home, authenticator) = (home.clone(), authenticator.clone());
        move || recover_replica((&home, disk), service, &authenticator, clock, &pool).map(|recovered| (recovered, pool))
    };
    let (recovered, pool) = tokio::select! {
        // It may take long, and to end in the midst of it is no worse than a crash.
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
    let sender =
        MessageSender::new(endpoint.clone(), clock, home.config.replica, &home.genesis, outbound, (directory, shared.clone()));
    let resources = Resources { authenticator, pool, clock, shared, inspector: inspector.clone(), sender };
    let threads = threads::start(&home, (recovered, hashing), resources, (from_replicas, from_clients), &mut queues)?;
    let _dials = dial_others(&home, &endpoint)?;
    inspector.started(Running { endpoint: endpoint.clone(), queues });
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
    tracing::info!(event = "stopped", replica = home.config.replica.0, "replica stopped");
    result
}

/// Journal, newest snapshot, core and executor as they were.
fn recover_replica<S: Service>(
    (home, disk): (&Home, FileDisk),
    service: S,
    authenticator: &Authenticator,
    clock: Clock,
    pool: &ThreadPool,
) -> Result<Recovered<FileDisk, S>, RunError> {
    let disk_error = |source| RunError::Disk { path: home.data(), source };
    Journal::bind(disk.share(), &home.identity()).map_err(disk_error)?;
    let config =
        Config { authenticator: authenticator.clone(), timing: home.config.timing.timing(), limits: home.config.limits.limits() };
    let signer = Signer::new(home.config.replica, *authenticator.domain(), home.signing_key.clone());
    tracing::info!(event = "recovering", data = %home.data().display(), "reading the journal and the newest snapshot");
    let disks = (disk.share(), disk.share(), disk);
    let verify = |records| pool.install(|| recovery::verify(authenticator, records));
    let recovered = recover(disks, &home.identity(), service, config, signer, clock.now(), verify);
    let recovered = recovered.map_err(|error| match error {
        RecoveryError::Journal(OpenError::Disk(source)) | RecoveryError::Fetched(source) => disk_error(source),
        RecoveryError::Snapshot(SnapshotError::Disk(source)) => disk_error(source),
        RecoveryError::Journal(source) => RunError::Journal { path: home.data(), source },
        source => RunError::Recovery { path: home.data(), source },
    })?;
    if let Some(torn) = &recovered.torn {
        tracing::warn!(
            event = "torn_tail",
            file = torn.file,
            offset = torn.offset,
            bytes = torn.bytes,
            "cut a torn tail that was never acknowledged"
        );
    }
    if let Some(damaged) = &recovered.damaged {
        tracing::error!(event = "damaged_snapshot", error = %damaged, "a snapshot is damaged, check the disk: going on from an older state, by the journal or by what the others have");
    }
    Ok(recovered)
}

fn channels() -> (Channels, InboundReceiver, InboundReceiver) {
    let (replicas, from_replicas) = mpsc::channel(LARGE_FRAMES);
    // With fewer places a whole burst would never be there, and many clients would make small batches.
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
    // Room for a request beyond its limit, so that its client hears TooLarge.
    settings.clients.max_frame = frame(home.genesis.parameters.max_request_bytes.saturating_mul(2));
    settings.clients.queue_bytes = home.genesis.service.max_result_bytes.saturating_mul(2).max(home.genesis.max_message_bytes());
    settings.max_client_connections = home.config.limits.client_connections;
    settings
}

/// The replicas. Who the clients are, the state says, and the executor tells (R8).
fn directory(genesis: &Genesis) -> Directory {
    let replicas = genesis.transport_keys().map(|(_, key)| (key, Class::Replica));
    Directory::new(replicas)
}

/// Named `pbft-verify-N`, one thread a core.
fn verification_pool() -> Result<ThreadPool, RunError> {
    let pool = ThreadPoolBuilder::new().thread_name(|number| format!("pbft-verify-{number}")).build();
    pool.map_err(|error| RunError::Thread(io::Error::other(error)))
}

/// Of two replicas the one with the lower number dials.
fn dial_others(home: &Home, endpoint: &Endpoint) -> Result<Vec<Dial>, RunError> {
    let replicas = home.genesis.transport_keys().zip(&home.config.replicas);
    let others = replicas.filter(|((replica, _), _)| *replica > home.config.replica);
    others.map(|((_, key), address)| Ok(endpoint.dial(key, address)?)).collect()
}

/// What a vote or a remembered request takes at most, with its place in a map.
const ENTRY_BYTES: usize = 256;

/// What agreement and the table of clients hold beside bodies and results (R8, R9).
fn protocol_memory_bound(genesis: &Genesis) -> usize {
    let replicas = genesis.replica_count();
    let window = usize::try_from(genesis.parameters.log_window).unwrap_or(usize::MAX);
    // For each number two votes of everybody, and two certificates; commit certificates also one window below h and one above.
    let slots = window.saturating_mul(replicas).saturating_mul(6).saturating_mul(ENTRY_BYTES);
    // Everybody's view-change, the new-view of this view, and the own one of the next.
    let view_changes = genesis.max_message_bytes().saturating_mul(2);
    let Parameters { max_clients, requests_in_flight, .. } = genesis.parameters;
    // The executor's, and what the core keeps of it.
    let clients = max_clients.saturating_mul(requests_in_flight).saturating_mul(ENTRY_BYTES);
    slots.saturating_add(view_changes).saturating_add(clients)
}

/// What follows from the limits, in bytes: requests and batches, what is signed and not settled, the clients' table, frames on
/// their way in, connections. Evidence and the service's own state come on top.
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
    // Requests that replicas pass on may take as much again (R19).
    let pending = limits.pending_bytes.saturating_mul(2);
    let held = pending.saturating_add(limits.body_bytes).saturating_add(home.genesis.parameters.max_cached_result_bytes);
    let held = held
        .saturating_add(MAX_JOURNAL_BACKLOG_BYTES)
        .saturating_add(GROUP_BYTES)
        .saturating_add(protocol_memory_bound(&home.genesis));
    (held as u64).saturating_add(settings.memory_bound(others)).saturating_add(inbound)
}
