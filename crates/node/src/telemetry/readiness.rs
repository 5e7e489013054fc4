//! Decides whether a replica is ready, as reported by `/readyz`.

use crate::shared::core_status::{ReplicaStatus, StatusDetails};
use crate::shared::lag::Lag;
use crate::shared::watchdog::{STALL_TIMEOUT, Stall, Worker};
use crate::telemetry::slow_signer::SlowSigner;
use pbft_message::ProgramObstacle;
use pbft_protocol::agreement::{Alarm, NonVotingReason};
use std::time::Duration;

/// The inputs of the readiness decision.
pub struct ReadinessInputs<'a> {
    /// The current monotonic time.
    pub now: Duration,
    pub status: &'a ReplicaStatus,
    /// `None` until the core's loop has run once.
    pub details: Option<&'a StatusDetails>,
    /// Number of reachable replicas that vote or will vote after recovery, this one included.
    pub present: usize,
    pub quorum: usize,
    /// Whether the journal is waiting for free space.
    pub disk_full: bool,
    /// Whether the replica recovered without one of its chunk files.
    pub is_damaged: bool,
    /// A stall that the watchdog has found.
    pub stall: Option<Stall>,
    pub slow_signer: Option<SlowSigner>,
    pub program_obstacle: Option<ProgramObstacle>,
}

/// The reason why a replica is not ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unready {
    #[error("starting: the journal is being read")]
    Starting,
    #[error("{0}")]
    Stalled(Stall),
    #[error("halted: {0}")]
    Halted(Alarm),
    #[error("under repair: {0}")]
    Repairing(Alarm),
    #[error("recovering: waiting for a quorum to report this replica's earlier votes")]
    Recovering,
    #[error("the disk is full: this replica does not vote until space is freed")]
    DiskFull,
    #[error("no quorum: {present} of {quorum} required voting replicas are reachable")]
    NoQuorum { present: usize, quorum: usize },
    #[error("a view change is under way: waiting to enter view {view}, whose primary is replica {primary}")]
    ViewChange { view: u64, primary: u32 },
    #[error("behind: the state of checkpoint {0} is being fetched")]
    Transferring(u64),
    #[error("behind: a file of its state was damaged, and is being fetched with the state of checkpoint {0}")]
    Damaged(u64),
    #[error("behind: executed up to sequence number {executed}, and must reach {goal}")]
    Behind { executed: u64, goal: u64 },
    #[error("possibly behind: waiting for a quorum to report how far it has executed")]
    PossiblyBehind,
    #[error("{0}")]
    SlowSigner(SlowSigner),
    #[error("it votes, but runs no calls, because {0}")]
    Program(ProgramObstacle),
}

impl Unready {
    /// The reason's name, for metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            // It has its own name because the replica still votes.
            Self::Stalled(Stall { worker: Worker::Snapshot, .. }) => "snapshot_stalled",
            Self::Stalled(_) => "still",
            Self::Halted(_) => "halted",
            Self::Repairing(_) => "repairing",
            Self::Recovering => "recovering",
            Self::DiskFull => "disk_full",
            Self::NoQuorum { .. } => "no_quorum",
            Self::ViewChange { .. } => "view_change",
            Self::Transferring(_) => "transferring",
            Self::Damaged(_) => "damaged",
            Self::Behind { .. } | Self::PossiblyBehind => "behind",
            Self::SlowSigner(_) => "slow_signer",
            Self::Program(_) => "program",
        }
    }
}

/// The names of all reasons.
pub const REASONS: [&str; 14] = [
    "starting",
    "still",
    "snapshot_stalled",
    "halted",
    "repairing",
    "recovering",
    "disk_full",
    "no_quorum",
    "view_change",
    "transferring",
    "damaged",
    "behind",
    "slow_signer",
    "program",
];

