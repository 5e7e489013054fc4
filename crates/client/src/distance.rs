//! The client's distance from the replicas, which decides how much it keeps in flight.
//!
//! A fixed amount in flight would limit a distant client to that amount per round trip. Within a site, waiting makes messages
//! larger and cheaper, so sending ahead is mainly for distant clients.

use pbft_network::{Class, Endpoint};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// With a shorter round trip, the processors limit the throughput before the waiting does.
const SITE_ROUND_TRIP: Duration = Duration::from_millis(5);
/// A replica can feign any distance, and a client may be connected to only a few.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(1);
const MEASUREMENT_INTERVAL: Duration = Duration::from_secs(1);

/// The last [`distance`], and the time of its measurement. Measuring locks every connection, which is too slow for each read.
#[derive(Default)]
pub(crate) struct RecentDistance(Mutex<Option<(Instant, Duration)>>);

impl RecentDistance {
    pub fn get(&self, endpoint: &Endpoint) -> Duration {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        last.take_if(|(measured_at, _)| measured_at.elapsed() >= MEASUREMENT_INTERVAL);
        let (_, recent) = last.get_or_insert_with(|| (Instant::now(), distance(endpoint)));
        *recent
    }
}

/// The shortest round trip to each connected replica.
pub(crate) fn round_trips(endpoint: &Endpoint) -> Vec<Duration> {
    endpoint.connected(Class::Replica).iter().filter_map(|key| endpoint.min_round_trip(key)).collect()
}

/// The median round trip, or zero within a site.
pub(crate) fn distance(endpoint: &Endpoint) -> Duration {
    median(round_trips(endpoint)).filter(|round_trip| *round_trip >= SITE_ROUND_TRIP).unwrap_or_default().min(MAX_ROUND_TRIP)
}

/// One replica is often nearby, and up to f may lie.
pub(crate) fn median(mut times: Vec<Duration>) -> Option<Duration> {
    times.sort_unstable();
    times.get(times.len() / 2).copied()
}
