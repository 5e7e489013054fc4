//! Reads a cluster's state from one replica's HTTP endpoint.

use super::error::ObserverError;
use pbft_crypto::Digest;
use pbft_message::{Chain, Condition, Epoch, HandOff, ReplicaId, ReplicaReport};
use pbft_node::{LocalReport, PeerStatus, ReplicaConfig, local_report};
use std::cell::RefCell;
use std::collections::BTreeMap;

/// The non-voting reason of a peer that has not given one.
pub const NOT_VOTING: &str = "not voting";

/// A peer that has been silent for this long is considered down.
pub(crate) const MAX_SILENCE_MS: u64 = 3_000;

/// A replica that is asked over HTTP, which needs none of its keys.
pub struct LocalReplica {
    /// The chain and the id that the replica last reported.
    place: RefCell<(Chain, ReplicaId)>,
    pub(crate) config: ReplicaConfig,
}

impl LocalReplica {
    /// The replica with this configuration. `chain` holds its genesis, and any hand-offs that are already known.
    pub const fn new(config: ReplicaConfig, chain: Chain) -> Self {
        Self { place: RefCell::new((chain, config.replica)), config }
    }

    pub(crate) fn chain(&self) -> Chain {
        self.place.borrow().0.clone()
    }

    pub(crate) fn id(&self) -> ReplicaId {
        self.place.borrow().1
    }

    pub(crate) fn learn_hand_offs(&self, hand_offs: &[HandOff]) {
        if let Ok(longer) = self.chain().extend(hand_offs) {
            self.place.borrow_mut().0 = longer;
        }
    }

    /// Adopts the document's epoch if it is this replica's. After a change, the id in `config.toml` proves nothing.
    fn adopt(&self, local: &LocalReport) -> bool {
        let is_own = local.cluster == self.chain().cluster_id()
            && (local.report.replica == self.config.replica || !local.hand_offs.is_empty());
        let chain = self.chain().extend(&local.hand_offs).ok().and_then(|chain| chain.up_to(Epoch(local.hand_offs.len() as u64)));
        chain.filter(|_| is_own).map(|chain| self.place.replace((chain, local.report.replica))).is_some()
    }

    /// Fetches the replica's document, and checks that it comes from this replica.
    pub(crate) async fn fetch(&self) -> Result<LocalReport, ObserverError> {
        let (replica, address) = (self.id(), self.config.http_address());
        let problem = match tokio::task::spawn_blocking(move || local_report(address)).await? {
            Ok(local) if self.adopt(&local) => return Ok(local),
            Ok(local) => format!("the server is replica {} of cluster {}", local.report.replica, local.cluster.short()),
            Err(error) => error.to_string(),
        };
        Err(ObserverError::Unreachable { replica, address, problem })
    }

    /// The replica's own report, and one for each peer that it hears from.
    pub(crate) async fn reports(&self) -> Result<Reports, ObserverError> {
        self.fetch().await.map(reports)
    }
}

fn reports(LocalReport { report: own, peers, .. }: LocalReport) -> Reports {
    let is_heard = |status: &&PeerStatus| {
        let peer = own.condition.peers.iter().find(|peer| peer.replica == status.replica);
        peer.is_some_and(|peer| peer.up && peer.silent.is_some_and(|silent| silent < MAX_SILENCE_MS))
    };
    let mut reports: Reports = peers.iter().filter(is_heard).map(|peer| (peer.replica, peer_report(peer, &own))).collect();
    reports.insert(own.replica, own);
    reports
}

/// A report with a peer's view and progress. The values that checks compare between replicas, such as versions and clocks, are
/// unknown and copied from `own`, so that they cause no findings.
fn peer_report(peer: &PeerStatus, own: &ReplicaReport) -> ReplicaReport {
    let silence = (!peer.votes).then(|| if peer.recovering { "recovering" } else { NOT_VOTING }.to_owned());
    let Condition { clock, clock_drift, commits, .. } = own.condition;
    ReplicaReport {
        replica: peer.replica,
        view: peer.view,
        active: peer.active,
        executed: peer.executed,
        stable_checkpoint: peer.stable_checkpoint,
        // A stable checkpoint's certificate fixes its root.
        state_root: if peer.stable_checkpoint == own.stable_checkpoint { own.state_root } else { Digest::ZERO },
        learner: false,
        alarm: None,
        evidence: 0,
        disk_full: false,
        refused: Vec::new(),
        condition: Condition { silence, clock, clock_drift, commits, ..Condition::default() },
        ..own.clone()
    }
}

/// The unverified reports of the replicas that answered.
pub type Reports = BTreeMap<ReplicaId, ReplicaReport>;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::doctor::fixture::without;
    use pbft_message::{FastPathReport, LinkReport, ReplicaId, SequenceNumber, TimeoutReport, View};
    use pbft_node::PeerStatus;

    #[test]
    fn only_the_peers_that_are_still_heard_get_a_report() {
        let report = without(&[3]).reports.remove(&ReplicaId(0)).unwrap();
        let peer = |id: u32| PeerStatus {
            replica: ReplicaId(id),
            view: View(0),
            active: true,
            executed: SequenceNumber(70),
            stable_checkpoint: SequenceNumber(64),
            votes: id != 2,
            recovering: false,
        };
        let links = LinkReport { base_timeout: 500, min_bandwidth: 1, round_trips: Vec::new() };
        let found = reports(LocalReport {
            usage: None,
            hand_offs: Vec::new(),
            cluster: Digest::ZERO,
            report,
            peers: (1..4).map(peer).collect(),
            lies: Vec::new(),
            links,
            fast_path: FastPathReport::default(),
            timeout: TimeoutReport::default(),
            pending_proposals: Vec::new(),
            past_liars: Vec::new(),
        });
        let rows: Vec<_> =
            found.values().map(|report| (report.replica.0, report.executed.0, report.condition.silence.as_deref())).collect();
        assert_eq!(rows, [(0, 64, None), (1, 70, None), (2, 70, Some(NOT_VOTING))]);
    }
}
