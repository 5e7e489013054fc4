//! Times the signatures of an external signer. Threads wait for it, so its delays would otherwise pass for those of the disk or the CPU.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The typical time is the median of at most this many of the latest signatures, so that a pause of the machine does not count.
const MAX_SAMPLES: usize = 9;
const MIN_SAMPLES: usize = 3;
/// Older signatures say nothing about the signer's present speed.
const MAX_AGE: Duration = Duration::from_secs(30);

/// A process has one agent, because its environment names that.
static TIMES: Mutex<SignerTimes> = Mutex::new(SignerTimes::new());

/// The times of this process's signer.
pub fn signer_times() -> MutexGuard<'static, SignerTimes> {
    TIMES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The totals of all signatures, and the times of the latest.
pub struct SignerTimes {
    pub count: u64,
    pub total: Duration,
    /// The end and the duration of each, oldest first.
    latest: VecDeque<(Instant, Duration)>,
    /// The end and the length of each recent run of signatures that no later one has matched. The last is the current run.
    runs: VecDeque<(Instant, u32)>,
}

impl SignerTimes {
    const fn new() -> Self {
        Self { count: 0, total: Duration::ZERO, latest: VecDeque::new(), runs: VecDeque::new() }
    }

    pub fn record(&mut self, began: Instant, ended: Instant) {
        let time = ended.saturating_duration_since(began);
        self.count = self.count.saturating_add(1);
        self.total = self.total.saturating_add(time);
        if self.latest.len() == MAX_SAMPLES {
            self.latest.pop_front();
        }
        self.latest.push_back((ended, time));
        self.record_run(began, ended);
    }

    /// A signature continues a run if the pause before it was no longer than the signature itself.
    fn record_run(&mut self, began: Instant, ended: Instant) {
        let time = ended.saturating_duration_since(began);
        let current = self.runs.back().filter(|(end, _)| began.saturating_duration_since(*end) <= time);
        let length = current.map_or(1, |(_, length)| length.saturating_add(1));
        self.runs.retain(|(end, earlier)| *earlier > length && ended.saturating_duration_since(*end) <= MAX_AGE);
        self.runs.push_back((ended, length));
    }

    /// The most signatures that were recently made in a row.
    pub fn longest_run(&self, now: Instant) -> u32 {
        let longest = self.runs.iter().find(|(end, _)| now.saturating_duration_since(*end) <= MAX_AGE);
        longest.map_or(0, |(_, length)| *length)
    }

    /// The time that a signature takes at present, or `None` if there were too few recently.
    pub fn typical(&self, now: Instant) -> Option<Duration> {
        let recent = self.latest.iter().filter(|(ended, _)| now.saturating_duration_since(*ended) <= MAX_AGE);
        let mut times: Vec<Duration> = recent.map(|(_, time)| *time).collect();
        if times.len() < MIN_SAMPLES {
            return None;
        }
        times.sort_unstable();
        times.get(times.len() / 2).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn the_typical_time_follows_most_of_the_latest_signatures_and_expires() {
        let now = Instant::now();
        let mut times = SignerTimes::new();
        let mut typical_after = |count, time| {
            (0..count).for_each(|_| times.record(now, now + time));
            times.typical(now)
        };
        assert_eq!(typical_after(2, MS), None);
        assert_eq!(typical_after(100, MS), Some(MS));
        assert_eq!(typical_after(4, MS * 400), Some(MS));
        assert_eq!(typical_after(1, MS * 400), Some(MS * 400));
        assert_eq!((times.count, times.total), (107, MS * 2_102));
        assert_eq!(times.typical(now + MAX_AGE * 2), None);
    }

    #[test]
    fn a_pause_ends_a_run_and_the_longest_run_expires() {
        let start = Instant::now();
        let mut times = SignerTimes::new();
        for began in [0, 2, 5, 1_000, 1_002, 2_000] {
            times.record(start + MS * began, start + MS * (began + 2));
        }
        let longest = [0, 500, 1_500, 2_500].map(|later| times.longest_run(start + MAX_AGE + MS * later));
        assert_eq!(longest, [3, 2, 1, 0]);
    }
}
