//! Tells from the times of recent reads whether they miss the page cache.

use std::time::{Duration, Instant};

/// A read that takes this long, plus a nanosecond for each byte, has probably missed the page cache.
const SLOW_READ: Duration = Duration::from_micros(60);
/// Reads count as slow for this long after one was.
const MEMORY: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
pub(super) struct SlowReads {
    last: Option<Instant>,
}

impl SlowReads {
    pub fn record(&mut self, bytes: u64, began: Instant, ended: Instant) {
        if ended.duration_since(began) >= SLOW_READ.saturating_add(Duration::from_nanos(bytes)) {
            self.last = Some(ended);
        }
    }

    pub fn are_recent(&self, now: Instant) -> bool {
        self.last.is_some_and(|last| now.duration_since(last) < MEMORY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_that_is_slow_for_its_size_is_remembered_for_a_short_time() {
        let start = Instant::now();
        let at = |micros| start + Duration::from_micros(micros);
        let mut reads = SlowReads::default();
        reads.record(4096, at(0), at(10));
        reads.record(1 << 20, at(10), at(500));
        assert!(!reads.are_recent(at(500)));

        reads.record(4096, at(500), at(600));
        reads.record(4096, at(600), at(610));
        assert_eq!([610, 50_599, 50_600].map(|micros| reads.are_recent(at(micros))), [true, true, false]);
    }
}
