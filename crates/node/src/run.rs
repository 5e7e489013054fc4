//! Starts a replica: recovers it from disk, opens its ports, spawns its threads and waits for shutdown.

use crate::clock::Clock;
use crate::epoch::leave::retired;
use crate::epoch::peers::Peers;
use crate::epoch::rotation::missed_rotation;
use crate::error::RunError;
use crate::memory_bound::memory_bound;
use crate::network::{self, Network};
use crate::setup::home::Home;
use crate::setup::home_error::HomeError;
use crate::setup::open_files;
use crate::shared::epoch_state::EpochState;
use crate::shared::handles::{Publishers, Readers};
use crate::shared::postings::POSTINGS_FILE;
use crate::shared::roster::Roster;
use crate::startup::{RecoveryInputs, recover_replica, verification_pool};
use crate::telemetry::disk_monitor::DiskMonitor;
use crate::telemetry::http;
use crate::telemetry::inspector::{Inspector, Running};
use crate::telemetry::log::signer::log_signer_speed;
use crate::telemetry::log::stalls::log_stalls;
use crate::telemetry::metered_service::Metered;
use crate::wiring::{Owned, Wiring};
use pbft_message::Chain;
use pbft_network::Endpoint;
use pbft_os::{report_dropped, report_dropped_periodically};
use pbft_protocol::service::Service;
use pbft_protocol::{Bandwidth, Outbound};
use pbft_storage::{FileDisk, Identity, SnapshotError};
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::task::{JoinSet, spawn_blocking};
use tokio_util::sync::CancellationToken;

/// The inputs of a run with one pair of keys.
pub struct Run {
    pub home: Arc<Home>,
    /// A chain that admits the home's keys.
    pub chain: Chain,
    /// The identity of the data directory.
    pub identity: Identity,
    pub service: Box<dyn Service>,
    pub outbound: Option<Outbound>,
    /// The number of earlier runs that ended because a chunk file was lost.
    pub damaged_chunks: u64,
}

/// The way in which a run with one pair of keys ended.
pub enum Ended {
    Stopped,
    /// The newest epoch of this chain does not have the keys.
    Retired(Chain),
}

