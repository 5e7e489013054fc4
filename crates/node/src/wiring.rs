//! Gives each of a replica's threads the channel ends and the shared state that it uses, and starts it.

use crate::clock::Clock;
use crate::error::RunError;
use crate::ingress::clients::ClientIngress;
use crate::ingress::context::Context;
use crate::ingress::peer_limits::PeerLimits;
use crate::ingress::queries::Queries;
use crate::ingress::rate_limit::{ClientRateLimiter, QUERIES_PER_SECOND};
use crate::ingress::relays::Relays;
use crate::ingress::replicas::Ingress;
use crate::ingress::runner::IngressRunner;
use crate::ingress::verifier::Verifier;
use crate::network::{Arrivals, Network};
use crate::pipeline::attestations::AttestationServer;
use crate::pipeline::backlog::Backlog;
use crate::pipeline::channels::{DurablePosition, ExecutorMessage};
use crate::pipeline::consensus::{Core, LastExecution};
use crate::pipeline::core_runner::CoreRunner;
use crate::pipeline::execution::MeteredService;
use crate::pipeline::executor::ExecutionThread;
use crate::pipeline::fetches::FetchServer;
use crate::pipeline::inbox::Inbox;
use crate::pipeline::journal::JournalThread;
use crate::pipeline::queues::Queues;
use crate::pipeline::reads::ReadServer;
use crate::pipeline::ready::ReadySigner;
use crate::pipeline::service_queries::QueryServer;
use crate::pipeline::snapshot::{Eraser, SnapshotParts, SnapshotWriter};
use crate::pipeline::turns::Turns;
use crate::setup::home::Home;
use crate::shared::handles::{Publishers, Readers};
use crate::shared::lag::LagTracker;
use crate::shared::postings::Postings;
use crate::shared::publisher::Publisher;
use crate::shared::snapshot_state::SnapshotState;
use crate::telemetry::inspector::Inspector;
use crate::telemetry::log::events::EventLog;
use crate::telemetry::metered_service::HashingStart;
use crate::telemetry::queue_gauge::QueueGauge;
use crate::threads::{Threads, spawn};
use crossbeam_channel::bounded;
use pbft_message::{Authenticator, ReplicaId};
use pbft_protocol::Bandwidth;
use pbft_protocol::execution::BatchExecutor;
use pbft_protocol::service::RunnerSetup;
use pbft_replica::{ExecutionStage, ReclaimPolicy, Recovered, SnapshotPolicy};
use pbft_storage::{FileDisk, Identity, Snapshots};
use rayon::ThreadPool;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// The values of which each moves to one thread.
pub struct Owned {
    pub recovered: Recovered<FileDisk, MeteredService>,
    pub hashing: HashingStart,
    /// The identity of the data directory.
    pub identity: Identity,
    pub pool: ThreadPool,
    pub publishers: Publishers,
    pub arrivals: Arrivals,
}

/// The values from which the threads' other handles are cloned. No thread keeps this.
pub struct Wiring<'a> {
    pub home: &'a Home,
    pub readers: &'a Readers,
    pub network: &'a Network,
    pub inspector: &'a Arc<Inspector>,
    pub clock: Clock,
    pub bandwidth: Bandwidth,
}

