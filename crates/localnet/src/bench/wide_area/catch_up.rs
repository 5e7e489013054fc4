//! Measures how fast a restarted replica catches up, against one plain QUIC stream over the same link.

use super::puts::{MEGABYTE, put_series};
use crate::bench::figures::{ratio, rounded};
use crate::bench::metrics::Metrics;
use crate::bench::quic;
use crate::bench::target::Target;
use crate::testnet::cluster::start_replica;
use crate::{Cluster, ClusterStatus, Link, Links, QUERY_TIMEOUT, wait_until};
use pbft_client::Client;
use pbft_message::{ReplicaId, SequenceNumber};
use pbft_os::command::failure::Failure;
use serde::Serialize;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Time allowed for the other replicas to agree on a stable checkpoint, and for the restarted one to connect.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// Catching up may take this many times as long as the stream, plus `STEP_TIMEOUT`.
const MAX_SLOWDOWN: u32 = 5;

/// Both rates count from the moment at which the first connection is up.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct CatchUp {
    pub backlog_mb: u32,
    /// `None` if the replica did not catch up in time.
    pub mb_per_s: Option<f64>,
    pub stream_mb_per_s: f64,
    pub ratio: Option<f64>,
}

impl CatchUp {
    pub async fn measure(target: &mut Target, link: Link, backlog_mb: u32) -> Result<Self, Failure> {
        let stream = quic::transfer_time((backlog_mb as usize).saturating_mul(MEGABYTE), link).await?;
        let (cluster, observer) = target.own().ok_or_else(|| Failure::configuration("the cluster is not the benchmark's own"))?;
        let last = cluster.replicas().zip(cluster.addresses.clone()).last();
        let (lagging, address) = last.ok_or_else(|| Failure::configuration("the cluster has no replica"))?;
        cluster.stop(lagging).await;
        cluster.links.iter().for_each(Links::heal); // only to save time
        let position = write_backlog(cluster, observer, lagging, backlog_mb as usize).await?;
        cluster.links.iter().for_each(|links| links.set_all(link));
        start_replica(cluster, lagging, None)?;
        let time = time_to_reach(position, address, stream.saturating_mul(MAX_SLOWDOWN).saturating_add(STEP_TIMEOUT)).await;
        let rate = |time: Duration| rounded(f64::from(backlog_mb) / time.as_secs_f64());
        let ratio = time.and_then(|time| ratio(stream.as_secs_f64(), time.as_secs_f64()));
        Ok(Self { backlog_mb, mb_per_s: time.map(rate), stream_mb_per_s: rate(stream), ratio })
    }
}

/// Writes the backlog while `lagging` is down, and returns the stable checkpoint that covers it.
async fn write_backlog(
    cluster: &Cluster,
    client: &Client,
    lagging: ReplicaId,
    megabytes: usize,
) -> Result<SequenceNumber, Failure> {
    // The keys of earlier puts recur, so the values get another size to differ from theirs.
    if put_series(client, megabytes, MEGABYTE.saturating_add(1)).await.len() < megabytes {
        return Err(Failure::io("a put of the backlog failed"));
    }
    let others: Vec<ReplicaId> = cluster.replicas().filter(|replica| *replica != lagging).collect();
    let stable = wait_until(STEP_TIMEOUT, async || ClusterStatus::query(client, QUERY_TIMEOUT).await.common_checkpoint(&others));
    stable.await.map(|(sequence, _)| sequence).ok_or_else(|| Failure::io("the backlog did not become stable"))
}

/// The time from the first connection of the replica at `address` until it has executed `position`.
async fn time_to_reach(position: SequenceNumber, address: SocketAddr, timeout: Duration) -> Option<Duration> {
    // Metrics are available at once, whereas a client would first have to reconnect.
    let reaches = async |name: &str, level: f64| (Metrics::scrape(address).await?.sum(name) >= level).then(Instant::now);
    let connected = wait_until(STEP_TIMEOUT, async || reaches("pbft_peer_up", 1.0).await).await?;
    let executed = wait_until(timeout, async || reaches("pbft_executed_sequence", position.0 as f64).await).await?;
    Some(executed.duration_since(connected))
}
