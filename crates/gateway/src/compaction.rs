//! Compacts the history on a schedule, as etcd's `--auto-compaction-mode` does.

use pbft_kv::{Error, Store};
use pbft_services::kv::{Command, Denial, Login, ROOT, StoreError};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The bounds on the interval between two compactions.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
const MAX_INTERVAL: Duration = Duration::from_secs(300);

/// The history that automatic compaction keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AutoCompaction {
    /// The revisions of this time.
    Periodic(Duration),
    /// This number of revisions.
    Revisions(u64),
}

struct Schedule {
    retention: AutoCompaction,
    /// The revisions that were current within the retention, with their times.
    samples: VecDeque<(Instant, u64)>,
}

/// Compacts until it is dropped.
pub async fn run(store: Store, retention: AutoCompaction) {
    let mut schedule = Schedule { retention, samples: VecDeque::new() };
    loop {
        match compact_if_due(&store, &mut schedule).await {
            Ok(()) | Err(Error::Store(StoreError::Compacted { .. })) => {}
            Err(error @ Error::Store(StoreError::Denied(_))) => {
                tracing::warn!(event = "compaction_failed", %error, "cannot compact the history: see pbft account grant --compact");
            }
            Err(error) => tracing::warn!(event = "compaction_failed", %error, "cannot compact the history; retrying later"),
        }
        sleep(schedule.interval()).await;
    }
}

async fn compact_if_due(store: &Store, schedule: &mut Schedule) -> Result<(), Error> {
    let current = store.revision().await?;
    let Some(revision) = schedule.oldest_to_keep(Instant::now(), current) else { return Ok(()) };
    let compact = Command::Compact { revision };
    match store.execute(&compact).await {
        // Whoever configures the gateway holds its key, and so is above the account's users.
        Err(Error::Store(StoreError::Denied(Denial::NoLogin))) => {
            store.with_login(Login { user: ROOT.to_owned(), generation: None }).execute(&compact).await?
        }
        result => result?,
    };
    tracing::info!(event = "compacted", revision, "compacted the history");
    Ok(())
}

impl Schedule {
    fn interval(&self) -> Duration {
        match self.retention {
            AutoCompaction::Periodic(time) => time.div_f64(10.0).clamp(MIN_INTERVAL, MAX_INTERVAL),
            AutoCompaction::Revisions(_) => MAX_INTERVAL,
        }
    }

    fn oldest_to_keep(&mut self, now: Instant, current: u64) -> Option<u64> {
        match self.retention {
            AutoCompaction::Revisions(count) => current.checked_sub(count).filter(|revision| *revision > 0),
            AutoCompaction::Periodic(time) => {
                self.samples.push_back((now, current));
                let expired = self.samples.partition_point(|(at, _)| now.duration_since(*at) >= time);
                self.samples.drain(..expired).next_back().map(|(_, revision)| revision)
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests {
    use super::*;

    #[test]
    fn a_compaction_keeps_the_whole_retention() {
        let start = Instant::now();
        let targets = |retention| {
            let mut schedule = Schedule { retention, samples: VecDeque::new() };
            [0, 9, 10, 30].map(|seconds| schedule.oldest_to_keep(start + Duration::from_secs(seconds), 100 + seconds))
        };
        assert_eq!(targets(AutoCompaction::Periodic(Duration::from_secs(10))), [None, None, Some(100), Some(110)]);
        assert_eq!(targets(AutoCompaction::Revisions(109)), [None, None, Some(1), Some(21)]);
    }
}