/// Runs a replica until `stop` is cancelled or its keys are removed.
pub async fn run_with_keys(run: Run, stop: &CancellationToken) -> Result<Ended, RunError> {
    let Run { home, chain, identity, service, outbound, damaged_chunks } = run;
    let clock = Clock::start();
    let bandwidth = Bandwidth::new(home.config.network.min_bandwidth);
    // Lock the data directory first, so that a second start reports the lock and not a port in use.
    let disk = FileDisk::open(&home.data()).map_err(HomeError::Lock)?;
    disk.set_open_chunk_files(open_files::for_chunks(&home)?);
    let roster = Roster::new(chain.clone(), home.signing_key.public(), home.config.replica);
    let publishers = Publishers::new(roster.clone(), clock);
    publishers.snapshots.set_damaged_chunks(damaged_chunks);
    let readers = Readers::new(&publishers);
    let mut tasks = JoinSet::new();
    // Serve HTTP before recovery, which may take long, so that `/readyz` reports that the replica is starting.
    let inspector = start_telemetry(&home, &readers, clock, &mut tasks)?;

    let (service, hashing) = Metered::new(service);
    let pool = verification_pool()?;
    let recover = {
        let home = home.clone();
        let disks = (disk.share(), disk.share(), disk);
        move || {
            let inputs = RecoveryInputs { home: &home, identity: &identity, disks, chain, clock, pool: &pool };
            recover_replica(inputs, service).map(|recovered| (recovered, pool))
        }
    };
    let (recovered, pool) = tokio::select! {
        // Recovery may take long, and abandoning it is no worse than a crash.
        () = stop.cancelled() => return Ok(Ended::Stopped),
        recovered = spawn_blocking(recover) => recovered.unwrap_or(Err(RunError::Panicked("recovery")))?,
    };
    if recovered.damaged.as_ref().is_some_and(SnapshotError::is_damaged_chunk) {
        publishers.snapshots.mark_damaged();
    }
    let roster = roster.next(recovered.replica.chain().clone());
    publishers.epoch.enter(roster.clone());
    publishers.journal.set_durable_epoch(roster.epoch());
    tasks.spawn(publishers.postings.keep_in(home.data().join(POSTINGS_FILE)));

    let mut gauges = Vec::new();
    let (channels, arrivals) = network::channels(&mut gauges);
    let network = Network::open(&home, &readers, channels, outbound, clock)?;
    network.endpoint.set_min_bandwidth(bandwidth.bytes_per_second());
    let wiring = Wiring { home: &home, readers: &readers, network: &network, inspector: &inspector, clock, bandwidth };
    let threads = wiring.start(Owned { recovered, hashing, identity, pool, publishers, arrivals }, &mut gauges)?;
    let Network { endpoint, sender, access, followers, .. } = network;
    let peers = Peers::connect(home.clone(), endpoint.clone(), roster.clone())?;
    tasks.spawn(followers.clone().announce_views());
    tasks.spawn(peers.follow(readers.epoch.watch_roster(), access, followers));
    inspector.started(Running { endpoint: endpoint.clone(), sender, queues: gauges, bandwidth });
    drop(inspector);
    log_ready(&home, &roster);

    let done = stop.child_token();
    let (found, mut missed) = oneshot::channel();
    tasks.spawn(end_on_removal(home, readers.epoch.clone(), endpoint.clone(), found, done.clone()));
    let result = threads.wait(done).await;
    tasks.shutdown().await;
    endpoint.shutdown().await;
    report_dropped();
    tracing::info!(event = "stopped", replica = readers.epoch.roster().own.0, "replica stopped");
    result?;
    match missed.try_recv().ok().or(readers.epoch.retired_by()) {
        Some(newest) if !stop.is_cancelled() => Ok(Ended::Retired(newest)),
        _ => Ok(Ended::Stopped),
    }
}

/// Starts the disk monitor, the HTTP server and the periodic log lines.
fn start_telemetry(home: &Home, readers: &Readers, clock: Clock, tasks: &mut JoinSet<()>) -> Result<Arc<Inspector>, RunError> {
    let memory_bound = memory_bound(home, readers.epoch.roster().chain.head());
    let disk = DiskMonitor::start(home.data(), readers.watchdog.clone()).map_err(RunError::Thread)?;
    let inspector = Arc::new(Inspector::new(home, readers.clone(), disk, clock, memory_bound));
    let listener = http::listen(home.config.http_address())?;
    tasks.spawn(http::serve(listener, inspector.clone()));
    tasks.spawn(report_dropped_periodically());
    tasks.spawn(log_stalls(inspector.clone()));
    if home.signing_key.is_external() {
        tasks.spawn(log_signer_speed(inspector.clone()));
    }
    Ok(inspector)
}

fn log_ready(home: &Home, roster: &Roster) {
    tracing::info!(
        event = "ready",
        replica = roster.own.0,
        cluster = %roster.chain.cluster_id(),
        epoch = roster.epoch().0,
        listen = %home.config.listen,
        http = %home.config.http_address(),
        memory_bound_mb = memory_bound(home, roster.chain.head()) >> 20,
        "replica ready"
    );
}

/// Cancels `done` once a change has removed the replica's keys. If the core has missed that change, its chain goes to `missed`.
async fn end_on_removal(
    home: Arc<Home>,
    epoch: Arc<EpochState>,
    endpoint: Endpoint,
    missed: oneshot::Sender<Chain>,
    done: CancellationToken,
) {
    tokio::select! {
        () = retired(&epoch) => {}
        chain = missed_rotation(&home, &epoch, &endpoint) => drop(missed.send(chain)),
    }
    done.cancel();
}
