//! Decides when a coalesced request may follow others that are still in flight.
//!
//! While processors are the bottleneck, waiting for the answer makes requests larger and saves signatures. With slow links or disks
//! it would nearly double the latency, so requests leave at regular intervals instead.

use crate::distance::median;
use std::time::Duration;

/// A shorter round trip counts as local.
const SLOW_ROUND_TRIP: Duration = Duration::from_micros(1500);
/// Requests in quicker succession would cost more in signatures and batches than they save in waiting.
const MIN_INTERVAL: Duration = Duration::from_millis(2);
/// An answer takes at least two round trips, so this keeps about 16 requests in flight.
const REQUESTS_PER_ROUND_TRIP: u32 = 8;
/// More requests in flight mean that the cluster is the bottleneck, which larger requests relieve.
const MAX_IN_FLIGHT: usize = 24;

/// Requests that arrive during one sync share the next, so a few in each suffice.
const REQUESTS_PER_SYNC: u32 = 4;
/// An answer that takes longer than this many syncs has waited for something other than the disks.
const MAX_SYNCS_PER_ANSWER: u32 = 3;

/// The delays that a client knows of, with a round trip and a sync time for each replica.
#[derive(Default)]
pub(super) struct Delays {
    pub round_trips: Vec<Duration>,
    pub syncs: Vec<Duration>,
    pub answer: Duration,
}

/// The time from which the next request need not wait for an answer, if there is one.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pace(Option<Duration>);

impl Pace {
    pub fn after_request(now: Duration, delays: Delays) -> Self {
        let round_trip = median(delays.round_trips).filter(|round_trip| *round_trip >= SLOW_ROUND_TRIP);
        let sync = median(delays.syncs).filter(|sync| delays.answer < sync.saturating_mul(MAX_SYNCS_PER_ANSWER));
        let for_links = round_trip.and_then(|round_trip| round_trip.checked_div(REQUESTS_PER_ROUND_TRIP));
        let for_disks = sync.and_then(|sync| sync.checked_div(REQUESTS_PER_SYNC));
        Self(for_links.max(for_disks).and_then(|interval| now.checked_add(interval.max(MIN_INTERVAL))))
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

    fn links(round_trips: [u64; 4]) -> Delays {
        Delays { round_trips: round_trips.map(MS).into(), ..Delays::default() }
    }

    #[test]
    fn slow_disks_set_the_pace_while_they_explain_the_latency() {
        let interval = |syncs: [u64; 4], answer| {
            let delays = Delays { syncs: syncs.map(MS).into(), answer: MS(answer), ..links([0; 4]) };
            Pace::after_request(MS(0), delays).deadline(MS(0))
        };
        assert_eq!(interval([100, 0, 100, 100], 200), Some(MS(25)));
        assert_eq!(interval([100; 4], 400), None);
        assert_eq!(interval([0, u64::MAX, 0, 0], 200), None);
    }

    #[test]
    fn on_a_local_network_one_request_is_in_flight() {
        let pace = Pace::after_request(MS(0), links([1, 1, 200, 1]));
        assert_eq!((pace.should_wait(MS(0), 0), pace.should_wait(MS(1000), 1), pace.deadline(MS(0))), (false, true, None));
    }

    #[test]
    fn within_a_region_a_request_leaves_every_two_milliseconds() {
        assert_eq!(Pace::after_request(MS(10), links([2, 0, 2, 3])).deadline(MS(10)), Some(MS(12)));
    }

    #[test]
    fn on_slow_links_a_request_leaves_every_eighth_of_a_round_trip() {
        let pace = Pace::after_request(MS(1000), links([200, 0, 200, 300]));
        assert_eq!((pace.should_wait(MS(1024), 1), pace.deadline(MS(1024))), (true, Some(MS(1025))));
        assert_eq!((pace.should_wait(MS(1025), MAX_IN_FLIGHT - 1), pace.deadline(MS(1025))), (false, None));
        assert!(pace.should_wait(MS(1025), MAX_IN_FLIGHT));
    }
}
