//! Creates the channels between a replica's threads, spawns the threads and shuts them down.

use crate::clock::Clock;
use crate::error::RunError;
use crate::ingress::clients::{ClientIngress, QUERIES_PER_SECOND};
use crate::ingress::context::Context;
use crate::ingress::peer_limits::PeerLimits;
use crate::ingress::queries::Queries;
use crate::ingress::rate_limit::ClientRateLimiter;
use crate::ingress::replicas::Ingress;
use crate::ingress::runner::IngressRunner;
use crate::ingress::verifier::Verifier;
use crate::pipeline::attestations::AttestationServer;
use crate::pipeline::backlog::Backlog;
use crate::pipeline::channels::{DurablePosition, ExecutorMessage, QUERY_QUEUE_CAPACITY};
use crate::pipeline::consensus::{Core, HANDOVER_TIMEOUT, LastExecution};
use crate::pipeline::core_runner::CoreRunner;
use crate::pipeline::executor::ExecutionThread;
use crate::pipeline::fetches::FetchServer;
use crate::pipeline::inbox::Inbox;
use crate::pipeline::journal;
use crate::pipeline::reads::ReadServer;
use crate::pipeline::ready::ReadySigner;
use crate::pipeline::sender::MessageSender;
use crate::pipeline::service_queries::QueryServer;
use crate::pipeline::snapshot::{Found, SnapshotWriter};
use crate::setup::home::Home;
use crate::shared::Shared;
use crate::telemetry::inspector::Inspector;
use crate::telemetry::metered_service::HashingStart;
use crate::telemetry::queue_gauge::QueueGauge;
use crossbeam_channel::{Receiver, Sender, bounded};
use pbft_message::{Authenticator, Parameters, ReplicaId};
use pbft_protocol::Bandwidth;
use pbft_protocol::service::Service;
use pbft_replica::{ExecutionStage, ReclaimPolicy, Recovered, SnapshotPolicy};
use pbft_storage::{FileDisk, Identity};
use rayon::ThreadPool;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// Capacity of the queues between the core and the executor. It exceeds `execution_lag` batches.
const EXECUTOR_QUEUE_CAPACITY: usize = 1024;
/// Capacity of the core's queue of verified replica messages.
pub const REPLICA_QUEUE_CAPACITY: usize = 128;
/// Capacity of the core's queue of verified client requests, which is also limited in bytes.
const CLIENT_QUEUE_CAPACITY: usize = 4096;
/// Capacity of the journal's queue, which is also limited in bytes.
const JOURNAL_QUEUE_CAPACITY: usize = 512;
/// Extra time allowed for the core to exit after its handover deadline.
const EXIT_GRACE: Duration = Duration::from_secs(1);

/// Network events from one class of peers.
pub type InboundReceiver = mpsc::Receiver<pbft_network::Inbound>;

/// The resources that a replica's threads are built from.
pub struct Resources {
    pub authenticator: Authenticator,
    /// The identity of the data directory.
    pub owner: Identity,
    pub pool: ThreadPool,
    pub clock: Clock,
    pub shared: Arc<Shared>,
    pub inspector: Arc<Inspector>,
    pub sender: MessageSender,
    pub bandwidth: Bandwidth,
}

/// The threads of a running replica.
pub struct Threads {
    stop_core: Sender<()>,
    stop_ingress: CancellationToken,
    executor: Sender<ExecutorMessage>,
    threads: Vec<JoinHandle<()>>,
    failed: mpsc::Receiver<RunError>,
}

