//! Runs many seeds in parallel and summarises the results.

use crate::checks::{Invariant, Violation};
use crate::run::Outcome;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Every 16th seed is run twice, to check that it is deterministic.
const RERUN_INTERVAL: u64 = 16;

/// The limits of a campaign. The first seed runs even if the time is already up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// Maximum number of seeds.
    pub count: u64,
    /// The time after which no further seed is started.
    pub time: Duration,
}

impl Extent {
    /// A fixed number of seeds with no time limit.
    pub const fn count(count: u64) -> Self {
        Self { count, time: Duration::MAX }
    }
}

/// The results of a campaign.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// The number of seeds run.
    pub seeds: u64,
    /// The total number of events simulated.
    pub events: u64,
    /// The seeds that failed, in ascending order.
    pub failed: Vec<(u64, Violation)>,
    /// The wall clock time taken.
    pub elapsed: Duration,
}

impl Summary {
    /// The throughput in seeds.
    pub fn seeds_per_second(&self) -> f64 {
        self.seeds as f64 / self.elapsed.as_secs_f64().max(1e-9)
    }

    /// The throughput in events.
    pub fn events_per_second(&self) -> f64 {
        self.events as f64 / self.elapsed.as_secs_f64().max(1e-9)
    }
}

/// Runs consecutive seeds from `first` on `threads` threads. Calls `keep_going` after each seed and stops if it returns false.
pub fn run_all(
    first: u64,
    extent: Extent,
    threads: usize,
    run: impl Fn(u64) -> Outcome + Sync,
    keep_going: impl Fn(&Summary) -> bool + Sync,
) -> Summary {
    let start = Instant::now();
    let next = AtomicU64::new(0);
    let stopped = AtomicBool::new(false);
    let summary = Mutex::new(Summary::default());
    let work = || {
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let is_done = index >= extent.count || (index > 0 && start.elapsed() >= extent.time);
            if is_done || stopped.load(Ordering::Relaxed) {
                return;
            }
            let seed = first + index;
            let mut outcome = run(seed);
            if index.is_multiple_of(RERUN_INTERVAL) {
                let again = run(seed);
                if again.hash != outcome.hash && outcome.violation.is_none() {
                    let detail = format!("two runs gave the trace hashes {:016x} and {:016x}", outcome.hash, again.hash);
                    outcome.violation = Some(Violation { invariant: Invariant::Deterministic, detail });
                }
            }
            let mut summary = summary.lock().unwrap();
            summary.seeds += 1;
            summary.events += outcome.events;
            summary.elapsed = start.elapsed();
            if let Some(violation) = outcome.violation {
                summary.failed.push((seed, violation));
            }
            if !keep_going(&summary) {
                stopped.store(true, Ordering::Relaxed);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..threads.max(1) {
            scope.spawn(work);
        }
    });
    let mut summary = summary.into_inner().unwrap();
    summary.elapsed = start.elapsed();
    summary.failed.sort_by_key(|(seed, _)| *seed);
    summary
}
