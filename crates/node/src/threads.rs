use crate::admission::Admission;
use crate::backlog::Backlog;
use crate::clock::Clock;
use crate::core::{Core, HAND_OVER, Moved, Wake};
use crate::executor::{ExecutorThread, ForExecutor};
use crate::http::Instruments;
use crate::inbox::Inbox;
use crate::intake::{Intake, QUESTIONS_PER_SECOND};
use crate::metered::HashingBegan;
use crate::postman::Postman;
use crate::proofs::Proofs;
use crate::queries::Queries;
use crate::queues::Queue;
use crate::shared::Shared;
use crate::snapshots::SnapshotWriter;
use crate::vain::Vain;
use crate::{Home, RunError};
use crossbeam_channel::{Receiver, Sender, bounded};
use pbft_message::{Authenticator, Parameters, ReplicaId};
use pbft_protocol::service::Service;
use pbft_replica::{Execution, Recovered, SnapshotPolicy, Throttle};
use pbft_storage::FileDisk;
use rayon::ThreadPool;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// What the core and the executor have told each other and not yet taken: more than `execution_lag` of batches.
const QUEUE: usize = 1024;
/// Verified messages of replicas that wait for the core.
pub const FROM_REPLICAS: usize = 128;
/// Verified requests of clients that wait for the core; their bytes are bounded too.
const FROM_CLIENTS: usize = 4096;
/// Effects that wait for the journal; their bytes are bounded too.
const FOR_JOURNAL: usize = 512;
/// Questions that wait for the executor.
pub const QUESTIONS: usize = 64;
/// How much longer than it may the core may take to hand over.
const LEEWAY: Duration = Duration::from_secs(1);

/// What arrives from the network, from one class of peers.
pub type Arriving = mpsc::Receiver<pbft_network::Inbound>;

/// What all threads of a replica use.
pub struct Common {
    pub authenticator: Authenticator,
    pub pool: ThreadPool,
    pub clock: Clock,
    pub shared: Arc<Shared>,
    pub instruments: Arc<Instruments>,
    pub postman: Postman,
}

/// The threads of a running replica.
pub struct Threads {
    stop_core: Sender<()>,
    stop_intake: CancellationToken,
    executor: Sender<ForExecutor>,
    threads: Vec<JoinHandle<()>>,
    failed: mpsc::Receiver<RunError>,
}

impl Threads {
    /// Waits for the end: the caller's word, or a failure.
    pub async fn wait(mut self, stop: CancellationToken) -> Result<(), RunError> {
        let mut ended = tokio::select! {
            biased; // who was asked to end has not failed by ending
            () = stop.cancelled() => Ok(()),
            error = self.failed.recv() => Err(error.unwrap_or(RunError::ThreadEnded("unknown"))),
        };
        let _ = self.stop_core.try_send(());
        if ended.is_ok() {
            // Its own end is what the core tells, once it has handed over.
            let told = tokio::time::timeout(HAND_OVER.saturating_add(LEEWAY), self.failed.recv()).await;
            ended = told.ok().flatten().map_or(Ok(()), as_asked);
        }
        self.stop_intake.cancel();
        let _ = self.executor.send_timeout(ForExecutor::Stop, Duration::from_secs(1));
        drop((self.stop_core, self.executor));
        // By no task of the runtime: the end of that would wait for a snapshot that is being written, however long it takes.
        let (joined, all) = oneshot::channel::<()>();
        let join = move || {
            self.threads.into_iter().for_each(|thread| drop(thread.join()));
            drop(joined);
        };
        if std::thread::Builder::new().name("join".to_owned()).spawn(join).is_ok() {
            let _ = tokio::time::timeout(Duration::from_secs(5), all).await;
        }
        while ended.is_ok()
            && let Ok(error) = self.failed.try_recv()
        {
            ended = as_asked(error);
        }
        ended
    }
}

/// A thread that was asked to end may say so. Whatever else one says is a failure, like a last write that did not reach the disk.
fn as_asked(error: RunError) -> Result<(), RunError> {
    match error {
        RunError::ThreadEnded(_) => Ok(()),
        failure => Err(failure),
    }
}

/// A bounded queue between threads, with a name to look at it by.
fn queue<T: Send + 'static>(name: &'static str, limit: usize, queues: &mut Vec<Queue>) -> (Sender<T>, Arc<Receiver<T>>) {
    let (sender, receiver) = bounded(limit);
    let receiver = Arc::new(receiver);
    queues.push(Queue::of_threads(name, &receiver));
    (sender, receiver)
}

