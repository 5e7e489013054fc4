//! Waiting without a deadline: a slow machine only delays the demo, and a wait fails once nothing has advanced for a minute.

use crate::{History, QUERY_TIMEOUT};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use std::time::{Duration, Instant};

/// The longest time without progress. It is also the timeout of a step that shows no progress before it ends.
pub const STALL_LIMIT: Duration = Duration::from_secs(60);
/// One observation counts for at most this long, so that a pause of the whole machine does not look like a stuck cluster.
const LONGEST_GAP: Duration = Duration::from_secs(5);
pub const POLL_INTERVAL: Duration = Duration::from_millis(30);

/// Measures the time for which a count has not reached a new maximum.
pub struct Progress {
    highest: u64,
    observed_at: Instant,
    stalled_for: Duration,
}

impl Progress {
    pub const fn new(now: Instant) -> Self {
        Self { highest: 0, observed_at: now, stalled_for: Duration::ZERO }
    }

    /// Notes the current count. Fails if it has stalled, with an error that names what was `awaited`.
    pub fn observe(&mut self, now: Instant, count: u64, awaited: &str) -> Result<(), Failure> {
        let gap = now.duration_since(self.observed_at).min(LONGEST_GAP);
        self.observed_at = now;
        self.stalled_for = if count > self.highest { Duration::ZERO } else { self.stalled_for.saturating_add(gap) };
        self.highest = self.highest.max(count);
        if self.stalled_for < STALL_LIMIT {
            return Ok(());
        }
        let message = format!("no progress for {} s while waiting for {awaited}", STALL_LIMIT.as_secs());
        Err(Failure::new(ExitCode::No, "NoProgress", message))
    }

    /// The timeout of the next query. It grows during a stall, because the replicas may only be slow to answer.
    pub fn query_timeout(&self) -> Duration {
        QUERY_TIMEOUT.max(self.stalled_for.checked_div(4).unwrap_or_default())
    }
}

/// Runs `work` for as long as the clients get answers.
pub async fn while_answered<T>(history: &History, work: impl Future<Output = T>) -> Result<T, Failure> {
    let mut progress = Progress::new(Instant::now());
    let mut work = std::pin::pin!(work);
    loop {
        if let Ok(value) = tokio::time::timeout(POLL_INTERVAL, &mut work).await {
            return Ok(value);
        }
        progress.observe(Instant::now(), history.count() as u64, "an answer to a request")?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Observes one count after each gap, and returns the number of seconds after which the wait fails.
    fn fails_after(gap: u64, counts: impl IntoIterator<Item = u64>) -> Option<u64> {
        let start = Instant::now();
        let mut progress = Progress::new(start);
        let mut observations = (1..).map(|step| step * gap).zip(counts);
        let failed = observations.find(|(at, count)| progress.observe(start + Duration::from_secs(*at), *count, "it").is_err());
        failed.map(|(at, _)| at)
    }

    #[test]
    fn a_wait_goes_on_for_as_long_as_there_is_progress() {
        assert_eq!(fails_after(1, (0..10_000).map(|second| second / 59)), None);
    }

    #[test]
    fn a_wait_fails_a_minute_after_its_last_progress() {
        assert_eq!(fails_after(1, (1..1_000).map(|second| second.min(200))), Some(260));
    }

    #[test]
    fn a_count_that_falls_and_rises_again_is_no_progress() {
        assert_eq!(fails_after(1, [3, 0].repeat(100)), Some(61));
    }

    #[test]
    fn a_pause_of_the_machine_does_not_fail_a_wait() {
        assert_eq!(fails_after(3_600, [0, 0, 0, 1]), None);
    }

    #[test]
    fn queries_get_more_time_during_a_stall() {
        let start = Instant::now();
        let mut progress = Progress::new(start);
        assert_eq!(progress.query_timeout(), QUERY_TIMEOUT);
        progress.observe(start + Duration::from_secs(4), 0, "it").unwrap();
        assert_eq!(progress.query_timeout(), Duration::from_secs(1));
    }
}