impl Threads {
    /// Waits until `stop` is cancelled or a thread fails, then shuts down all threads.
    pub async fn wait(mut self, stop: CancellationToken) -> Result<(), RunError> {
        let mut result = tokio::select! {
            biased; // after a stop request, a thread's exit is not a failure
            () = stop.cancelled() => Ok(()),
            error = self.failed.recv() => Err(error.unwrap_or(RunError::ThreadEnded("unknown"))),
        };
        let _ = self.stop_core.try_send(());
        if result.is_ok() {
            // The core reports its exit once it has handed over.
            let exited = tokio::time::timeout(HANDOVER_TIMEOUT.saturating_add(EXIT_GRACE), self.failed.recv()).await;
            result = exited.ok().flatten().map_or(Ok(()), ignore_normal_exit);
        }
        self.stop_ingress.cancel();
        let _ = self.executor.send_timeout(ExecutorMessage::Stop, Duration::from_secs(1));
        drop((self.stop_core, self.executor));
        // Join on a plain thread: dropping the runtime would wait for a blocking task, and a snapshot can take minutes.
        let (joined, all) = oneshot::channel::<()>();
        let join = move || {
            self.threads.into_iter().for_each(|thread| drop(thread.join()));
            drop(joined);
        };
        if std::thread::Builder::new().name("join".to_owned()).spawn(join).is_ok() {
            let _ = tokio::time::timeout(Duration::from_secs(5), all).await;
        }
        // A failing thread closes its channels before it reports, so another thread's exit can arrive ahead of the cause.
        while matches!(result, Ok(()) | Err(RunError::ThreadEnded(_)))
            && let Ok(error) = self.failed.try_recv()
        {
            result = ignore_normal_exit(error).and(result);
        }
        result
    }
}

/// Ignores the normal exit of a thread during shutdown. Any other error, such as a failed last write, remains a failure.
fn ignore_normal_exit(error: RunError) -> Result<(), RunError> {
    match error {
        RunError::ThreadEnded(_) => Ok(()),
        failure => Err(failure),
    }
}

/// Creates a bounded channel and adds a gauge for it to `queues`.
fn queue<T: Send + 'static>(name: &'static str, limit: usize, queues: &mut Vec<QueueGauge>) -> (Sender<T>, Arc<Receiver<T>>) {
    let (sender, receiver) = bounded(limit);
    let receiver = Arc::new(receiver);
    queues.push(QueueGauge::crossbeam(name, &receiver));
    (sender, receiver)
}

