//! A minimal HTTP client for the replicas' monitoring endpoints.

use crate::{MAX_WAIT, Network, eventually};
use pbft_message::ReplicaId;
use pbft_node::StatusPage;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The status code.
    pub status: u16,
    /// The status line and headers, in lower case.
    pub head: String,
    /// The body.
    pub body: String,
}

/// The samples of `/metrics`, keyed by name and labels exactly as they appear there.
#[derive(Clone, Debug, Default)]
pub struct Samples(BTreeMap<String, f64>);

/// Sends an HTTP request. Returns `None` if the connection is refused or closes without a response.
pub async fn page(address: SocketAddr, method: &str, path: &str) -> Option<Page> {
    let request = format!("{method} {path} HTTP/1.1\r\nhost: {address}\r\n\r\n");
    let answer = async {
        let mut stream = TcpStream::connect(address).await.ok()?;
        stream.write_all(request.as_bytes()).await.ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.ok()?;
        let (head, body) = answer.split_once("\r\n\r\n")?;
        let status = head.split(' ').nth(1)?.parse().ok()?;
        Some(Page { status, head: head.to_lowercase(), body: body.to_owned() })
    };
    timeout(MAX_WAIT, answer).await.expect("the replica neither responded nor closed the connection")
}

impl Samples {
    /// The value of a sample. Returns 0 if it is missing, as a counter is until its first increment.
    pub fn of(&self, name: &str) -> f64 {
        self.0.get(name).copied().unwrap_or(0.0)
    }

    /// Whether the sample exists.
    pub fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// The sum of a metric's samples over all labels.
    pub fn sum(&self, metric: &str) -> f64 {
        let of_metric = |name: &str| name.strip_prefix(metric).is_some_and(|rest| rest.is_empty() || rest.starts_with('{'));
        self.0.iter().filter(|(name, _)| of_metric(name)).map(|(_, value)| value).sum()
    }

    fn parse(text: &str) -> Self {
        let samples = text.lines().filter(|line| !line.starts_with('#')).map(|line| {
            let (name, value) = line.rsplit_once(' ').unwrap_or_else(|| panic!("not a sample: {line}"));
            (name.to_owned(), value.parse().unwrap_or_else(|_| panic!("not a number: {line}")))
        });
        Self(samples.collect())
    }
}

impl Network {
    /// Fetches `path` from a replica. Returns `None` if the replica is not running.
    pub async fn page(&self, id: ReplicaId, path: &str) -> Option<Page> {
        page(self.address(id), "GET", path).await
    }

    /// Fetches `/metrics` from a running replica.
    pub async fn metrics(&self, id: ReplicaId) -> Samples {
        let page = self.page(id, "/metrics").await.unwrap_or_else(|| panic!("replica {id} does not serve /metrics"));
        Samples::parse(&page.body)
    }

    /// Waits until a replica's metrics satisfy `predicate`.
    pub async fn wait_for_metrics(&self, id: ReplicaId, condition: &str, predicate: impl Fn(&Samples) -> bool) -> Samples {
        let condition = format!("the metrics of replica {id}: {condition}");
        eventually(&condition, async || Some(self.metrics(id).await).filter(&predicate)).await
    }

    /// Waits until a replica's `/readyz` returns `status` with a body that contains `text`.
    pub async fn wait_for_readiness(&self, id: ReplicaId, status: u16, text: &str) {
        let condition = format!("replica {id} responds with {status}, {text:?}");
        let matches = |page: &Page| page.status == status && page.body.contains(text);
        eventually(&condition, async || self.page(id, "/readyz").await.filter(&matches)).await;
    }

    /// Fetches `/status` from a running replica.
    pub async fn status(&self, id: ReplicaId) -> StatusPage {
        let page = self.page(id, "/status").await.unwrap_or_else(|| panic!("replica {id} does not serve /status"));
        serde_json::from_str(&page.body).unwrap_or_else(|error| panic!("{error} in {}", page.body))
    }
}
