//! The events of `pbft devnet`. With `-o json`, each is printed as one line.

use super::program_output::ProgramLine;
use crate::hints::sample_calls;
use crate::{Cluster, ClusterStatus};
use pbft_byzantine::Lie;
use pbft_message::{EvidenceKind, Genesis, ReplicaId, ReplicaReport};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// A devnet event.
#[derive(Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Event {
    /// All replicas respond. This is always the first event.
    Ready {
        /// The directory that contains all homes.
        home: PathBuf,
        /// The clients' homes.
        clients: Vec<PathBuf>,
        /// The replicas.
        replicas: Vec<StartedReplica>,
        /// The gateway's URL, with `--etcd`.
        #[serde(skip_serializing_if = "Option::is_none")]
        etcd: Option<String>,
        /// The live view's URL with its token, with `--web`.
        #[serde(skip_serializing_if = "Option::is_none")]
        web: Option<String>,
    },
    /// A replica's process exited unexpectedly.
    ReplicaExited {
        /// The replica.
        replica: ReplicaId,
        /// The exit status and the last log line.
        reason: String,
    },
    /// A replica is proven to have lied. Printed once for each replica and kind.
    Evidence {
        /// The replica's current id.
        replica: ReplicaId,
        /// The offence.
        kind: EvidenceKind,
    },
    /// The service program has printed a line, has failed, or starts again.
    Program(ProgramLine),
    /// The replicas' status, once a second.
    Status {
        /// One entry per replica.
        replicas: Vec<ReplicaStatus>,
    },
}

/// A replica's entry in the `ready` event.
#[derive(Serialize)]
pub struct StartedReplica {
    replica: ReplicaId,
    pid: Option<u32>,
    address: String,
    home: PathBuf,
}

/// A replica's entry in the `status` event.
#[derive(Clone, Debug, Serialize)]
pub struct ReplicaStatus {
    /// The replica.
    pub replica: ReplicaId,
    /// Whether the replica responded.
    pub reachable: bool,
    /// The replica's strategy, if it lies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lie: Option<String>,
    /// The replica's report, if it responded.
    #[serde(flatten)]
    pub state: Option<ReplicaState>,
}

/// The displayed part of a replica's report.
#[derive(Clone, Debug, Serialize)]
pub struct ReplicaState {
    pub pid: u32,
    pub role: &'static str,
    pub view: u64,
    pub active: bool,
    pub executed: u64,
    pub stable_checkpoint: u64,
    pub peers_up: usize,
    pub requests_per_second: u64,
}

/// Computes request rates. Stores each replica's last sample: process ID, executed requests and time.
#[derive(Default)]
pub struct Rates(BTreeMap<ReplicaId, (u32, u64, Instant)>);

impl Rates {
    /// Requests per second since the same process last reported; 0 for its first report.
    fn rate(&mut self, report: &ReplicaReport) -> u64 {
        let now = Instant::now();
        match self.0.insert(report.replica, (report.pid, report.requests_executed, now)) {
            Some((pid, executed, then)) if pid == report.pid => {
                let more = report.requests_executed.saturating_sub(executed);
                (more as f64 / now.duration_since(then).as_secs_f64().max(0.001)).round() as u64
            }
            _ => 0,
        }
    }
}

impl Event {
    /// Builds the `ready` event.
    pub fn ready(cluster: &Cluster, etcd: Option<String>, web: Option<String>) -> Self {
        let started = |replica| StartedReplica {
            replica,
            pid: cluster.pid(replica),
            address: cluster.addresses.get(replica.0 as usize).map(ToString::to_string).unwrap_or_default(),
            home: absolute(&cluster.home(replica)),
        };
        Self::Ready {
            home: cluster.homes.first().and_then(|home| home.parent()).map(absolute).unwrap_or_default(),
            clients: cluster.client_homes.iter().map(|home| absolute(home)).collect(),
            replicas: cluster.replicas().map(started).collect(),
            etcd,
            web,
        }
    }
}

/// Builds the entries of a `status` event, one for each current member.
pub fn status(
    members: &Genesis,
    status: &ClusterStatus,
    liars: &BTreeMap<ReplicaId, Lie>,
    rates: &mut Rates,
) -> Vec<ReplicaStatus> {
    let mut state = |report: &ReplicaReport| ReplicaState {
        pid: report.pid,
        role: if members.primary(report.view) == report.replica { "primary" } else { "backup" },
        view: report.view.0,
        active: report.active,
        executed: report.executed.0,
        stable_checkpoint: report.stable_checkpoint.0,
        peers_up: report.peers_up.len(),
        requests_per_second: rates.rate(report),
    };
    let line = |replica| {
        let state = status.reports.get(&replica).map(&mut state);
        ReplicaStatus { replica, reachable: state.is_some(), lie: liars.get(&replica).map(Lie::to_string), state }
    };
    members.replica_ids().map(line).collect()
}

/// Example client commands, ready to paste into a shell.
pub fn client_commands(cluster: &Cluster) -> Vec<String> {
    let program = std::env::current_exe().map_or_else(|_| "pbft".to_owned(), |path| quoted(&path));
    let home = cluster.client_homes.first().map(|home| quoted(&absolute(home))).unwrap_or_default();
    sample_calls(&program, &home, pbft_services::kv::is_store(&cluster.genesis))
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Quotes a path for the shell, if necessary.
pub fn quoted(path: &Path) -> String {
    let text = path.display().to_string();
    let plain = |char: char| char.is_ascii_alphanumeric() || "/._-+".contains(char);
    if text.chars().all(plain) { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_quoted_for_the_shell() {
        assert_eq!(quoted(Path::new("/home/ann/net-1")), "/home/ann/net-1");
        assert_eq!(quoted(Path::new("/my net/it's")), r"'/my net/it'\''s'");
    }

    #[test]
    fn events_have_their_documented_shape() {
        let line = ReplicaStatus { replica: ReplicaId(2), reachable: false, lie: None, state: None };
        let text = serde_json::to_value(Event::Status { replicas: vec![line] }).unwrap();
        assert_eq!(text, serde_json::json!({ "event": "status", "replicas": [{ "replica": 2, "reachable": false }] }));
        let text = serde_json::to_value(Event::ReplicaExited { replica: ReplicaId(1), reason: "why".to_owned() }).unwrap();
        assert_eq!(text, serde_json::json!({ "event": "replica_exited", "replica": 1, "reason": "why" }));
    }
}