/// Spawns the threads of a recovered replica, and adds gauges for their channels to `queues`.
pub fn start<S: Service>(
    home: &Home,
    (recovered, hashing): (Recovered<FileDisk, S>, HashingStart),
    resources: Resources,
    (from_replicas, from_clients): (InboundReceiver, InboundReceiver),
    queues: &mut Vec<QueueGauge>,
) -> Result<Threads, RunError> {
    let Recovered { mut journal, mut snapshots, fetched, executor, mut replica, damaged, diverged, .. } = recovered;
    let Resources { authenticator, owner, pool, clock, shared, inspector, sender, bandwidth } = resources;
    // Otherwise the replica would vote and answer reads until a later checkpoint shows the difference (R9).
    if let Some(sequence) = diverged {
        replica.handle_diverged(clock.now(), sequence);
    }
    replica.set_min_bandwidth(bandwidth);
    if home.primary()?.decline {
        replica.decline_to_lead();
    }
    let forensics = journal.disk_mut().share();
    let (fail, failed) = mpsc::channel(8);
    let (for_core_replicas, core_replicas) = queue("core_replicas", REPLICA_QUEUE_CAPACITY, queues);
    let (for_core_clients, core_clients) = queue("core_clients", CLIENT_QUEUE_CAPACITY, queues);
    let (for_core, from_executor) = queue("core_executor", EXECUTOR_QUEUE_CAPACITY, queues);
    let (for_executor, executor_inbox) = queue("executor", EXECUTOR_QUEUE_CAPACITY, queues);
    let (for_journal, journal_inbox) = queue("journal", JOURNAL_QUEUE_CAPACITY, queues);
    let (for_queries, query_inbox) = queue("executor_questions", QUERY_QUEUE_CAPACITY, queues);
    let (stop_core, stop) = bounded(1);
    let stop_ingress = CancellationToken::new();
    let ((core_runner, woken), durable) = (CoreRunner::new(), DurablePosition::default());
    let roster = shared.roster();
    let others: Vec<ReplicaId> = roster.others.keys().copied().collect();
    let policy = SnapshotPolicy::new(home.config.limits.journal_bytes, roster.own, roster.members().replica_count());
    let reclaim = ReclaimPolicy::new(home.config.limits.journal_bytes, executor.usage());
    let failure = fail.clone();
    let on_failure = move |error| drop(failure.try_send(error));
    // A successor that has no snapshot yet must unpack its initial state at each start, so it should save one soon.
    let is_initial = executor.executed().0 == 0 && home.genesis.initial_state().is_some();
    let leaves = if is_initial { Arc::default() } else { executor.local().service_leaves };
    let newest = snapshots.list().map_err(RunError::SnapshotFailed)?.pop().filter(|_| damaged.is_none());
    let (snapshots, snapshot_thread) = SnapshotWriter::start(
        Found { snapshots, newest, leaves },
        (policy, reclaim),
        shared.clone(),
        (for_core.clone(), for_queries.clone()),
        on_failure,
    )
    .map_err(RunError::Thread)?;

    let core = Core {
        replica,
        clock,
        from_replicas: core_replicas,
        from_clients: core_clients,
        from_executor,
        durable: durable.clone(),
        woken,
        stop,
        journal: for_journal,
        backlog: Backlog::default(),
        executor: for_executor.clone(),
        queries: for_queries.clone(),
        sender: sender.clone(),
        shared: shared.clone(),
        last_execution: LastExecution::default(),
        stop_deadline: None,
        wakes_at: Duration::ZERO,
    };
    let mut execution = ExecutionStage::new(executor, others, fetched, home.config.limits.transfer_bytes_per_second);
    execution.set_min_bandwidth(bandwidth);
    // Clients must be admitted by the time that the replica reports itself ready.
    sender.authorise(execution.authorised());
    let (service_queries, query_server) = QueryServer::new();
    let (fetches, fetch_server) = FetchServer::new();
    let (reads, read_server) = ReadServer::new();
    let (attestation_queries, attestations) = AttestationServer::new(home.signing_key.clone(), shared.clone());
    let execution = ExecutionThread {
        execution,
        inbox: Inbox::new(executor_inbox, query_inbox),
        core: for_core,
        ready: ReadySigner { key: home.signing_key.clone(), limits: home.config.limits.clone(), home: home.path.clone() },
        authenticator: Authenticator::new(home.genesis.clone()),
        queries: query_server,
        fetches: fetch_server,
        reads: read_server,
        attestations,
        sender: sender.clone(),
        snapshots,
        forensics,
        owner,
        shared: shared.clone(),
        clock,
        hashing,
    };
    let queries = Queries { shared: shared.clone(), inspector, sender: sender.clone() };
    let Parameters { max_batch_bytes, log_window, .. } = roster.members().parameters;
    let signatures = (log_window as usize).saturating_mul(roster.members().replica_count().saturating_add(2));
    let max_burst_batches = home.config.limits.pipeline.saturating_add(1) as usize;
    let caching = || Authenticator::with_memory(home.genesis.clone(), signatures).with_chain(roster.chain.clone());
    let verifier = Verifier::new(authenticator, caching, pool, shared.clone());
    let ingress = Ingress {
        context: Context { verifier, queries, core: core_runner.clone(), executor: for_queries, clock, is_burst_small: false },
        clients: ClientIngress {
            inbound: from_clients,
            core_clients: for_core_clients,
            service_queries,
            fetches,
            reads,
            attestation_queries,
            request_limiter: ClientRateLimiter::new(home.config.limits.client_requests_per_second),
            query_limiter: ClientRateLimiter::new(QUERIES_PER_SECOND),
        },
        peer_limits: PeerLimits::new(max_batch_bytes, max_burst_batches),
        core_replicas: for_core_replicas,
    };
    let (network, ingress) =
        (tokio::runtime::Handle::current(), IngressRunner { ingress, from_replicas, stop: stop_ingress.clone() });
    let run_ingress = move || {
        ingress.run(&network);
        Ok(())
    };
    let runner = core_runner.clone();
    let write =
        move || journal::run(journal, &journal_inbox, sender, (&durable, &runner), &shared).map_err(RunError::JournalFailed);
    let threads = vec![
        spawn("core", &fail, move || {
            core_runner.run(core);
            Ok(())
        })?,
        spawn("intake", &fail, run_ingress)?,
        spawn("journal", &fail, write)?,
        spawn("executor", &fail, move || execution.run().map_err(RunError::Execution))?,
        snapshot_thread,
    ];
    Ok(Threads { stop_core, stop_ingress, executor: for_executor, threads, failed })
}