impl Wiring<'_> {
    /// Spawns the threads of a recovered replica, and adds gauges for their queues to `gauges`.
    pub fn start(&self, owned: Owned, gauges: &mut Vec<QueueGauge>) -> Result<Threads, RunError> {
        let Self { home, readers, network, clock, bandwidth, .. } = *self;
        let Owned { recovered, hashing, identity, pool, publishers, arrivals } = owned;
        let Recovered { mut journal, snapshots, fetched, executor, mut replica, damaged, diverged, .. } = recovered;
        // Otherwise the replica would vote and answer reads until a later checkpoint shows the difference (R9).
        if let Some(sequence) = diverged {
            replica.handle_diverged(clock.now(), sequence);
        }
        replica.set_min_bandwidth(bandwidth);
        if home.config.primary.decline {
            replica.decline_to_lead();
        }

        let queues = Queues::new(gauges);
        let (fail, failed) = mpsc::channel(8);
        let (stop_core, stop) = bounded(1);
        let stop_ingress = CancellationToken::new();
        let (core_runner, woken) = CoreRunner::new();
        let durable = DurablePosition::default();

        let files = (snapshots, journal.disk_mut().share());
        let parts = self.snapshot_parts(files, damaged.is_some(), &executor, publishers.snapshots, &queues, &core_runner)?;
        let failure = fail.clone();
        let on_failure = move |error| drop(failure.try_send(error));
        let (snapshots, snapshot_thread) = SnapshotWriter::start(parts, on_failure).map_err(RunError::Thread)?;

        let core = Core {
            replica,
            clock,
            from_replicas: queues.core_replicas.receiver.clone(),
            from_clients: queues.core_clients.receiver.clone(),
            from_executor: queues.core_executor.receiver.clone(),
            durable: durable.clone(),
            woken,
            stop,
            journal: queues.journal.sender.clone(),
            backlog: Backlog::default(),
            executor: queues.executor.sender.clone(),
            queries: queues.executor_queries.sender.clone(),
            sender: network.sender.clone(),
            status: publishers.status,
            evidence: publishers.evidence,
            epoch: publishers.epoch,
            journal_state: readers.journal.clone(),
            last_heard: readers.last_heard.clone(),
            events: self.event_log(),
            meters: readers.meters.clone(),
            refusals: readers.refusals.clone(),
            turns: Turns::default(),
            last_execution: LastExecution::default(),
            lag: LagTracker::default(),
            stop_deadline: None,
            wakes_at: Duration::ZERO,
        };

        let journal_thread = JournalThread {
            inbox: queues.journal.receiver.clone(),
            sender: network.sender.clone(),
            durable,
            core: core_runner.clone(),
            state: publishers.journal,
            events: self.event_log(),
            meters: readers.meters.clone(),
            watchdog: readers.watchdog.clone(),
        };

        let others: Vec<ReplicaId> = readers.epoch.roster().others.keys().copied().collect();
        let mut execution = ExecutionStage::new(executor, others, fetched, home.config.limits.transfer_bytes_per_second);
        execution.set_min_bandwidth(bandwidth);
        let wake_ups = queues.executor_queries.sender.clone();
        execution.start_runner(RunnerSetup {
            replica: home.signing_key.public(),
            clock_drift: home.config.timing.clock_drift,
            // A full queue wakes the executor anyway.
            wake: Arc::new(move || drop(wake_ups.try_send(ExecutorMessage::Wake))),
        });
        publishers.executor.set_program_obstacle(execution.program_obstacle());
        // Clients must be admitted by the time that the replica reports itself ready.
        network.access.authorise(execution.authorised());
        let (service_queries, query_server) = QueryServer::new();
        let (fetches, fetch_server) = FetchServer::new();
        let (reads, read_server) = ReadServer::new();
        let (attestation_queries, attestations) = AttestationServer::new(home.signing_key.clone(), readers.status.clone());
        let execution = ExecutionThread {
            execution,
            inbox: Inbox::new(queues.executor.receiver.clone(), queues.executor_queries.receiver.clone()),
            reports: queues.core_executor.sender.clone(),
            core: core_runner.clone(),
            ready: ReadySigner { key: home.signing_key.clone(), limits: home.config.limits.clone(), home: home.path.clone() },
            authenticator: Authenticator::new(home.genesis.clone()),
            queries: query_server,
            fetches: fetch_server,
            reads: read_server,
            attestations,
            sender: network.sender.clone(),
            snapshots,
            forensics: journal.disk_mut().share(),
            owner: identity,
            access: network.access.clone(),
            state: publishers.executor,
            meters: readers.meters.clone(),
            refusals: readers.refusals.clone(),
            watchdog: readers.watchdog.clone(),
            clock,
            hashing,
        };

        let clients = ClientIngress {
            inbound: arrivals.from_clients,
            core_clients: queues.core_clients.sender.clone(),
            service_queries,
            fetches,
            reads,
            attestation_queries,
            queries: self.queries(publishers.postings),
            followers: network.followers.clone(),
            request_budget: readers.request_budget.clone(),
            request_limiter: ClientRateLimiter::new(home.config.limits.client_requests_per_second),
            query_limiter: ClientRateLimiter::new(QUERIES_PER_SECOND),
            relays: Relays::default(),
            peer_poll: readers.peer_poll.clone(),
        };
        let ingress = IngressRunner {
            ingress: self.ingress(clients, pool, core_runner.clone(), &queues),
            from_replicas: arrivals.from_replicas,
            stop: stop_ingress.clone(),
        };

        let executor = queues.executor.sender.clone();
        drop(queues);
        let runtime = Handle::current();
        let run_core = move || {
            core_runner.run(core);
            Ok(())
        };
        let run_ingress = move || {
            ingress.run(&runtime);
            Ok(())
        };
        let threads = vec![
            spawn("core", &fail, run_core)?,
            spawn("intake", &fail, run_ingress)?,
            spawn("journal", &fail, move || journal_thread.run(journal).map_err(RunError::JournalFailed))?,
            spawn("executor", &fail, move || execution.run().map_err(RunError::Execution))?,
            snapshot_thread,
        ];
        Ok(Threads { stop_core, stop_ingress, executor, threads, failed })
    }

    fn event_log(&self) -> EventLog {
        EventLog::new(self.readers.status.clone(), self.readers.meters.clone(), self.readers.refusals.clone())
    }

    fn snapshot_parts(
        &self,
        (mut snapshots, data): (Snapshots<FileDisk>, FileDisk),
        is_damaged: bool,
        executor: &BatchExecutor<MeteredService>,
        state: Publisher<SnapshotState>,
        queues: &Queues,
        core: &CoreRunner,
    ) -> Result<SnapshotParts, RunError> {
        let roster = self.readers.epoch.roster();
        let journal_bytes = self.home.config.limits.journal_bytes;
        // A successor that has no snapshot yet must unpack its initial state at each start, so it should save one soon.
        let is_initial = executor.executed().0 == 0 && self.home.genesis.initial_state().is_some();
        let leaves = if is_initial { Arc::default() } else { executor.local().service_leaves };
        let newest = snapshots.list().map_err(RunError::SnapshotFailed)?.pop();
        Ok(SnapshotParts {
            snapshots,
            newest: newest.filter(|_| !is_damaged),
            leaves,
            policy: SnapshotPolicy::new(journal_bytes, roster.own, roster.members().replica_count()),
            reclaim: ReclaimPolicy::new(journal_bytes, executor.usage()),
            saves_when_idle: self.home.genesis.service.program && !self.home.genesis.allows_rounds(),
            reports: queues.core_executor.sender.clone(),
            core: core.clone(),
            eraser: Eraser::new(
                &self.home.path,
                data,
                executor.can_purge(),
                self.readers.executor.clone(),
                self.readers.journal.clone(),
            ),
            state,
            epoch: self.readers.epoch.clone(),
            journal_state: self.readers.journal.clone(),
            executor_state: self.readers.executor.clone(),
            meters: self.readers.meters.clone(),
            watchdog: self.readers.watchdog.clone(),
        })
    }

    fn queries(&self, postings: Publisher<Postings>) -> Queries {
        Queries {
            inspector: self.inspector.clone(),
            evidence: self.readers.evidence.clone(),
            epoch: self.readers.epoch.clone(),
            postings,
            sender: self.network.sender.clone(),
        }
    }

    fn ingress(&self, clients: ClientIngress, pool: ThreadPool, core: CoreRunner, queues: &Queues) -> Ingress {
        let Self { home, readers, network, clock, .. } = *self;
        let context = Context {
            verifier: self.verifier(pool),
            sender: network.sender.clone(),
            core,
            executor: queues.executor_queries.sender.clone(),
            status: readers.status.clone(),
            meters: readers.meters.clone(),
            refusals: readers.refusals.clone(),
            clock,
            is_burst_small: false,
        };
        let max_batch_bytes = readers.epoch.roster().members().parameters.max_batch_bytes;
        let max_burst_batches = home.config.limits.pipeline.saturating_add(1) as usize;
        Ingress {
            context,
            clients,
            peer_limits: PeerLimits::new(
                max_batch_bytes,
                max_burst_batches,
                readers.journal.clone(),
                network.requested_bodies.clone(),
            ),
            core_replicas: queues.core_replicas.sender.clone(),
            epoch: readers.epoch.clone(),
            last_heard: readers.last_heard.clone(),
            watchdog: readers.watchdog.clone(),
        }
    }

    fn verifier(&self, pool: ThreadPool) -> Verifier {
        Verifier::new(&self.readers.epoch.roster().chain, pool, self.readers.meters.clone())
    }
}
