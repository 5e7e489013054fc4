//! The information that a devnet gives the monitor in addition to the replicas' reports.

use pbft_byzantine::Lie;
use pbft_message::{Chain, ReplicaId};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The knowledge that a devnet has beyond its replicas' reports.
pub trait Supervisor {
    fn local(&self, chain: &Chain) -> Local;
    /// The replicas to which the message with this signature was sent.
    fn recipients(&self, signature: &str) -> BTreeSet<ReplicaId>;
    /// Reports the batches a second and the last executed sequence number.
    fn set_rate(&self, rate: u64, executed: u64);
    /// The latencies of its own requests since the last call.
    fn take_latencies(&self) -> Vec<Duration>;
}

/// The state of a devnet's processes and links, with the ids of the current epoch.
pub struct Local {
    /// The members that the devnet started.
    pub(crate) replicas: BTreeMap<ReplicaId, LocalReplica>,
    pub(crate) cut: BTreeSet<(ReplicaId, ReplicaId)>,
    pub(crate) load: bool,
    pub(crate) busy: Option<String>,
}

pub(crate) struct LocalReplica {
    pub(crate) process: ProcessState,
    pub(crate) lie: Option<Lie>,
    pub(crate) is_traced: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ProcessState {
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
