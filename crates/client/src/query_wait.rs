//! Decides how long a query to all replicas waits for further answers.

use std::time::Duration;

/// Minimum time that a query waits for replicas that may be down.
const MIN_GRACE: Duration = Duration::from_secs(1);
/// A replica may take this many times as long as the slowest member of the first quorum.
const GRACE_FACTOR: u32 = 3;

/// The rule that ends a query before all replicas have answered.
#[derive(Clone, Copy, Debug)]
pub(crate) enum QueryWait {
    /// Every connected replica gets this time.
    Fixed(Duration),
    /// A quorum gets `max`, and the others get a multiple of the time that it took.
    Scaled { max: Duration, quorum: usize },
}

impl QueryWait {
    /// The time limit, given the arrival times of the answers so far and whether a connected replica has yet to answer. All times
    /// count from the start of the query.
    pub fn limit(self, arrivals: &[Duration], is_answer_pending: bool) -> Duration {
        match self {
            Self::Fixed(time) if is_answer_pending => time,
            Self::Fixed(time) => MIN_GRACE.min(time),
            Self::Scaled { max, quorum } if is_answer_pending && arrivals.len() < quorum => max,
            Self::Scaled { max, quorum } => {
                let slowest = arrivals.iter().take(quorum).max().copied().unwrap_or_default();
                slowest.saturating_mul(GRACE_FACTOR).max(MIN_GRACE).min(max)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_ms(arrivals: &[u64], is_answer_pending: bool) -> u128 {
        let arrivals: Vec<Duration> = arrivals.iter().copied().map(Duration::from_millis).collect();
        QueryWait::Scaled { max: Duration::from_secs(10), quorum: 3 }.limit(&arrivals, is_answer_pending).as_millis()
    }

    #[test]
    fn a_connected_quorum_gets_the_whole_timeout() {
        assert_eq!(limit_ms(&[], true), 10_000);
        assert_eq!(limit_ms(&[1, 2], true), 10_000);
        assert_eq!(limit_ms(&[1, 2], false), 1_000);
    }

    #[test]
    fn the_wait_for_the_rest_grows_with_the_time_that_the_quorum_took() {
        assert_eq!(limit_ms(&[1, 2, 3], true), 1_000);
        assert_eq!(limit_ms(&[1, 400, 2_000], true), 6_000);
        assert_eq!(limit_ms(&[1, 400, 2_000], false), 6_000);
        assert_eq!(limit_ms(&[1, 400, 4_000], true), 10_000);
        assert_eq!(limit_ms(&[1, 2, 3, 900], true), 1_000, "a late answer does not extend the wait");
    }
}
