//! The wishes for later views that each replica has sent and heard of (R10).

use pbft_message::{ReplicaId, View};
use std::collections::{BTreeMap, BTreeSet};

/// The wishes and view changes of the correct replicas since the run began.
#[derive(Clone, Debug, Default)]
pub struct Suspicions {
    /// The number of times that each replica suspected a primary, or left a view other than by rotation.
    pub counts: BTreeMap<u32, u64>,
    /// The highest view that any of them requested or entered.
    pub highest: View,
    /// The view that each replica last wished for.
    pub wished: BTreeMap<u32, View>,
    /// For each replica, the highest wish of each peer that has reached it since its last start.
    pub heard: BTreeMap<u32, BTreeMap<ReplicaId, View>>,
    /// The replicas at which a peer's VIEW-CHANGE has overtaken its wish, so that they take rotation for a resignation. The daemon's
    /// lanes keep their order, but the simulated network does not.
    pub misled: BTreeSet<u32>,
    /// For each replica, the correct replicas that have ever avoided it.
    pub avoiders: BTreeMap<ReplicaId, BTreeSet<u32>>,
    /// The number of states that each replica fetched and installed.
    pub installs: BTreeMap<u32, u64>,
}