impl ReadinessInputs<'_> {
    /// Returns the most serious reason why the replica is not ready, or `None`. A learner is ready when it is up to date, since
    /// it will never vote.
    pub fn unready(&self) -> Option<Unready> {
        let symptom = self.symptom()?;
        // These two threads run the core, which signs. A stalled executor more likely waits for its service.
        let may_be_signing = matches!(
            symptom,
            Unready::Behind { .. }
                | Unready::PossiblyBehind
                | Unready::Stalled(Stall { worker: Worker::Core | Worker::Ingress, .. })
        );
        Some(self.slow_signer.filter(|_| may_be_signing).map_or(symptom, Unready::SlowSigner))
    }

    fn symptom(&self) -> Option<Unready> {
        let Some(StatusDetails { at, lag, progress, .. }) = self.details else { return Some(Unready::Starting) };
        // The core's loop runs at least once a second, unless another thread or a full disk blocks it.
        let core = Stall { worker: Worker::Core, duration: self.now.saturating_sub(*at) };
        let stall = self.stall.into_iter().chain((core.duration > STALL_TIMEOUT && !self.disk_full).then_some(core)).min();
        match self.status.non_voting {
            Some(NonVotingReason::Halted(alarm)) => return Some(Unready::Halted(alarm)),
            _ if stall.is_some() => return stall.map(Unready::Stalled),
            Some(NonVotingReason::Repairing(alarm)) => return Some(Unready::Repairing(alarm)),
            _ if self.disk_full => return Some(Unready::DiskFull),
            _ if self.present < self.quorum => {
                return Some(Unready::NoQuorum { present: self.present, quorum: self.quorum });
            }
            Some(NonVotingReason::Recovering) => return Some(Unready::Recovering),
            Some(NonVotingReason::Learner) | None => {}
        }
        // A lag comes before a view change, because the tools count a replica in a view change as one that can vote.
        if let Some(target) = progress.transferring {
            return Some(if self.is_damaged { Unready::Damaged(target.0) } else { Unready::Transferring(target.0) });
        }
        match lag {
            Lag::Unknown => Some(Unready::PossiblyBehind),
            Lag::Behind(goal) => Some(Unready::Behind { executed: progress.executed.0, goal: goal.0 }),
            Lag::KeepsUp if self.status.appears_active() => self.program_obstacle.map(Unready::Program),
            Lag::KeepsUp => Some(Unready::ViewChange { view: progress.view.0, primary: progress.primary.0 }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_message::{ReplicaId, SequenceNumber, Status, View};
    use pbft_protocol::agreement::{Held, Progress, RequestDelays};

    const NOW: Duration = Duration::from_secs(100);
    const STALLED: Duration = Duration::from_secs(6);

    const fn stalled(worker: Worker) -> Unready {
        Unready::Stalled(Stall { worker, duration: STALLED })
    }

    fn details() -> StatusDetails {
        let progress = Progress {
            view: View(2),
            active: true,
            primary: ReplicaId(2),
            committed: SequenceNumber(40),
            executed: SequenceNumber(40),
            executed_elsewhere: SequenceNumber(40),
            low_watermark: SequenceNumber(0),
            high_watermark: SequenceNumber(256),
            transferring: None,
            timeout: Duration::from_millis(500),
            awaited: None,
            suspicion: None,
            request_bytes: 0,
            watched_since: None,
        };
        let (held, bounds) = (Held::default(), Held::default());
        let delays = RequestDelays::default();
        let (recent_fast_path, total_fast_path) = Default::default();
        StatusDetails {
            recent_fast_path,
            total_fast_path,
            timeout: Default::default(),
            at: NOW,
            lag: Lag::KeepsUp,
            status: Status {
                view: View(3),
                active: true,
                low_watermark: SequenceNumber(0),
                executed: SequenceNumber(0),
                oldest_served: SequenceNumber(1),
                prepared: Vec::new(),
                committed: Vec::new(),
                asks: None,
                votes: true,
            },
            progress,
            held,
            bounds,
            timers: vec![],
            peers: vec![],
            journal_waiting: 0,
            delays,
        }
    }

    /// Applies `change` to a healthy replica and returns its readiness.
    fn with(change: impl FnOnce(&mut ReplicaStatus, &mut StatusDetails, &mut ReadinessInputs<'_>)) -> Option<Unready> {
        let mut status = ReplicaStatus { active: true, ..ReplicaStatus::default() };
        let (mut details, nothing) = (details(), ReplicaStatus::default());
        let mut inputs = ReadinessInputs {
            now: NOW,
            status: &nothing,
            details: None,
            present: 3,
            quorum: 3,
            disk_full: false,
            is_damaged: false,
            stall: None,
            slow_signer: None,
            program_obstacle: None,
        };
        change(&mut status, &mut details, &mut inputs);
        ReadinessInputs { status: &status, details: Some(&details), ..inputs }.unready()
    }

    #[test]
    fn healthy_replica_and_up_to_date_learner_are_ready() {
        assert_eq!(with(|_, _, _| {}), None);
        assert_eq!(with(|status, _, _| status.non_voting = Some(NonVotingReason::Learner)), None);
    }

    #[test]
    fn a_replica_stays_ready_during_an_ordinary_hand_over() {
        assert_eq!(with(|status, _, _| (status.active, status.is_rotating) = (false, true)), None);
    }

    #[test]
    fn no_quorum_view_change_full_disk_and_stall_are_not_ready() {
        assert_eq!(with(|_, _, inputs| inputs.present = 2), Some(Unready::NoQuorum { present: 2, quorum: 3 }));
        assert_eq!(with(|status, _, _| status.active = false), Some(Unready::ViewChange { view: 2, primary: 2 }));
        assert_eq!(with(|_, _, inputs| inputs.disk_full = true), Some(Unready::DiskFull));
        assert_eq!(with(|_, details, _| details.at = NOW - STALLED), Some(stalled(Worker::Core)));
    }

    #[test]
    fn the_cause_of_a_stall_is_reported_instead_of_its_effects() {
        let reported = |worker, core_age| {
            with(move |status, details, inputs| {
                (status.non_voting, details.at) = (Some(NonVotingReason::Recovering), NOW - core_age);
                (inputs.stall, inputs.present) = (Some(Stall { worker, duration: STALLED }), 1);
            })
        };
        assert_eq!(reported(Worker::Journal, STALLED), Some(stalled(Worker::Journal)));
        assert_eq!(reported(Worker::Ingress, STALLED), Some(stalled(Worker::Core)));
        assert_eq!(reported(Worker::Snapshot, Duration::ZERO), Some(stalled(Worker::Snapshot)));
        assert_eq!(with(|_, details, inputs| (details.at, inputs.disk_full) = (NOW - STALLED, true)), Some(Unready::DiskFull));
    }

    #[test]
    fn a_slow_signer_is_named_instead_of_the_stall_or_lag_that_it_causes() {
        let slow = SlowSigner(Duration::from_millis(400));
        let reported = |worker: Option<Worker>, lag| {
            with(move |_, details, inputs| {
                details.lag = lag;
                inputs.stall = worker.map(|worker| Stall { worker, duration: STALLED });
                inputs.slow_signer = Some(slow);
            })
        };
        assert_eq!(reported(None, Lag::KeepsUp), None, "a replica that keeps up is ready");
        assert_eq!(reported(None, Lag::Behind(SequenceNumber(200))), Some(Unready::SlowSigner(slow)));
        assert_eq!(reported(Some(Worker::Core), Lag::KeepsUp), Some(Unready::SlowSigner(slow)));
        for worker in [Worker::Journal, Worker::Executor] {
            assert_eq!(reported(Some(worker), Lag::KeepsUp), Some(stalled(worker)));
        }
    }

    #[test]
    fn non_voting_replica_reports_the_reason() {
        let alarm = Alarm::Diverged(SequenceNumber(4));
        let non_voting = |reason| with(move |status, _, _| status.non_voting = Some(reason));
        assert_eq!(non_voting(NonVotingReason::Halted(alarm)), Some(Unready::Halted(alarm)));
        assert_eq!(non_voting(NonVotingReason::Repairing(alarm)), Some(Unready::Repairing(alarm)));
        assert_eq!(non_voting(NonVotingReason::Recovering), Some(Unready::Recovering));
    }

    #[test]
    fn a_transfer_after_the_loss_of_a_chunk_file_has_its_own_reason() {
        let fetching = |target: Option<u64>| {
            with(move |_, details, inputs| (details.progress.transferring, inputs.is_damaged) = (target.map(SequenceNumber), true))
        };
        assert_eq!([Some(64), None].map(fetching), [Some(Unready::Damaged(64)), None]);
    }

    #[test]
    fn a_lag_is_reported_even_during_a_view_change() {
        let lags = |lag| with(move |status, details, _| (status.active, details.lag) = (false, lag));
        assert_eq!(lags(Lag::Unknown), Some(Unready::PossiblyBehind));
        assert_eq!(lags(Lag::Behind(SequenceNumber(200))), Some(Unready::Behind { executed: 40, goal: 200 }));
        assert_eq!(Unready::PossiblyBehind.name(), "behind");
        let fetching = |_: &mut ReplicaStatus, details: &mut StatusDetails, _: &mut ReadinessInputs<'_>| {
            details.progress.transferring = Some(SequenceNumber(64));
        };
        assert_eq!(with(fetching), Some(Unready::Transferring(64)));
    }

    #[test]
    fn every_reason_has_a_name_and_a_message() {
        let alarm = Alarm::Diverged(SequenceNumber(4));
        let all = [
            Unready::Starting,
            stalled(Worker::Core),
            stalled(Worker::Snapshot),
            Unready::Halted(alarm),
            Unready::Repairing(alarm),
            Unready::Recovering,
            Unready::DiskFull,
            Unready::NoQuorum { present: 1, quorum: 3 },
            Unready::ViewChange { view: 1, primary: 1 },
            Unready::Transferring(4),
            Unready::Damaged(0),
            Unready::Behind { executed: 1, goal: 2 },
            Unready::SlowSigner(SlowSigner(STALLED)),
            Unready::Program(ProgramObstacle::Starting),
        ];
        assert_eq!(all.map(Unready::name), REASONS);
        assert!(all.iter().all(|reason| reason.to_string().contains(' ')));
    }
}
