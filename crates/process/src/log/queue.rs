//! A bounded queue between the threads that log and the one that writes, so that a stalled reader blocks only the latter.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Maximum size of the queued lines. Beyond it the oldest are dropped, because the newest explain an exit.
const MAX_QUEUED_BYTES: usize = 256 << 10;

/// Log lines on their way to the output.
#[derive(Debug, Default)]
pub struct LineQueue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// The start of the write in progress.
    writing_since: Option<Instant>,
    dropped: u64,
    /// The part of `dropped` that the log has reported.
    reported: u64,
}

impl State {
    fn pop(&mut self) -> Option<Vec<u8>> {
        let line = self.lines.pop_front()?;
        // A panic from `deduct` would deadlock here, because the panic hook logs through this queue.
        self.bytes = self.bytes.saturating_sub(line.len());
        Some(line)
    }

    fn is_drained(&self) -> bool {
        self.lines.is_empty() && self.writing_since.is_none()
    }
}

impl LineQueue {
    /// Queues a line without waiting for the output.
    pub fn push(&self, line: Vec<u8>) {
        let mut state = self.lock();
        while state.bytes.saturating_add(line.len()) > MAX_QUEUED_BYTES && state.pop().is_some() {
            state.dropped = state.dropped.saturating_add(1);
        }
        state.bytes = state.bytes.saturating_add(line.len());
        state.lines.push_back(line);
        self.changed.notify_all();
    }

    /// Waits for the next line and writes it. A line that cannot be written, for example to a full disk, counts as dropped.
    pub fn write_next(&self, write: impl FnOnce(&[u8]) -> io::Result<()>) {
        let mut state =
            self.changed.wait_while(self.lock(), |state| state.lines.is_empty()).unwrap_or_else(PoisonError::into_inner);
        let line = state.pop().unwrap_or_default();
        state.writing_since = Some(Instant::now());
        drop(state);
        let has_failed = write(&line).is_err();
        let mut state = self.lock();
        state.writing_since = None;
        state.dropped = state.dropped.saturating_add(has_failed.into());
        self.changed.notify_all();
    }

    /// Writes the lines to standard error, forever.
    pub fn write_to_stderr(&self) {
        loop {
            self.write_next(|line| io::stderr().write_all(line));
        }
    }

    /// Waits up to `timeout` for all lines to be written. The time that the current write has already taken counts, so that a
    /// stalled reader costs the timeout only once.
    pub fn flush(&self, timeout: Duration) {
        let state = self.lock();
        let timeout = timeout.saturating_sub(state.writing_since.map_or(Duration::ZERO, |since| since.elapsed()));
        drop(self.changed.wait_timeout_while(state, timeout, |state| !state.is_drained()));
    }

    /// The number of lines dropped so far.
    pub fn dropped(&self) -> u64 {
        self.lock().dropped
    }

    /// The number of lines dropped since the last call that returned one. It is withheld while the queue is over half full,
    /// because the report might be dropped too.
    pub fn take_unreported(&self) -> Option<u64> {
        let mut state = self.lock();
        let unreported = state.dropped.saturating_sub(state.reported);
        (unreported > 0 && state.bytes <= MAX_QUEUED_BYTES / 2).then(|| {
            state.reported = state.dropped;
            unreported
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_reader_loses_the_oldest_lines_and_is_told_how_many() {
        let (queue, line) = (LineQueue::default(), |number: u8| vec![number; MAX_QUEUED_BYTES / 4]);
        queue.push(line(0));
        queue.write_next(|_| {
            (1..=10).for_each(|number| queue.push(line(number)));
            queue.flush(Duration::from_millis(1));
            assert_eq!((queue.dropped(), queue.take_unreported()), (6, None));
            Ok(())
        });
        for number in 7..=10 {
            queue.write_next(|written| {
                assert!(written == line(number));
                Ok(())
            });
        }
        queue.flush(Duration::from_secs(3600));
        assert_eq!([queue.take_unreported(), queue.take_unreported()], [Some(6), None]);
    }

    #[test]
    fn a_line_that_cannot_be_written_is_counted() {
        let queue = LineQueue::default();
        queue.push(b"line\n".to_vec());
        queue.write_next(|_| Err(io::ErrorKind::StorageFull.into()));
        assert_eq!(queue.dropped(), 1);
    }
}
