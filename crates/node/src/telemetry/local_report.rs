//! The JSON document served at `/report`, which `pbft status`, `top` and `doctor` read when given a replica's home.

use crate::shared::core_status::ReplicaStatus;
use crate::telemetry::healthcheck::get;
use crate::telemetry::inspector::Inspector;
use pbft_crypto::Digest;
use pbft_message::{
    Epoch, FastPathReport, HandOff, Lie, LinkReport, ReplicaId, ReplicaReport, SequenceNumber, TimeoutReport, View,
};
use pbft_protocol::agreement::PeerProgress;
use pbft_protocol::service::Usage;
use serde::{Deserialize, Serialize};
use std::io;
use std::net::SocketAddr;

/// A replica's report on itself and its knowledge of the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalReport {
    /// The cluster id.
    pub cluster: Digest,
    /// The report that the replica also sends to clients.
    pub report: ReplicaReport,
    /// The peers that have sent their status.
    pub peers: Vec<PeerStatus>,
    /// The faults for which the replica holds verified evidence.
    pub lies: Vec<Lie>,
    /// The replica's round-trip times.
    pub links: LinkReport,
    /// The hand-offs that lead to the replica's epoch.
    pub hand_offs: Vec<HandOff>,
    /// The size of the service's state, if it reports one.
    pub usage: Option<Usage>,
    /// The paths on which its most recent batches were committed.
    pub fast_path: FastPathReport,
    /// Its timeout. A replica that is starting gives the default value.
    pub timeout: TimeoutReport,
    /// The ids of the proposals that are pending at the replica.
    pub pending_proposals: Vec<Digest>,
    /// The replicas that are proven to have lied in earlier epochs, with their ids in those.
    pub past_liars: Vec<(Epoch, ReplicaId)>,
}

/// The last status that a peer sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerStatus {
    /// The peer.
    pub replica: ReplicaId,
    /// Its view.
    pub view: View,
    /// Whether it has entered the view, or is in an ordinary hand-over to it.
    pub active: bool,
    /// Its last executed sequence number.
    pub executed: SequenceNumber,
    /// The sequence number of its stable checkpoint.
    pub stable_checkpoint: SequenceNumber,
    /// Whether it votes.
    pub votes: bool,
    /// Whether it is waiting for a quorum to report its earlier votes.
    pub recovering: bool,
}

/// Fetches the document from the replica whose HTTP address is `address`. Blocks for a few seconds at most.
pub fn local_report(address: SocketAddr) -> io::Result<LocalReport> {
    match get(address, "/report")? {
        (true, body) => Ok(serde_json::from_str(&body)?),
        (false, _) => Err(io::Error::new(io::ErrorKind::Unsupported, "the server has no such page: it may be an older pbftd")),
    }
}

/// Renders the document.
pub(super) fn page(inspector: &Inspector) -> String {
    let own = inspector.readers.status.current().clone();
    let details = inspector.readers.status.details().clone();
    let peers = details.iter().flat_map(|details| &details.peers).filter_map(|peer| peer_status(peer, &own)).collect();
    let lies = inspector.lies();
    let document = LocalReport {
        cluster: inspector.chain().cluster_id(),
        report: inspector.report(),
        peers,
        lies,
        links: inspector.link_report(),
        hand_offs: inspector.chain().hand_offs().to_vec(),
        usage: inspector.readers.meters.usage.get(),
        fast_path: inspector.fast_path_report(),
        timeout: inspector.timeout_report(),
        pending_proposals: inspector.readers.postings.pending_proposals(),
        past_liars: inspector.readers.evidence.past().iter().map(|(epoch, evidence)| (*epoch, evidence.accused().0)).collect(),
    };
    // Serialization cannot fail: all keys are strings.
    serde_json::to_string(&document).unwrap_or_default() + "\n"
}

fn peer_status(peer: &PeerProgress, own: &ReplicaStatus) -> Option<PeerStatus> {
    let status = peer.status.as_ref()?;
    Some(PeerStatus {
        replica: peer.replica,
        view: status.view,
        active: status.active || (own.is_rotating && status.view == own.view),
        executed: status.executed,
        stable_checkpoint: status.low_watermark,
        votes: status.votes,
        recovering: status.asks.is_some(),
    })
}
