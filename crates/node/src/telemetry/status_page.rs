//! The JSON document served at `/status`.

#![allow(missing_docs, reason = "the fields are described in the manual")]

use crate::clock::millis;
use crate::shared::core_status::{ReplicaStatus, StatusDetails};
use crate::telemetry::inspector::Inspector;
use pbft_message::ReplicaId;
use pbft_protocol::agreement::{NonVotingReason, PeerProgress};
use pbft_text::escape_json;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The document served at `/status`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StatusPage {
    pub replica: ReplicaId,
    pub cluster: String,
    cluster_name: String,
    version: String,
    pid: u32,
    /// Milliseconds since the Unix epoch, by this replica's clock.
    time_ms: u64,
    uptime_ms: u64,
    pub ready: bool,
    /// The reason why the replica is not ready, as text.
    unready: Option<String>,
    /// One of `starting`, `primary`, `backup` and `learner`.
    pub role: String,
    view: u64,
    active: bool,
    view_changes: u64,
    /// The alarm that stopped the replica from voting.
    alarm: Option<String>,
    pub executed: u64,
    pub stable_checkpoint: u64,
    state_root: Option<String>,
    requests_executed: u64,
    operations_executed: u64,
    /// `None` until recovery has finished.
    progress: Option<ProgressPart>,
    pub peers: Vec<PeerPart>,
    clients: ClientsPart,
    queues: BTreeMap<String, Occupancy>,
    pub disk: DiskPart,
    evidence: Vec<EvidencePart>,
    refused: BTreeMap<String, u64>,
}

/// The page with the fields that were added after its release.
#[derive(Serialize)]
struct Document {
    #[serde(flatten)]
    page: StatusPage,
    epoch: u64,
}

/// Details of the progress of agreement.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct ProgressPart {
    primary: ReplicaId,
    committed: u64,
    executed_elsewhere: u64,
    high_watermark: u64,
    /// The checkpoint whose state is being fetched.
    transferring: Option<u64>,
    timeout_ms: u64,
    /// The reason why the replica suspects the primary.
    suspicion: Option<String>,
    /// Age of the oldest request for which the primary is being timed.
    request_owed_ms: u64,
    /// Time until each running timer expires.
    timers_ms: BTreeMap<String, u64>,
    held: BTreeMap<String, Occupancy>,
}

/// The current size and the limit of a queue or buffer.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Occupancy {
    length: usize,
    limit: usize,
}

/// The local view of another replica.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PeerPart {
    replica: ReplicaId,
    pub up: bool,
    /// Time since the peer's last message; `None` if it has sent none.
    pub silent_ms: Option<u64>,
    round_trip_us: Option<u64>,
    sent_bytes: u64,
    received_bytes: u64,
    refused: u64,
    /// This and the next three fields come from the peer's last STATUS; `None` before the first.
    pub view: Option<u64>,
    active: Option<bool>,
    pub executed: Option<u64>,
    stable_checkpoint: Option<u64>,
    suspects_primary: bool,
}

/// Totals over all clients.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct ClientsPart {
    connections: usize,
    limit: usize,
    sent_bytes: u64,
    received_bytes: u64,
}

/// The journal's disk.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DiskPart {
    pub full: bool,
    free_bytes: Option<u64>,
    size_bytes: Option<u64>,
    journal_bytes: u64,
    syncs: u64,
}

/// One piece of evidence of Byzantine behaviour.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct EvidencePart {
    accused: ReplicaId,
    kind: String,
}

/// Renders the document.
pub fn page(inspector: &Inspector) -> String {
    // Serialization cannot fail: all map keys are strings.
    let text =
        serde_json::to_string_pretty(&Document { page: status(inspector), epoch: inspector.chain().epoch().0 }).unwrap_or_default();
    escape_json(&text) + "\n"
}