/// Spawns a thread whose exit, for any reason, stops the replica.
fn spawn(
    name: &'static str,
    fail: &mpsc::Sender<RunError>,
    work: impl FnOnce() -> Result<(), RunError> + Send + 'static,
) -> Result<JoinHandle<()>, RunError> {
    let fail = fail.clone();
    let guarded = move || {
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
        let error = match result {
            Ok(Ok(())) => RunError::ThreadEnded(name),
            Ok(Err(error)) => error,
            Err(_) => RunError::Panicked(name),
        };
        let _ = fail.try_send(error);
    };
    std::thread::Builder::new().name(name.to_owned()).spawn(guarded).map_err(RunError::Thread)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::runtime::Builder;

    /// A snapshot may take minutes.
    #[test]
    fn stuck_thread_does_not_block_shutdown() {
        let (release, held) = bounded::<()>(0);
        let (result, end) = bounded(1);
        let process = move || {
            let ((stop_core, _core), (executor, _inbox), (_fail, failed)) = (bounded(1), bounded(1), mpsc::channel(1));
            let stuck = std::thread::spawn(move || _ = held.recv());
            let stop = CancellationToken::new();
            stop.cancel();
            let threads = Threads { stop_core, stop_ingress: stop.clone(), executor, threads: vec![stuck], failed };
            let runtime = Builder::new_current_thread().enable_time().build().unwrap();
            runtime.block_on(threads.wait(stop)).unwrap();
            drop(runtime);
            result.send(()).unwrap();
        };
        std::thread::spawn(process);
        end.recv_timeout(Duration::from_secs(60)).unwrap();
        drop(release);
    }

    #[tokio::test]
    async fn failure_during_shutdown_is_reported() {
        for exited in [&["core"][..], &["core", "journal"]] {
            let ((stop_core, _core), (executor, _inbox), (fail, failed)) = (bounded(1), bounded(1), mpsc::channel(4));
            let stop = CancellationToken::new();
            stop.cancel();
            exited.iter().for_each(|name| fail.try_send(RunError::ThreadEnded(name)).unwrap());
            fail.try_send(RunError::Thread(std::io::Error::other("the disk is gone"))).unwrap();
            let threads = Threads { stop_core, stop_ingress: stop.clone(), executor, threads: vec![], failed };
            assert!(matches!(threads.wait(stop).await, Err(RunError::Thread(_))));
        }
    }

    #[tokio::test]
    async fn failure_is_reported_instead_of_the_exits_that_it_caused() {
        let ((stop_core, _core), (executor, _inbox), (fail, failed)) = (bounded(1), bounded(1), mpsc::channel(4));
        let stop = CancellationToken::new();
        ["core", "journal"].iter().for_each(|name| fail.try_send(RunError::ThreadEnded(name)).unwrap());
        fail.try_send(RunError::Thread(std::io::Error::other("the disk is gone"))).unwrap();
        let threads = Threads { stop_core, stop_ingress: stop.clone(), executor, threads: vec![], failed };
        assert!(matches!(threads.wait(stop).await, Err(RunError::Thread(_))));
    }
}
