//! The state that the demo's acts share, and their helpers for waiting on the cluster.

use super::checks::Checks;
use super::load::Writer;
use super::narrator::Narrator;
use pbft_ceremony::profile::Tuning;
use pbft_ceremony::service_options::ServiceOptions;
use pbft_client::Client;
use pbft_command::failure::Failure;
use pbft_command::output::escape_path;
use pbft_crypto::Digest;
use pbft_localnet::{Cluster, ClusterStatus, History, QUERY_TIMEOUT, wait_until};
use pbft_message::{ReplicaId, SequenceNumber, View};
use pbft_process::ExitCode;
use pbft_testnet::cluster::{direct_client, free_ports, make_cluster, start_replica};
use std::path::Path;
use std::time::Duration;

const REPLICAS: u32 = 4;
const CLIENTS: u32 = 4;
/// Time allowed for a start, a view change or a run of answers. Only a stuck cluster exceeds it.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(15);

/// The demo's cluster, clients and results so far.
pub struct Context {
    pub cluster: Cluster,
    pub writers: Vec<Writer>,
    pub history: History,
    pub checks: Checks,
    pub narrator: Narrator,
    /// The Byzantine replica, from act 3 until its eviction.
    pub liar: Option<ReplicaId>,
    /// The client that queries status and evidence.
    pub observer: Client,
}

impl Context {
    /// Creates a network in `home`, starts its replicas, all honest, and connects its clients.
    pub async fn set_up(home: &Path, narrator: Narrator) -> Result<Self, Failure> {
        narrator.print(&format!("{REPLICAS} replicas, each a process with its own keys and journal, in {}", escape_path(home)));
        narrator.step("starting the replicas");
        let mut cluster = make_cluster(
            home,
            free_ports(REPLICAS)?,
            None,
            CLIENTS,
            pbft_services::kv::NAME,
            ServiceOptions::default(),
            Tuning::default(),
        )?;
        for replica in cluster.replicas() {
            start_replica(&mut cluster, replica, None)?;
        }
        let history = History::default();
        let mut writers = Vec::new();
        for number in 0..CLIENTS {
            let client = direct_client(&cluster, number as usize)?;
            writers.push(Writer::new(client, number.into(), history.clone()));
        }
        let observer = direct_client(&cluster, 0)?;
        cluster.wait_until_connected(&observer, WAIT_TIMEOUT).await.map_err(Failure::io)?;
        let context = Self { cluster, writers, history, checks: Checks::default(), narrator, liar: None, observer };
        let all: Vec<ReplicaId> = context.cluster.replicas().collect();
        context.wait_for_view(&all, None).await?;
        for replica in all {
            context.narrator.print(&format!("  replica {replica}: process {}", context.cluster.pid(replica).unwrap_or_default()));
        }
        Ok(context)
    }

    pub fn writer(&self, number: usize) -> Result<&Writer, Failure> {
        self.writers.get(number).ok_or_else(|| Failure::configuration(format!("the demo has no client {number}")))
    }

    pub fn primary(&self, view: View) -> ReplicaId {
        self.cluster.genesis.primary(view)
    }

    /// All replicas except the liar.
    pub fn honest(&self) -> Vec<ReplicaId> {
        self.cluster.replicas().filter(|replica| Some(*replica) != self.liar).collect()
    }

    pub async fn status(&self) -> ClusterStatus {
        ClusterStatus::query(&self.observer, QUERY_TIMEOUT).await
    }

    /// Waits until `replicas` are active in the same view, which must be later than `above` if that is given. Returns the view.
    pub async fn wait_for_view(&self, replicas: &[ReplicaId], above: Option<View>) -> Result<View, Failure> {
        let view = async || self.status().await.common_view(replicas).filter(|view| Some(*view) > above);
        wait_until(WAIT_TIMEOUT, view).await.ok_or_else(|| {
            let message = format!("replicas {replicas:?} did not enter a common view within {WAIT_TIMEOUT:?}");
            Failure::new(ExitCode::No, "NoView", message)
        })
    }

    /// Waits until a common stable checkpoint covers everything that `replicas` have executed. Returns it with its state root.
    pub async fn wait_for_checkpoint(&self, replicas: &[ReplicaId], timeout: Duration) -> Option<(SequenceNumber, Digest)> {
        self.observer.request_checkpoint().await;
        wait_until(timeout, async || self.status().await.common_checkpoint(replicas)).await
    }

    /// Waits for `count` more answers. Returns false on timeout.
    pub async fn wait_for_answers(&self, count: usize) -> bool {
        let goal = self.history.count().saturating_add(count);
        wait_until(WAIT_TIMEOUT, async || (self.history.count() >= goal).then_some(())).await.is_some()
    }

    /// Prints and records the result of a check.
    pub fn check(&mut self, name: &'static str, outcome: Result<String, String>, time: Option<Duration>) {
        self.narrator.print(&match &outcome {
            Ok(detail) => format!("  ✓ {detail}"),
            Err(detail) => format!("  ✗ {detail}"),
        });
        self.checks.record(name, outcome, time);
    }
}
