//! The status report that a replica sends to monitoring tools.

use crate::{ReplicaId, SequenceNumber, View};
use pbft_crypto::Digest;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// A replica's status, for operators.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaReport {
    /// The replica.
    pub replica: ReplicaId,
    /// Its process id.
    pub pid: u32,
    /// The version of its binary.
    pub version: String,
    /// Its view.
    pub view: View,
    /// Whether it has entered the view, or is in an ordinary hand-over to it.
    pub active: bool,
    /// Whether it follows without voting (R16).
    pub learner: bool,
    /// The reason why it stopped voting permanently, if it did (R9, R12, R16).
    pub alarm: Option<String>,
    /// The last executed sequence number.
    pub executed: SequenceNumber,
    /// The sequence number of its stable checkpoint, which is the low watermark.
    pub stable_checkpoint: SequenceNumber,
    /// A digest of the service state and the client table at the stable checkpoint.
    pub state_root: Digest,
    /// The replicas that it is connected to.
    pub peers_up: Vec<ReplicaId>,
    /// The number of times that it left a view other than by rotation.
    pub view_changes: u64,
    /// The number of requests executed since it started.
    pub requests_executed: u64,
    /// The number of pieces of evidence that it holds.
    pub evidence: u64,
    /// Whether its disk is full. It cannot vote or save snapshots until space is freed.
    pub disk_full: bool,
    /// The number of refusals, by reason.
    pub refused: Vec<(String, u64)>,
    /// Details for troubleshooting.
    pub condition: Condition,
}

/// Diagnostic details of a replica. Times are in milliseconds unless stated otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    /// The reason why it is not ready, if any: a name and a description.
    pub unready: Option<(String, String)>,
    /// The reason why it does not vote, if any: `learner`, `halted`, `repairing` or `recovering`.
    pub silence: Option<String>,
    /// Its clock, in microseconds since 1970.
    pub clock: u64,
    /// The maximum lead of a proposed time over its clock, in microseconds (R3).
    pub clock_drift: u64,
    /// The highest sequence number that can be ordered before the next stable checkpoint (H).
    pub high_watermark: SequenceNumber,
    /// The number of its pending requests committed since it started, and their total latency in microseconds (R18).
    pub commits: (u64, u64),
    /// Every sequence number up to this one is committed, and its batch was received.
    pub committed: SequenceNumber,
    /// The highest sequence number that f + 1 peers report as executed.
    pub executed_elsewhere: SequenceNumber,
    /// The checkpoint whose state is being fetched (R14).
    pub transferring: Option<SequenceNumber>,
    /// The input that agreement is waiting for.
    pub awaited: Option<Awaited>,
    /// The reason why it suspects the primary, if it does (R10).
    pub suspicion: Option<String>,
    /// The longest time that a pending request has waited for the primary.
    pub owed: u64,
    /// The current timeout for the primary.
    pub timeout: u64,
    /// The running timers and their expiry times.
    pub timers: Vec<(String, u64)>,
    /// Free space and total size of the journal's disk, in bytes, if the system reports them.
    pub disk: Option<(u64, u64)>,
    /// Its view of each peer.
    pub peers: Vec<PeerReport>,
}

/// The input that a replica needs for the next step of agreement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Awaited {
    /// VIEW-CHANGEs for the view that it wants to enter. Holds the number received (R12).
    ViewChanges(u64),
    /// The primary's NEW-VIEW, after a quorum asked for the view (R13).
    NewView,
    /// The proposal for this sequence number. A request is pending, or a later sequence number has arrived.
    PrePrepare(SequenceNumber),
    /// The batch for this sequence number (R4).
    Batch(SequenceNumber),
    /// Its own clock: the time proposed at this sequence number is too far ahead of it (R3).
    Time(SequenceNumber),
    /// PREPAREs for this sequence number. Holds the number received, counting the primary's proposal (R5).
    Prepares(SequenceNumber, u64),
    /// COMMITs for this sequence number. Holds the number received (R6).
    Commits(SequenceNumber, u64),
    /// CHECKPOINTs for this executed sequence number. Holds the number of matching ones received (R9).
    Checkpoints(SequenceNumber, u64),
}

