//! The tokio runtime on which a replica runs.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::runtime::Builder;

/// Runs `replica` on a new runtime. Returns without waiting for blocked background tasks such as name lookups.
///
/// The runtime's threads are named `pbft-net-N`. There is one per two CPUs: under load, decoding and signature checks run elsewhere, and more
/// threads would only add wake-ups.
pub fn block_on<F: Future>(replica: F) -> io::Result<F::Output> {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let count = AtomicUsize::new(0);
    let name = move || format!("pbft-net-{}", count.fetch_add(1, Ordering::Relaxed));
    let runtime = Builder::new_multi_thread().worker_threads(processors.div_ceil(2)).enable_all().thread_name_fn(name).build()?;
    let output = runtime.block_on(replica);
    runtime.shutdown_background();
    Ok(output)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    #[test]
    fn blocked_task_does_not_delay_shutdown() {
        let (release, hangs) = mpsc::channel::<()>();
        let output = block_on(async move {
            let (began, begins) = tokio::sync::oneshot::channel();
            tokio::task::spawn_blocking(move || {
                let _ = began.send(());
                hangs.recv()
            });
            begins.await
        });
        assert!(matches!(output, Ok(Ok(()))), "block_on must return while the task is still blocked");
        release.send(()).unwrap();
    }
}
