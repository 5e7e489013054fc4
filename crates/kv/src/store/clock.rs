//! The replicas' time, with which a lease's time to live is read without ordering (R21).
//!
//! Nothing requires a client's wall clock to be right. The time therefore comes from the replicas' reports, and advances with the
//! client's monotonic clock.

use crate::moment::Moment;
use pbft_client::Client;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

/// A reading is used for this long, so a step of the replicas' clocks shows soon.
const LIFETIME: Duration = Duration::from_secs(10);
const RENEWAL_AGE: Duration = Duration::from_secs(5);
/// A reading counts from its question, so this bounds its lead over the replicas' clocks.
const REPORT_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct ReplicaClock {
    latest: Arc<Mutex<Option<Reading>>>,
    renewal: Mutex<Option<AbortOnDropHandle<()>>>,
}

#[derive(Clone, Copy)]
struct Reading {
    time: u64,
    asked_at: Moment,
}

impl ReplicaClock {
    /// The time in microseconds since 1970, or `None` without a recent reading. A new reading is taken in the background.
    pub fn now(&self, client: &Client) -> Option<u64> {
        let latest = *lock(&self.latest);
        if latest.is_none_or(|reading| !reading.asked_at.is_within(RENEWAL_AGE)) {
            self.renew(client);
        }
        let reading = latest.filter(|reading| reading.asked_at.is_within(LIFETIME))?;
        let elapsed = u64::try_from(reading.asked_at.monotonic.elapsed().as_micros()).ok()?;
        reading.time.checked_add(elapsed)
    }

    fn renew(&self, client: &Client) {
        let mut renewal = lock(&self.renewal);
        if renewal.as_ref().is_none_or(AbortOnDropHandle::is_finished) {
            let task = tokio::spawn(take_reading(client.clone(), self.latest.clone()));
            *renewal = Some(AbortOnDropHandle::new(task));
        }
    }
}

async fn take_reading(client: Client, latest: Arc<Mutex<Option<Reading>>>) {
    let asked_at = Moment::now();
    let reports = client.prompt_reports(REPORT_TIMEOUT).await;
    let clocks = reports.iter().filter_map(|(_, report)| Some(report.as_ref()?.condition.clock)).collect();
    let max_faulty = client.chain().head().amended().max_faulty();
    if let Some(time) = vouched_time(clocks, max_faulty) {
        *lock(&latest) = Some(Reading { time, asked_at });
    }
}

/// The (f+1)-th highest of at least 2f + 1 clocks, which lies between those of two correct replicas.
fn vouched_time(mut clocks: Vec<u64>, max_faulty: usize) -> Option<u64> {
    clocks.sort_unstable();
    clocks.into_iter().skip(max_faulty).nth_back(max_faulty)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::script::{LONG, start};

    #[test]
    fn r21_a_liar_cannot_move_the_time_beyond_the_correct_clocks() {
        assert_eq!(vouched_time(vec![u64::MAX, 10, 11], 1), Some(11));
        assert_eq!(vouched_time(vec![11, 0, 10], 1), Some(10));
        assert_eq!(vouched_time(vec![12, u64::MAX, 10, 11], 1), Some(12));
        assert_eq!(vouched_time(vec![10, 0], 1), None);
    }

    #[tokio::test]
    async fn r21_a_reading_advances_until_it_expires_by_either_clock() {
        let store = start(LONG, |_, _, _| None).await;
        let time_after = |monotonic_age: Duration, wall_age: Duration| {
            let now = Moment::now();
            let monotonic = now.monotonic.checked_sub(monotonic_age).unwrap();
            let wall = now.wall.checked_sub(wall_age).unwrap();
            let clock = ReplicaClock::default();
            *lock(&clock.latest) = Some(Reading { time: 5_000_000, asked_at: Moment { monotonic, wall } });
            clock.now(store.client())
        };
        let second = Duration::from_secs(1);
        assert!(matches!(time_after(second, second), Some(6_000_000..15_000_000)));
        assert_eq!(time_after(LIFETIME, second), None);
        assert_eq!(time_after(second, LIFETIME), None, "the machine was suspended");
    }
}
