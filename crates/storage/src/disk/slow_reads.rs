//! Tells from the times of recent reads whether they miss the page cache.

use std::time::{Duration, Instant};

/// A read that takes this long, plus a nanosecond for each byte, has probably missed the page cache.
const SLOW_READ: Duration = Duration::from_micros(60);
/// The number of the last 64 reads that must be slow. On a busy machine, a few always are, because their thread was preempted.
const MIN_SLOW_READS: u32 = 12;
/// Prefetching makes reads quick, so they count as slow for this much longer.
const MEMORY: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct SlowReads {
    /// One bit for each of the last reads, which is set if it was slow.
    window: u64,
    last_detected: Option<Instant>,
}

impl SlowReads {
    pub fn record(&mut self, bytes: u64, began: Instant, ended: Instant) {
        let is_slow = ended.duration_since(began) >= SLOW_READ.saturating_add(Duration::from_nanos(bytes));
        self.window = (self.window << 1) | u64::from(is_slow);
        if self.window.count_ones() >= MIN_SLOW_READS {
            self.last_detected = Some(ended);
        }
    }

    pub fn are_recent(&self, now: Instant) -> bool {
        self.last_detected.is_some_and(|last| now.duration_since(last) < MEMORY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_frequent_reads_that_are_slow_for_their_size_count_and_only_for_a_second() {
        let start = Instant::now();
        let at = |micros| start + Duration::from_micros(micros);
        let with_one_slow_in = |interval: u32, bytes| {
            let mut reads = SlowReads::default();
            for number in 0..1000 {
                let began = if number % interval == 0 { at(0) } else { at(490) };
                reads.record(bytes, began, at(500));
            }
            [500, 1_000_499, 1_000_500].map(|micros| reads.are_recent(at(micros)))
        };
        assert_eq!(with_one_slow_in(5, 4096), [true, true, false]);
        assert_eq!(with_one_slow_in(6, 4096), [false; 3]);
        assert_eq!(with_one_slow_in(1, 1 << 20), [false; 3]);
    }
}
