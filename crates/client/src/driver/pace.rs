//! Decides when a coalesced request may follow others that are still in flight.
//!
//! On a local network, waiting for the answer makes requests larger and saves signatures. On a slow link it would nearly double the
//! latency, so requests leave at regular intervals instead. Slow disks alone are no reason for that, because an earlier request would
//! only wait at the replicas for the sync that is under way.

use std::time::Duration;

/// A shorter round trip counts as local.
const SLOW_ROUND_TRIP: Duration = Duration::from_micros(1500);
/// Requests in quicker succession would cost more in signatures and batches than they save in waiting.
const MIN_INTERVAL: Duration = Duration::from_millis(2);
/// An answer takes at least two round trips, so this keeps about 16 requests in flight.
const REQUESTS_PER_ROUND_TRIP: u32 = 8;
/// More requests in flight mean that the cluster is the bottleneck, which larger requests relieve.
const MAX_IN_FLIGHT: usize = 24;

/// The time from which the next request need not wait for an answer, if there is one.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pace(Option<Duration>);

impl Pace {
    /// The pace after a request that leaves now. It follows the median of the round trips, since one replica is often nearby.
    pub fn after_request(now: Duration, mut round_trips: Vec<Duration>) -> Self {
        round_trips.sort_unstable();
        let median = round_trips.get(round_trips.len() / 2).filter(|median| **median >= SLOW_ROUND_TRIP);
        Self(median.and_then(|median| now.checked_add(median.checked_div(REQUESTS_PER_ROUND_TRIP)?.max(MIN_INTERVAL))))
    }

    /// Whether operations should keep accumulating behind the requests in flight.
    pub fn should_wait(self, now: Duration, in_flight: usize) -> bool {
        in_flight > 0 && (in_flight >= MAX_IN_FLIGHT || self.0.is_none_or(|due| now < due))
    }

    /// The time at which the wait ends, if that is after `now`.
    pub fn deadline(self, now: Duration) -> Option<Duration> {
        self.0.filter(|due| *due > now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: fn(u64) -> Duration = Duration::from_millis;

    #[test]
    fn on_a_local_network_one_request_is_in_flight() {
        let pace = Pace::after_request(MS(0), [1, 1, 200, 1].map(MS).into());
        assert_eq!((pace.should_wait(MS(0), 0), pace.should_wait(MS(1000), 1), pace.deadline(MS(0))), (false, true, None));
    }

    #[test]
    fn within_a_region_a_request_leaves_every_two_milliseconds() {
        assert_eq!(Pace::after_request(MS(10), [2, 0, 2, 3].map(MS).into()).deadline(MS(10)), Some(MS(12)));
    }

    #[test]
    fn on_slow_links_a_request_leaves_every_eighth_of_a_round_trip() {
        let pace = Pace::after_request(MS(1000), [200, 0, 200, 300].map(MS).into());
        assert_eq!((pace.should_wait(MS(1024), 1), pace.deadline(MS(1024))), (true, Some(MS(1025))));
        assert_eq!((pace.should_wait(MS(1025), MAX_IN_FLIGHT - 1), pace.deadline(MS(1025))), (false, None));
        assert!(pace.should_wait(MS(1025), MAX_IN_FLIGHT));
    }
}
