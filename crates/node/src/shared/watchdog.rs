//! Detects threads that are stuck in their work, for example in a system call on a hung disk.
//!
//! A stuck thread is reported, not killed. The replica becomes unready, and ingress keeps answering status queries, so that `pbft
//! doctor` can name the cause.

use crate::clock::millis;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// A worker has stalled if one step of its work takes this long.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// A thread of the replica. If several have stalled, the first is reported: it can block the later ones, or matters more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Worker {
    Journal,
    Executor,
    DiskMonitor,
    Core,
    Ingress,
    Snapshot,
}

impl Worker {
    const ALL: [Self; 6] = [Self::Journal, Self::Executor, Self::DiskMonitor, Self::Core, Self::Ingress, Self::Snapshot];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Journal => "journal",
            Self::Executor => "executor",
            Self::DiskMonitor => "disk monitor",
            Self::Core => "core",
            Self::Ingress => "ingress",
            Self::Snapshot => "snapshot writer",
        }
    }

    const fn likely_cause(self) -> &'static str {
        match self {
            Self::Journal | Self::DiskMonitor => "the disk is not responding",
            Self::Executor | Self::Snapshot => "the disk or the service is not responding",
            Self::Core | Self::Ingress => "a thread is hanging, or the host is overloaded",
        }
    }
}

/// A worker that has made no progress for `duration`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[error("the {} has been stalled for {} s: {}", worker.name(), duration.as_secs(), worker.likely_cause())]
pub struct Stall {
    pub worker: Worker,
    pub duration: Duration,
}

/// Records when each worker began its current step. A worker that waits for input is in no step.
#[derive(Debug)]
pub struct Watchdog {
    origin: Instant,
    /// Milliseconds from `origin` to the start of each worker's step, plus 1; 0 means idle.
    steps: [AtomicU64; Worker::ALL.len()],
}

impl Default for Watchdog {
    fn default() -> Self {
        Self { origin: Instant::now(), steps: Default::default() }
    }
}

impl Watchdog {
    /// Watches `worker` until the returned guard is dropped.
    pub fn watch(&self, worker: Worker) -> Watch<'_> {
        self.set(worker, self.now());
        Watch { watchdog: self, worker }
    }

    /// Begins the next step of a watched worker, so that long work does not look like a stall. An idle worker stays idle.
    pub fn progress(&self, worker: Worker) {
        if let Some(step) = self.steps.get(worker as usize) {
            let _ = step.try_update(Ordering::Relaxed, Ordering::Relaxed, |began| (began != 0).then(|| self.now()));
        }
    }

    /// The most important stall at the time `now`.
    pub fn stall(&self, now: Instant) -> Option<Stall> {
        Worker::ALL.into_iter().zip(&self.steps).find_map(|(worker, step)| {
            let began = Duration::from_millis(step.load(Ordering::Relaxed).checked_sub(1)?);
            let duration = now.saturating_duration_since(self.origin).saturating_sub(began);
            (duration > STALL_TIMEOUT).then_some(Stall { worker, duration })
        })
    }

    fn now(&self) -> u64 {
        millis(self.origin.elapsed()).saturating_add(1)
    }

    fn set(&self, worker: Worker, value: u64) {
        if let Some(step) = self.steps.get(worker as usize) {
            step.store(value, Ordering::Relaxed);
        }
    }
}

/// A guard that marks its worker as idle when dropped.
#[must_use = "dropping it ends the watch"]
pub struct Watch<'a> {
    watchdog: &'a Watchdog,
    worker: Worker,
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        self.watchdog.set(self.worker, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_step_is_a_stall_and_the_cause_is_reported_first() {
        let watchdog = Watchdog::default();
        let stalled = |now| watchdog.stall(now).map(|stall| stall.worker);
        let later = || Instant::now() + STALL_TIMEOUT * 2;
        watchdog.progress(Worker::Snapshot);
        assert_eq!(stalled(later()), None, "idle workers do not stall");
        let mut watches = Vec::new();
        for worker in Worker::ALL.into_iter().rev() {
            watches.push(watchdog.watch(worker));
            assert_eq!([stalled(watchdog.origin + STALL_TIMEOUT), stalled(later())], [None, Some(worker)]);
        }
        drop(watches);
        assert_eq!(stalled(later()), None);
    }
}