/// Starts all threads of a replica that is as its disk has it. Adds the queues between them to `queues`.
pub fn start<S: Service>(
    home: &Home,
    (recovered, hashing): (Recovered<FileDisk, S>, HashingBegan),
    common: Common,
    (from_replicas, from_clients): (Arriving, Arriving),
    queues: &mut Vec<Queue>,
) -> Result<Threads, RunError> {
    let Recovered { mut journal, snapshots, fetched, executor, replica, .. } = recovered;
    let Common { authenticator, pool, clock, shared, instruments, postman } = common;
    let forensics = journal.disk_mut().share();
    let (fail, failed) = mpsc::channel(8);
    let (for_core_replicas, core_replicas) = queue("core_replicas", FROM_REPLICAS, queues);
    let (for_core_clients, core_clients) = queue("core_clients", FROM_CLIENTS, queues);
    let (for_core, from_executor) = queue("core_executor", QUEUE, queues);
    let (for_executor, executor_inbox) = queue("executor", QUEUE, queues);
    let (for_journal, journal_inbox) = queue("journal", FOR_JOURNAL, queues);
    let (for_questions, questions) = queue("executor_questions", QUESTIONS, queues);
    let (stop_core, stop) = bounded(1);
    let stop_intake = CancellationToken::new();
    let (wake, nudged) = Wake::new();
    let others: Vec<ReplicaId> = home.genesis.replica_ids().filter(|id| *id != home.config.replica).collect();

    let policy = SnapshotPolicy::new(home.config.limits.journal_bytes, home.config.replica, home.genesis.replica_count());
    let failure = fail.clone();
    let on_failure = move |error| drop(failure.try_send(error));
    let (snapshots, snapshot_thread) =
        SnapshotWriter::start(snapshots, policy, shared.clone(), (for_core.clone(), for_questions.clone()), on_failure)
            .map_err(RunError::Thread)?;

    let core = Core {
        replica,
        clock,
        from_replicas: core_replicas,
        from_clients: core_clients,
        from_executor,
        wake: wake.clone(),
        nudged,
        stop,
        journal: for_journal,
        backlog: Backlog::default(),
        executor: for_executor.clone(),
        questions: for_questions.clone(),
        postman: postman.clone(),
        shared: shared.clone(),
        moved: Moved::default(),
        stopping: None,
    };
    let execution = ExecutorThread {
        execution: Execution::new(executor, others, fetched, home.config.limits.transfer_bytes_per_second),
        inbox: Inbox::new(executor_inbox, questions),
        core: for_core,
        postman: postman.clone(),
        snapshots,
        forensics,
        owner: home.identity(),
        shared: shared.clone(),
        clock,
        hashing,
    };
    let (replica, genesis) = (home.config.replica, home.genesis.clone());
    let queries = Queries { replica, genesis, shared: shared.clone(), instruments, postman: postman.clone() };
    let replicas = home.genesis.transport_keys().map(|(id, key)| (key, id)).collect();
    let Parameters { max_batch_bytes, log_window, .. } = home.genesis.parameters;
    let signatures = (log_window as usize).saturating_mul(home.genesis.replica_count().saturating_add(2));
    let batches_of_one = max_batch_bytes.saturating_mul(home.config.limits.pipeline.saturating_add(1) as usize);
    let intake = Intake {
        authenticator,
        relays: Authenticator::with_memory(home.genesis.clone(), signatures),
        views: Authenticator::with_memory(home.genesis.clone(), signatures),
        replicas,
        core_replicas: for_core_replicas,
        core_clients: for_core_clients,
        executor: for_questions,
        queries,
        throttle: Throttle::default(),
        admission: Admission::new(home.config.limits.client_requests_per_second),
        questions: Admission::new(QUESTIONS_PER_SECOND),
        batches_of_one,
        vain: Vain::new(batches_of_one),
        proofs: Proofs::default(),
        pool,
        clock,
    };
    let (network, stopped) = (tokio::runtime::Handle::current(), stop_intake.clone());
    let take_in = move || {
        network.block_on(stopped.run_until_cancelled(intake.run(from_replicas, from_clients)));
        Ok(())
    };
    let write = move || crate::journal::run(journal, &journal_inbox, &postman, &wake, &shared).map_err(RunError::JournalFailed);
    let threads = vec![
        spawn("core", &fail, move || {
            core.run();
            Ok(())
        })?,
        spawn("intake", &fail, take_in)?,
        spawn("journal", &fail, write)?,
        spawn("executor", &fail, move || execution.run().map_err(RunError::Execution))?,
        snapshot_thread,
    ];
    Ok(Threads { stop_core, stop_intake, executor: for_executor, threads, failed })
}

/// Starts a thread whose end, for whatever reason, ends the replica.
fn spawn(
    name: &'static str,
    fail: &mpsc::Sender<RunError>,
    work: impl FnOnce() -> Result<(), RunError> + Send + 'static,
) -> Result<JoinHandle<()>, RunError> {
    let fail = fail.clone();
    let guarded = move || {
        let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
        let error = match ended {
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
    fn a_thread_that_does_not_end_does_not_keep_the_process_from_ending() {
        let (release, held) = bounded::<()>(0);
        let (ended, end) = bounded(1);
        let process = move || {
            let ((stop_core, _core), (executor, _inbox), (_fail, failed)) = (bounded(1), bounded(1), mpsc::channel(1));
            let stuck = std::thread::spawn(move || _ = held.recv());
            let stop = CancellationToken::new();
            stop.cancel();
            let threads = Threads { stop_core, stop_intake: stop.clone(), executor, threads: vec![stuck], failed };
            let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
            runtime.block_on(threads.wait(stop)).unwrap();
            drop(runtime);
            ended.send(()).unwrap();
        };
        std::thread::spawn(process);
        end.recv_timeout(Duration::from_secs(60)).unwrap();
        drop(release);
    }

    #[tokio::test]
    async fn a_disk_that_fails_at_the_very_end_is_no_good_end() {
        for told in [&["core"][..], &["core", "journal"]] {
            let ((stop_core, _core), (executor, _inbox), (fail, failed)) = (bounded(1), bounded(1), mpsc::channel(4));
            let stop = CancellationToken::new();
            stop.cancel();
            told.iter().for_each(|name| fail.try_send(RunError::ThreadEnded(name)).unwrap());
            fail.try_send(RunError::Thread(std::io::Error::other("the disk is gone"))).unwrap();
            let threads = Threads { stop_core, stop_intake: stop.clone(), executor, threads: vec![], failed };
            assert!(matches!(threads.wait(stop).await, Err(RunError::Thread(_))));
        }
    }
}
