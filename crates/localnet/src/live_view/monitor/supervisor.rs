//! The information that a devnet gives the monitor in addition to the replicas' reports.

use pbft_message::{Chain, ReplicaId};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The knowledge that a devnet has beyond its replicas' reports.
#[derive(Clone, Copy)]
pub struct Supervisor<'a> {
    pub local: &'a dyn Fn(&Chain) -> Local,
    /// The replicas to which the message with this signature was sent.
    pub recipients: &'a dyn Fn(&str) -> BTreeSet<ReplicaId>,
    /// Receives the batches a second and the last executed sequence number.
    pub set_rate: &'a dyn Fn(u64, u64),
    /// The latencies of its own requests since the last call.
    pub take_latencies: &'a dyn Fn() -> Vec<Duration>,
}

/// The state of a devnet's processes and links, with the ids of the current epoch.
pub struct Local {
    /// The members that the devnet started.
    pub replicas: BTreeMap<ReplicaId, LocalReplica>,
    pub cut: BTreeSet<(ReplicaId, ReplicaId)>,
    pub load: bool,
    pub busy: Option<String>,
    pub strategies: Vec<KnownStrategy>,
}

/// A way to lie that the page offers.
#[derive(Serialize)]
pub struct KnownStrategy {
    pub name: &'static str,
    pub description: &'static str,
}

pub struct LocalReplica {
    pub process: ProcessState,
    pub lie: Option<String>,
    pub is_traced: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ProcessState {
    Running,
    Paused,
    Killed,
}

impl Local {
    /// Whether a replica is down or lying, or has too few links to form a quorum.
    pub(super) fn is_faulty(&self, id: ReplicaId, replicas: usize, quorum: usize) -> bool {
        let cut = self.cut.iter().filter(|(a, b)| *a == id || *b == id).count();
        let is_failing = |own: &LocalReplica| own.process != ProcessState::Running || own.lie.is_some();
        replicas.saturating_sub(cut) < quorum || self.replicas.get(&id).is_some_and(is_failing)
    }
}
