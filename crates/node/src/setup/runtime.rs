use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::runtime::Builder;

/// Runs a replica on a runtime of its own. What hangs when it has ended, like the lookup of a name, holds up nobody.
///
/// Its threads are named `pbft-net-N`. There is one for every two processors: what a frame costs beyond its copy, decoding and
/// signatures, is not done here, and every further thread is one more to be woken.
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
    fn what_hangs_at_the_end_holds_up_nobody() {
        let (release, hangs) = mpsc::channel::<()>();
        let output = block_on(async move {
            let (began, begins) = tokio::sync::oneshot::channel();
            tokio::task::spawn_blocking(move || {
                let _ = began.send(());
                hangs.recv()
            });
            begins.await
        });
        assert!(matches!(output, Ok(Ok(()))), "it ended, and the task is still there to be released");
        release.send(()).unwrap();
    }
}