fn status(inspector: &Inspector) -> StatusPage {
    let readers = &inspector.readers;
    let status = readers.status.current().clone();
    let details = readers.status.details().clone();
    let unready = inspector.unready();
    StatusPage {
        replica: inspector.replica(),
        cluster: inspector.chain().cluster_id().to_string(),
        cluster_name: inspector.members().display_name(),
        version: crate::VERSION.to_owned(),
        pid: std::process::id(),
        time_ms: millis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()),
        uptime_ms: millis(inspector.started_at.elapsed().unwrap_or_default()),
        ready: unready.is_none(),
        unready: unready.map(|reason| reason.to_string()),
        role: role(inspector, &status, details.as_ref()).to_owned(),
        view: status.view.0,
        active: status.appears_active(),
        view_changes: status.view_changes,
        alarm: status.alarm(),
        executed: inspector.executed().0,
        stable_checkpoint: status.stable_checkpoint.0,
        state_root: status.state_root.map(|root| root.to_string()),
        requests_executed: readers.meters.requests_executed.get(),
        operations_executed: readers.meters.operations_executed.get(),
        peers: peers(inspector, details.as_ref()),
        progress: details.as_ref().map(|details| progress(details, inspector.clock.now().monotonic)),
        clients: clients(inspector),
        queues: inspector
            .queues()
            .iter()
            .map(|queue| (queue.name.to_owned(), Occupancy { length: queue.length(), limit: queue.limit }))
            .collect(),
        disk: disk(inspector),
        evidence: evidence(inspector),
        refused: inspector.refused(),
    }
}

fn role(inspector: &Inspector, status: &ReplicaStatus, details: Option<&StatusDetails>) -> &'static str {
    match details {
        None => "starting",
        Some(_) if status.non_voting == Some(NonVotingReason::Learner) => "learner",
        Some(details) if details.progress.primary == inspector.replica() => "primary",
        Some(_) => "backup",
    }
}

fn progress(details: &StatusDetails, now: Duration) -> ProgressPart {
    let progress = &details.progress;
    let held = details.held.named().into_iter().zip(details.bounds.named());
    ProgressPart {
        primary: progress.primary,
        committed: progress.committed.0,
        executed_elsewhere: progress.executed_elsewhere.0,
        high_watermark: progress.high_watermark.0,
        transferring: progress.transferring.map(|target| target.0),
        timeout_ms: millis(progress.timeout),
        suspicion: progress.suspicion.map(|reason| reason.to_string()),
        request_owed_ms: progress.watched_since.map_or(0, |since| millis(now.saturating_sub(since))),
        timers_ms: details
            .timers
            .iter()
            .map(|(timer, deadline)| (timer.name().to_owned(), millis(deadline.saturating_sub(now))))
            .collect(),
        held: held.map(|((what, length), (_, limit))| (what.to_owned(), Occupancy { length, limit })).collect(),
    }
}

fn peers(inspector: &Inspector, details: Option<&StatusDetails>) -> Vec<PeerPart> {
    let reported: BTreeMap<ReplicaId, &PeerProgress> =
        details.iter().flat_map(|details| &details.peers).map(|peer| (peer.replica, peer)).collect();
    let refused = inspector.readers.refusals.by_replica();
    let part = |(replica, key)| {
        let (usage, progress) = (inspector.usage(Some(key)), reported.get(&replica));
        let status = progress.and_then(|progress| progress.status.as_ref());
        PeerPart {
            replica,
            up: usage.up > 0,
            silent_ms: inspector.silent_for(replica).map(millis),
            round_trip_us: usage.round_trip.and_then(|time| u64::try_from(time.as_micros()).ok()),
            sent_bytes: usage.traffic.sent_bytes,
            received_bytes: usage.traffic.received_bytes,
            refused: refused.get(&replica).copied().unwrap_or(0),
            view: status.map(|status| status.view.0),
            active: status.map(|status| status.active),
            executed: status.map(|status| status.executed.0),
            stable_checkpoint: status.map(|status| status.low_watermark.0),
            suspects_primary: progress.is_some_and(|progress| progress.suspects),
        }
    };
    inspector.peers().map(part).collect()
}

fn clients(inspector: &Inspector) -> ClientsPart {
    let usage = inspector.usage(None);
    ClientsPart {
        connections: usage.up,
        limit: inspector.client_connections,
        sent_bytes: usage.traffic.sent_bytes,
        received_bytes: usage.traffic.received_bytes,
    }
}

fn disk(inspector: &Inspector) -> DiskPart {
    let readers = &inspector.readers;
    let space = inspector.disk.space();
    DiskPart {
        full: inspector.is_disk_full(),
        free_bytes: space.map(|space| space.free_bytes),
        size_bytes: space.map(|space| space.size_bytes),
        journal_bytes: readers.journal.bytes(),
        syncs: readers.meters.journal_syncs.get(),
    }
}

fn evidence(inspector: &Inspector) -> Vec<EvidencePart> {
    let held = inspector.readers.evidence.current();
    let part =
        |evidence: &pbft_message::Evidence| EvidencePart { accused: evidence.accused().0, kind: evidence.kind().name().to_owned() };
    held.iter().map(part).collect()
}