/// A peer as seen by the reporting replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerReport {
    /// The peer.
    pub replica: ReplicaId,
    /// Whether a connection is up.
    pub up: bool,
    /// The error of the last connection attempt. `None` if no attempt failed or if the peer is the side that dials.
    /// While a connection is up, `key_used_twice` if a second process connects with the peer's key.
    pub problem: Option<String>,
    /// Milliseconds since its last message. `None` if it never sent one.
    pub silent: Option<u64>,
    /// Whether it suspects the primary of the view that the reporting replica is in.
    pub suspects: bool,
}

/// A replica's measurements of its links, and the settings that must suit them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkReport {
    /// Its base timeout, in milliseconds.
    pub base_timeout: u64,
    /// Its minimum bandwidth, in bytes a second.
    pub min_bandwidth: u32,
    /// The shortest round trip seen on the connection to each connected peer, in microseconds. Load does not inflate it.
    pub round_trips: Vec<(ReplicaId, u64)>,
}

impl LinkReport {
    /// The round-trip time to `peer`, if it is connected.
    pub fn round_trip(&self, peer: ReplicaId) -> Option<Duration> {
        self.round_trips.iter().find(|(replica, _)| *replica == peer).map(|(_, micros)| Duration::from_micros(*micros))
    }
}

/// Counts the batches that a replica accepted, by the path on which they committed (R31). Null requests are not counted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FastPathReport {
    /// The number of batches that the prepares of all replicas committed.
    pub fast: u64,
    /// The number of batches that needed the COMMIT round.
    pub ordinary: u64,
    /// For each replica, the number of batches that were committed before its prepare had arrived.
    pub late: Vec<(ReplicaId, u64)>,
}

/// A replica's current timeout for the primary, and the reasons why it is raised. Times are in milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeoutReport {
    /// The current timeout.
    pub timeout: u64,
    /// The configured minimum.
    pub base_timeout: u64,
    /// The limit up to which measured delays raise the timeout. View changes can double it further.
    pub max_timeout: u64,
    /// Empty if the timeout is not raised, except that a slow signer is always listed.
    pub causes: Vec<TimeoutCause>,
    /// The usual time until a vote is durable, or 0 if the disk is quick. Clients pace their requests by it.
    pub sync_time: u64,
}

impl TimeoutReport {
    /// Whether the timeout is above `base_timeout`.
    pub const fn is_raised(&self) -> bool {
        self.timeout > self.base_timeout
    }

    /// Whether the timeout is above `max_timeout`.
    pub const fn exceeds_max(&self) -> bool {
        self.timeout > self.max_timeout
    }
}

/// A reason for a raised timeout. Times are in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum TimeoutCause {
    /// Lateness caused view changes. Holds the number of doublings.
    ViewChanges(u32),
    /// A recent sync of the journal took this long.
    SlowDisk(u64),
    /// The core's thread recently ran this late.
    BusyCpu(u64),
    /// A recent round trip to a quorum took this long.
    SlowLinks(u64),
    /// A signature by the replica's external signer takes this long.
    SlowSigner(u64),
}

impl TimeoutCause {
    /// The cause's stable name, for scripts.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::ViewChanges(_) => "view_changes",
            Self::SlowDisk(_) => "slow_disk",
            Self::BusyCpu(_) => "busy_cpu",
            Self::SlowLinks(_) => "slow_links",
            Self::SlowSigner(_) => "slow_signer",
        }
    }
}

impl fmt::Display for TimeoutCause {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ViewChanges(1) => write!(formatter, "view changes (1 doubling)"),
            Self::ViewChanges(doublings) => write!(formatter, "view changes ({doublings} doublings)"),
            Self::SlowDisk(time) => write!(formatter, "slow disk (a sync took {time} ms)"),
            Self::BusyCpu(time) => write!(formatter, "busy CPU (the replica ran {time} ms late)"),
            Self::SlowLinks(time) => write!(formatter, "slow links (a round trip to a quorum took {time} ms)"),
            Self::SlowSigner(time) => write!(formatter, "slow signer (a signature takes {time} ms)"),
        }
    }
}
