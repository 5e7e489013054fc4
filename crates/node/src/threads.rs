//! Spawns a replica's threads, notices their failures and shuts them down.

use crate::error::RunError;
use crate::pipeline::channels::ExecutorMessage;
use crate::pipeline::consensus::HANDOVER_TIMEOUT;
use crossbeam_channel::Sender;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// Extra time allowed for the core to exit after its handover deadline.
const EXIT_GRACE: Duration = Duration::from_secs(1);

/// The threads of a running replica.
pub struct Threads {
    pub stop_core: Sender<()>,
    pub stop_ingress: CancellationToken,
    pub executor: Sender<ExecutorMessage>,
    pub threads: Vec<JoinHandle<()>>,
    pub failed: mpsc::Receiver<RunError>,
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

/// Spawns a thread whose exit, for any reason, stops the replica.
pub fn spawn(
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
    use crossbeam_channel::bounded;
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
