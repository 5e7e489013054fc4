//! A bounded channel between the threads that log and the one that writes, so that a stalled reader blocks only the latter.
//!
//! `tracing-appender` does not fit: it flushes only once, and if its queue is full by then, it blocks on standard output.

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, TrySendError, bounded};
use std::io::{self, Write};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Beyond this many lines the oldest are dropped, because the newest explain an exit.
const MAX_QUEUED_LINES: usize = 1024;

enum Item {
    Line(Vec<u8>),
    /// Wakes a thread that waits for the earlier lines.
    Flush(Sender<()>),
}

/// Log lines on their way to the output.
pub struct LineQueue {
    sender: Sender<Item>,
    receiver: Receiver<Item>,
    /// The number of items that the writer has finished.
    finished: AtomicU64,
    /// The value of `finished` before the last flush that timed out.
    stalled_at: AtomicU64,
    dropped: AtomicU64,
    /// The part of `dropped` that the log has reported.
    reported: AtomicU64,
}

impl LineQueue {
    pub fn new() -> Self {
        let (sender, receiver) = bounded(MAX_QUEUED_LINES);
        Self { sender, receiver, finished: 0.into(), stalled_at: u64::MAX.into(), dropped: 0.into(), reported: 0.into() }
    }

    /// Queues a line without waiting for the output.
    pub fn push(&self, line: Vec<u8>) {
        self.send(Item::Line(line));
    }

    fn send(&self, mut item: Item) {
        while let Err(TrySendError::Full(refused)) = self.sender.try_send(item) {
            item = refused;
            if let Ok(Item::Line(_)) = self.receiver.try_recv() {
                self.dropped.fetch_add(1, Relaxed);
            }
        }
    }

    /// Writes the lines to standard error, forever.
    pub fn write_to_stderr(&self) {
        for item in &self.receiver {
            self.write(item, &mut io::stderr());
        }
    }

    fn write(&self, item: Item, output: &mut impl Write) {
        match item {
            // A line that cannot be written, for example to a full disk, counts as dropped.
            Item::Line(line) if output.write_all(&line).is_err() => _ = self.dropped.fetch_add(1, Relaxed),
            Item::Line(_) => {}
            Item::Flush(waiting) => _ = waiting.send(()),
        }
        self.finished.fetch_add(1, Relaxed);
    }

    /// Waits up to `timeout` for all lines to be written. After a timeout, no call waits until the writer has advanced.
    pub fn flush(&self, timeout: Duration) {
        let finished = self.finished.load(Relaxed);
        if self.stalled_at.load(Relaxed) == finished {
            return;
        }
        let (waiting, flushed) = bounded(1);
        self.send(Item::Flush(waiting));
        if flushed.recv_timeout(timeout) == Err(RecvTimeoutError::Timeout) {
            self.stalled_at.store(finished, Relaxed);
        }
    }

    /// The number of lines dropped so far.
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }

    /// The number of lines dropped since the last call that returned one. It is withheld while the queue is over half full,
    /// because the report might be dropped too.
    pub fn take_unreported(&self) -> Option<u64> {
        if self.sender.len() > MAX_QUEUED_LINES / 2 {
            return None;
        }
        let dropped = self.dropped();
        let reported = self.reported.fetch_max(dropped, Relaxed);
        dropped.checked_sub(reported).filter(|lines| *lines > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write_all(queue: &LineQueue, mut output: impl Write) {
        queue.receiver.try_iter().for_each(|item| queue.write(item, &mut output));
    }

    #[test]
    fn a_stalled_reader_costs_one_timeout_loses_the_oldest_lines_and_is_told_how_many() {
        let queue = LineQueue::new();
        queue.flush(Duration::from_millis(1));
        let lines: Vec<String> = (0..MAX_QUEUED_LINES + 6).map(|number| format!("{number}\n")).collect();
        for line in &lines {
            queue.push(line.clone().into_bytes());
            queue.flush(Duration::from_secs(3600));
        }
        assert_eq!((queue.dropped(), queue.take_unreported()), (6, None));
        let mut written = Vec::new();
        write_all(&queue, &mut written);
        assert_eq!(written, lines[6..].concat().into_bytes());
        assert_eq!([queue.take_unreported(), queue.take_unreported()], [Some(6), None]);
    }

    #[test]
    fn a_line_that_cannot_be_written_is_counted() {
        let queue = LineQueue::new();
        queue.push(b"line\n".to_vec());
        write_all(&queue, &mut [0_u8; 0][..]);
        assert_eq!(queue.dropped(), 1);
    }
}
