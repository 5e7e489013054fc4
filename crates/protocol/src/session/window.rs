//! Limits a client's requests in flight to those that the cluster answers in time (R2).
//!
//! More would only wait at the primary, which would have to order them after their callers have given up, and whose successor would
//! have to verify them all again. Each answer shows the client's rate, so Little's law gives the number.

use std::time::Duration;

/// The time for which a request may wait in the cluster's queues.
const MAX_QUEUEING: Duration = Duration::from_secs(1);
/// A few slow requests do not hold up all others.
const MIN_REQUESTS: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Window {
    max_requests: usize,
    /// The lowest latency so far. Distance and disks cause it, and fewer requests would not lower it.
    lowest_latency: Duration,
}

impl Window {
    /// No limit applies until an answer is late.
    pub const OPEN: Self = Self { max_requests: usize::MAX, lowest_latency: Duration::MAX };

    pub const fn max_requests(&self) -> usize {
        self.max_requests
    }

    /// Follows the answer to a request that was the last of `in_flight` when it was sent.
    pub fn record_answer(&mut self, in_flight: usize, latency: Duration) {
        self.lowest_latency = self.lowest_latency.min(latency);
        let allowed = self.lowest_latency.saturating_add(MAX_QUEUEING);
        let fitting = allowed.as_micros().saturating_mul(in_flight as u128).checked_div(latency.as_micros());
        let fitting = fitting.and_then(|count| usize::try_from(count).ok()).unwrap_or(usize::MAX);
        // A timely answer with little in flight says nothing against more.
        let least = if latency > allowed { MIN_REQUESTS } else { self.max_requests };
        self.max_requests = fitting.max(least);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(answers: &[(usize, u64)]) -> Vec<usize> {
        let mut window = Window::OPEN;
        let follow = |&(in_flight, millis): &(usize, u64)| {
            window.record_answer(in_flight, Duration::from_millis(millis));
            window.max_requests()
        };
        answers.iter().map(follow).collect()
    }

    #[test]
    fn r02_the_window_holds_what_is_answered_within_a_second_of_the_lowest_latency() {
        let answers = [(1, 200), (256, 1200), (256, 4800), (1, 200), (64, 600), (128, 60_000), (8, 0)];
        assert_eq!(limits(&answers), [usize::MAX, usize::MAX, 64, 64, 128, 8, usize::MAX]);
    }

    #[test]
    fn r02_distance_alone_does_not_close_the_window() {
        assert_eq!(limits(&[(1, 3000), (256, 3900)]), [usize::MAX; 2]);
    }
}
