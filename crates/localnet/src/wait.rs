//! Waits for a condition by polling, and queries the replicas' status.

use pbft_client::Client;
use pbft_crypto::Digest;
use pbft_message::{ReplicaId, ReplicaReport, SequenceNumber, View};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(30);

/// Calls `poll` until it returns a value. Returns `None` once `timeout` has passed.
pub async fn wait_until<T>(timeout: Duration, mut poll: impl AsyncFnMut() -> Option<T>) -> Option<T> {
    let started = Instant::now();
    loop {
        let value = poll().await;
        if value.is_some() || started.elapsed() >= timeout {
            return value;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The result of one status query to all replicas.
#[derive(Clone, Debug, Default)]
pub struct ClusterStatus {
    /// The reports of the replicas that responded.
    pub reports: BTreeMap<ReplicaId, ReplicaReport>,
}

impl ClusterStatus {
    /// Queries all replicas, and waits up to `timeout` for their reports.
    pub async fn query(client: &Client, timeout: Duration) -> Self {
        let reports = client.reports(timeout).await;
        Self { reports: reports.into_iter().filter_map(|(replica, report)| Some((replica, report?))).collect() }
    }

    /// The view in which all `replicas` are active, if there is one.
    pub fn common_view(&self, replicas: &[ReplicaId]) -> Option<View> {
        self.common(replicas, |report| report.active.then_some(report.view))
    }

    /// The stable checkpoint and state root that all `replicas` share, provided that none has executed beyond it.
    pub fn common_checkpoint(&self, replicas: &[ReplicaId]) -> Option<(SequenceNumber, Digest)> {
        self.common(replicas, |report| {
            (report.executed == report.stable_checkpoint).then_some((report.executed, report.state_root))
        })
    }

    fn common<T: PartialEq>(&self, replicas: &[ReplicaId], field: impl Fn(&ReplicaReport) -> Option<T>) -> Option<T> {
        let mut values = replicas.iter().map(|replica| self.reports.get(replica).and_then(&field));
        let first = values.next()??;
        values.all(|value| value.as_ref() == Some(&first)).then_some(first)
    }
}
