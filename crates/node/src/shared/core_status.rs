//! The progress of agreement, as the core publishes it.

use crate::shared::lag::Lag;
use crate::shared::publisher::{Publisher, lock};
use pbft_crypto::Digest;
use pbft_message::{FastPathReport, SequenceNumber, Status, TimeoutReport, View};
use pbft_protocol::agreement::{Alarm, Held, NonVotingReason, PeerProgress, Progress, ReadBarrier, RequestDelays, Timer};
use std::ops::Deref;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::watch;

/// Each part has its own lock, so that a reader of one does not delay the core's update of another.
#[derive(Debug, Default)]
pub struct CoreStatus {
    current: Mutex<ReplicaStatus>,
    entered_view: watch::Sender<View>,
    read_barrier: Mutex<Option<ReadBarrier>>,
    details: Mutex<Option<StatusDetails>>,
}

impl CoreStatus {
    pub fn current(&self) -> impl Deref<Target = ReplicaStatus> {
        lock(&self.current)
    }

    /// The last view that the core has entered.
    pub fn watch_entered_view(&self) -> watch::Receiver<View> {
        self.entered_view.subscribe()
    }

    /// The core's barrier for unordered reads (R21).
    pub fn read_barrier(&self) -> Option<ReadBarrier> {
        *lock(&self.read_barrier)
    }

    /// `None` until the core's first turn.
    pub fn details(&self) -> impl Deref<Target = Option<StatusDetails>> {
        lock(&self.details)
    }
}

impl Publisher<CoreStatus> {
    pub fn set_current(&self, status: ReplicaStatus) {
        if status.active && *self.entered_view.borrow() != status.view {
            self.entered_view.send_replace(status.view);
        }
        *lock(&self.current) = status;
    }

    pub fn set_read_barrier(&self, barrier: Option<ReadBarrier>) {
        *lock(&self.read_barrier) = barrier;
    }

    pub fn details_mut(&self) -> MutexGuard<'_, Option<StatusDetails>> {
        lock(&self.details)
    }
}

/// The replica's status, published by the core after each iteration of its loop.
#[derive(Clone, Debug, Default)]
pub struct ReplicaStatus {
    pub view: View,
    pub active: bool,
    /// Whether an ordinary hand-over to this view has begun only a moment ago.
    pub is_rotating: bool,
    pub non_voting: Option<NonVotingReason>,
    /// The alarm that stopped the replica from voting.
    pub halted: Option<Alarm>,
    pub executed: SequenceNumber,
    pub stable_checkpoint: SequenceNumber,
    pub state_root: Option<Digest>,
    pub view_changes: u64,
}

impl ReplicaStatus {
    /// Whether operators see the view as entered. An ordinary hand-over counts, or every rotation would look like an outage.
    pub const fn appears_active(&self) -> bool {
        self.active || self.is_rotating
    }

    /// Describes the alarm that stopped the replica from voting, and whether a repair is under way.
    pub fn alarm(&self) -> Option<String> {
        let under_repair = if let Some(NonVotingReason::Repairing(_)) = self.non_voting { "under repair: " } else { "" };
        self.halted.map(|alarm| format!("{under_repair}{alarm}"))
    }
}

/// The parts of the status that are expensive to collect, and so are refreshed less often.
#[derive(Clone, Debug)]
pub struct StatusDetails {
    /// Monotonic time of this refresh.
    pub at: Duration,
    pub lag: Lag,
    /// The STATUS sent in the hello of a new connection.
    pub status: Status,
    pub progress: Progress,
    pub held: Held,
    pub bounds: Held,
    /// The running timers and their deadlines.
    pub timers: Vec<(Timer, Duration)>,
    pub peers: Vec<PeerProgress>,
    /// Bytes of records that are not yet durable.
    pub journal_waiting: usize,
    pub delays: RequestDelays,
    pub recent_fast_path: FastPathReport,
    pub total_fast_path: FastPathReport,
    pub timeout: TimeoutReport,
}
