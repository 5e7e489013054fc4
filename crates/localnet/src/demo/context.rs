//! The state that the demo's acts share, and their helpers for waiting on the cluster.

use super::checks::Checks;
use super::load::Writer;
use super::narrator::Narrator;
use super::progress::{POLL_INTERVAL, Progress, STALL_LIMIT, while_answered};
use crate::testnet::cluster::{free_ports, make_cluster, start_replica};
use crate::{Cluster, ClusterStatus, History};
use pbft_admin::ceremony::profile::Tuning;
use pbft_admin::ceremony::service_options::ServiceOptions;
use pbft_admin::diagnosis::doctor::observation::name_replicas;
use pbft_client::Client;
use pbft_crypto::Digest;
use pbft_message::{ReplicaId, SequenceNumber, View};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::escape_path;
use std::ops::ControlFlow::{self, Break, Continue};
use std::path::Path;
use std::time::{Duration, Instant};

const REPLICAS: u32 = 4;
const CLIENTS: u32 = 4;
/// Views count as progress up to this one, because they rise for ever under load. The demo usually needs fewer than ten.
const MAX_VIEW: u64 = 200;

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
            let client = connect(&cluster, number as usize)?;
            writers.push(Writer::new(client, number.into(), history.clone()));
        }
        let observer = connect(&cluster, 0)?;
        let mut context = Self { cluster, writers, history, checks: Checks::default(), narrator, liar: None, observer };
        let all: Vec<ReplicaId> = context.cluster.replicas().collect();
        context.wait_until_ready(&all).await?;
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

    /// The highest sequence number in the clients' answers.
    pub fn last_answered_batch(&self) -> u64 {
        self.history.answers().iter().map(|answer| answer.sequence.0).max().unwrap_or_default()
    }

    /// Queries the replicas until `check` breaks with a value. Until then it returns a count, which must keep rising and be bounded.
    ///
    /// `replicas` and `action` describe the wait in its error. A replica that exits by itself fails the wait at once.
    pub async fn wait_for<T>(
        &mut self,
        replicas: &[ReplicaId],
        action: &str,
        mut check: impl AsyncFnMut(&Self, &ClusterStatus) -> ControlFlow<T, u64>,
    ) -> Result<T, Failure> {
        let awaited = format!("{} {action}", name_replicas(replicas.iter().copied()));
        let mut progress = Progress::new(Instant::now());
        loop {
            if let Some((replica, why)) = self.cluster.take_exited() {
                return Err(Failure::io(format!("replica {replica} {why}")));
            }
            let mut status = ClusterStatus::query(&self.observer, progress.query_timeout()).await;
            // A report may come from a process that has since been replaced.
            status.reports.retain(|replica, report| self.cluster.pid(*replica) == Some(report.pid));
            match check(self, &status).await {
                Break(value) => return Ok(value),
                Continue(count) => progress.observe(Instant::now(), count, &awaited)?,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until `replicas` are active in the same view, which must be later than `above` if that is given. Returns the view.
    pub async fn wait_for_view(&mut self, replicas: &[ReplicaId], above: Option<View>) -> Result<View, Failure> {
        let check = async |_: &Self, status: &ClusterStatus| {
            let common = status.common_view(replicas).filter(|view| Some(*view) > above);
            common.map_or_else(|| Continue(lowest_view(status, replicas)), Break)
        };
        self.wait_for(replicas, "to enter a common view", check).await
    }

    /// Waits until a common stable checkpoint covers everything that `replicas` have executed. Returns it with its state root.
    pub async fn wait_for_checkpoint(&mut self, replicas: &[ReplicaId]) -> Result<(SequenceNumber, Digest), Failure> {
        self.observer.request_checkpoint().await;
        let goal = self.last_answered_batch();
        let check = async |_: &Self, status: &ClusterStatus| {
            status.common_checkpoint(replicas).map_or_else(|| Continue(slowest(status, replicas).min(goal)), Break)
        };
        self.wait_for(replicas, "to have the same state root at a stable checkpoint", check).await
    }

    /// Waits for `count` more answers.
    pub async fn wait_for_answers(&self, count: usize) -> Result<(), Failure> {
        let goal = self.history.count().saturating_add(count);
        let answered = async {
            while self.history.count() < goal {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        while_answered(&self.history, answered).await
    }

    /// Prints and records a check that has passed.
    pub fn pass(&mut self, name: &'static str, detail: String, time: Option<Duration>) {
        self.narrator.print(&format!("  ✓ {detail}"));
        self.checks.pass(name, detail, time);
    }

    /// Like [`pass`](Self::pass) if `outcome` is `Ok`. Otherwise it returns the failure that ends the demo.
    pub fn check(&mut self, name: &'static str, outcome: Result<String, String>, time: Option<Duration>) -> Result<(), Failure> {
        let detail = outcome.map_err(|problem| Failure::new(ExitCode::No, "CheckFailed", problem))?;
        self.pass(name, detail, time);
        Ok(())
    }
}

/// The last batch that all `replicas` have executed.
pub fn slowest(status: &ClusterStatus, replicas: &[ReplicaId]) -> u64 {
    let executed = |replica| status.reports.get(replica).map_or(0, |report| report.executed.0);
    replicas.iter().map(executed).min().unwrap_or_default()
}

/// The view that all `replicas` have reached, as a measure of progress.
pub fn lowest_view(status: &ClusterStatus, replicas: &[ReplicaId]) -> u64 {
    let view = |replica| status.reports.get(replica).map_or(0, |report| report.view.0);
    replicas.iter().map(view).min().unwrap_or_default().min(MAX_VIEW)
}

/// Connects a genesis client, whose timeout leaves time for a slow machine.
fn connect(cluster: &Cluster, number: usize) -> Result<Client, Failure> {
    let keys = cluster.client_keys(number).map_err(Failure::configuration)?;
    cluster.connect(keys, STALL_LIMIT).map_err(Failure::io)
}
