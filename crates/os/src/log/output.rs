//! The process's log output. Only its own thread writes to standard error, so no reader can block a replica.

use crate::log::queue::LineQueue;
use std::io::{self, Write};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The longest wait for a slow reader, for example before the process exits.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

static QUEUE: OnceLock<Arc<LineQueue>> = OnceLock::new();
/// The number of live [`NonBlockingLog`] guards.
static NON_BLOCKING: AtomicUsize = AtomicUsize::new(0);

/// Starts the writer thread. If that fails, lines are written directly; a replica could not start its threads either.
pub fn start() {
    let queue = Arc::new(LineQueue::new());
    let writer = queue.clone();
    if std::thread::Builder::new().name("log".to_owned()).spawn(move || writer.write_to_stderr()).is_ok() {
        let _ = QUEUE.set(queue);
    }
}

pub fn queue() -> Option<&'static LineQueue> {
    QUEUE.get().map(Arc::as_ref)
}

/// Waits up to a second for the queued lines to be written.
pub fn flush() {
    queue().inspect(|queue| queue.flush(FLUSH_TIMEOUT));
}

/// Prints a line to standard error, after all earlier log lines. Once logging has started, a stalled reader delays it by at most
/// a second, so a daemon should use it for its last words.
pub fn print_error(line: &str) {
    let _ = Output.write_all(format!("{line}\n").as_bytes());
}

/// A writer that takes one whole line per call.
pub struct Output;

impl Write for Output {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let Some(queue) = queue() else { return io::stderr().write(line) };
        queue.push(line.to_vec());
        // Without a running replica, the process may exit right after this line.
        if NON_BLOCKING.load(Ordering::Relaxed) == 0 {
            flush();
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A guard that a running replica holds. While one exists, logging never waits. Dropping it flushes the log.
pub struct NonBlockingLog(());

impl NonBlockingLog {
    /// Makes logging stop waiting until the guard is dropped.
    pub fn begin() -> Self {
        NON_BLOCKING.fetch_add(1, Ordering::Relaxed);
        Self(())
    }
}

impl Drop for NonBlockingLog {
    fn drop(&mut self) {
        NON_BLOCKING.fetch_sub(1, Ordering::Relaxed);
        flush();
    }
}
