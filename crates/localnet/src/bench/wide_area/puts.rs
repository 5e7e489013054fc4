//! Measures the latency of small puts, and the time and traffic of large ones, one put at a time.

use crate::bench::figures::{ratio, rounded};
use crate::bench::operations::{Format, Operations};
use crate::bench::target::Target;
use crate::bench::traffic::Traffic;
use crate::{Link, wait_until};
use pbft_client::Client;
use pbft_os::command::failure::Failure;
use serde::Serialize;
use std::time::{Duration, Instant};

/// The size of a large put's value.
pub const MEGABYTE: usize = 1_000_000;
const SMALL_BYTES: usize = 100;
const SMALL_PUTS: usize = 9;
const LARGE_PUTS: usize = 3;
/// The one-way delays of a request: REQUEST, PRE-PREPARE, PREPARE, COMMIT and REPLY.
const MESSAGE_DELAYS: u32 = 5;
const TIMEOUT: Duration = Duration::from_secs(60);
/// Time after the last replica has executed a put during which late copies of it still count as traffic.
const SETTLING_TIME: Duration = Duration::from_secs(1);

/// The figures of the puts. Times are medians.
#[derive(Debug, Serialize)]
pub struct Puts {
    /// The number of puts without a result. A series ends at its first one.
    pub errors: u64,
    pub small_put_ms: Option<f64>,
    pub message_delays_ms: f64,
    pub latency_ratio: Option<f64>,
    pub large_put_s: Option<f64>,
    /// The traffic of the large puts.
    pub traffic: Traffic,
}

impl Puts {
    pub async fn measure(target: &Target, link: Link) -> Result<Self, Failure> {
        let client = target.clients.first().ok_or_else(|| Failure::configuration("the network has no client"))?;
        let small = put_series(client, SMALL_PUTS, SMALL_BYTES).await;
        let before = target.link_bytes().unwrap_or(0);
        let large = put_series(client, LARGE_PUTS, MEGABYTE).await;
        wait_until_all_executed(target).await;
        tokio::time::sleep(SETTLING_TIME).await;
        let moved = target.link_bytes().unwrap_or(0).saturating_sub(before);
        let message_delays_ms = millis(link.delay.saturating_mul(MESSAGE_DELAYS));
        let small_put_ms = median(&small).map(millis);
        Ok(Self {
            errors: u64::from(small.len() < SMALL_PUTS).saturating_add(u64::from(large.len() < LARGE_PUTS)),
            small_put_ms,
            message_delays_ms,
            latency_ratio: small_put_ms.and_then(|latency| ratio(latency, message_delays_ms)),
            large_put_s: median(&large).map(|time| rounded(time.as_secs_f64())),
            traffic: Traffic::new(moved, large.len() as u64, MEGABYTE, target.genesis.replica_count()),
        })
    }
}

/// Puts `count` values under distinct keys, up to the first failure. Returns the latencies in ascending order.
pub async fn put_series(client: &Client, count: usize, bytes: usize) -> Vec<Duration> {
    let operations = Operations::new(Format::COMMAND, bytes, u64::MAX, 0);
    let mut latencies = Vec::new();
    for _ in 0..count {
        let (operation, started) = (operations.encode(operations.next()), Instant::now());
        let accepted = client.request_with_timeout(vec![operation], TIMEOUT).await;
        if !accepted.is_ok_and(|accepted| accepted.results.iter().all(|result| operations.is_valid_result(result))) {
            break;
        }
        latencies.push(started.elapsed());
    }
    latencies.sort_unstable();
    latencies
}

/// Waits for the slowest replica to reach the fastest one's present position.
async fn wait_until_all_executed(target: &Target) {
    let highest = target.reports().await.values().map(|report| report.executed).max().unwrap_or_default();
    wait_until(TIMEOUT, async || target.reports().await.values().all(|report| report.executed >= highest).then_some(())).await;
}

fn median(sorted: &[Duration]) -> Option<Duration> {
    sorted.get(sorted.len() / 2).copied()
}

fn millis(time: Duration) -> f64 {
    rounded(time.as_secs_f64() * 1e3)
}
