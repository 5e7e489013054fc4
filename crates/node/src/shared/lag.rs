//! Follows whether execution keeps up with the cluster, for the replica's readiness.
//!
//! A rolling upgrade stops the next replica once this one is ready. A replica that has started or fallen behind must therefore catch
//! up fully. After that it may lag by a checkpoint interval, so that load does not make its readiness flap.

use pbft_message::SequenceNumber;
use pbft_protocol::agreement::{PeerProgress, Progress};
use std::time::Duration;

/// A peer that sends nothing for this long counts as unreachable. By default, replicas send their status twice a second.
pub const PEER_TIMEOUT: Duration = Duration::from_secs(3);
/// A lagging replica that executes nothing for this long counts as behind, however small the lag.
const LAG_TIMEOUT: Duration = Duration::from_secs(2);
/// A replica has caught up at a lag of this many batches, because a busy cluster never waits for it. They fit a backup's window (R19).
const CAUGHT_UP_LAG: u64 = 8;

/// The progress of execution, compared with the cluster's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lag {
    /// Too few peers have reported recently how far they are.
    Unknown,
    /// The replica has yet to execute up to this sequence number.
    Behind(SequenceNumber),
    KeepsUp,
}

/// The sequence numbers from which the lag follows.
#[derive(Clone, Copy, Debug)]
pub struct Positions {
    executed: SequenceNumber,
    /// The last batch that is committed here. After a restart, it is the end of the replay.
    committed: SequenceNumber,
    /// A correct replica is known to have executed this batch.
    proven: SequenceNumber,
    /// The lowest sequence number that enough peers for a quorum report not to have passed.
    reported: Option<SequenceNumber>,
    is_transferring: bool,
}

impl Positions {
    pub fn new(now: Duration, progress: &Progress, peers: &[PeerProgress], quorum: usize) -> Self {
        Self {
            executed: progress.executed,
            committed: progress.committed,
            proven: progress.executed_elsewhere.max(progress.low_watermark),
            reported: reported_by_quorum(now, peers, quorum),
            is_transferring: progress.transferring.is_some(),
        }
    }
}

/// A peer without a recent status may be far ahead. The correct peers are enough for a quorum, so liars cannot raise the result.
fn reported_by_quorum(now: Duration, peers: &[PeerProgress], quorum: usize) -> Option<SequenceNumber> {
    let recent = peers.iter().filter(|peer| now.saturating_sub(peer.status_at) < PEER_TIMEOUT);
    let mut executed: Vec<SequenceNumber> = recent.filter_map(|peer| Some(peer.status.as_ref()?.executed)).collect();
    executed.sort_unstable();
    // This replica is one member of the quorum.
    executed.get(quorum.saturating_sub(2)).copied()
}

/// The memory that the lag needs beyond the current positions.
#[derive(Debug, Default)]
pub struct LagTracker {
    has_caught_up: bool,
    /// While the replica catches up, the work that it knew of at the beginning.
    goal: Option<SequenceNumber>,
    /// While the replica lags, its last executed batch and the time since which it has lagged there.
    lagging_at: Option<(SequenceNumber, Duration)>,
}

impl LagTracker {
    /// Takes the current positions into account, and returns the lag.
    pub fn update(&mut self, now: Duration, positions: Positions, checkpoint_interval: u64) -> Lag {
        let Positions { executed, committed, proven, reported, is_transferring } = positions;
        let Some(reported) = reported else {
            *self = Self::default();
            return Lag::Unknown;
        };
        let elsewhere = reported.max(proven);
        let lag = elsewhere.above(executed);
        let is_stuck = self.is_stuck(now, executed, lag);
        if lag > checkpoint_interval || is_transferring {
            self.has_caught_up = false;
        }
        if !self.has_caught_up {
            // The goal stays, so it must not rest on a report that may be a lie.
            let known = proven.max(committed);
            // The end of an epoch discards the batches that were committed beyond it.
            let goal = self.goal.unwrap_or(known).min(known);
            self.goal = Some(goal);
            if executed < goal || lag > CAUGHT_UP_LAG.min(checkpoint_interval) || is_transferring {
                return Lag::Behind(elsewhere.max(goal));
            }
            self.has_caught_up = true;
            self.goal = None;
        }
        if is_stuck { Lag::Behind(elsewhere) } else { Lag::KeepsUp }
    }

    /// The time counts only while there is a lag, or the first write after an idle period would make the slowest replica unready.
    fn is_stuck(&mut self, now: Duration, executed: SequenceNumber, lag: u64) -> bool {
        let unchanged = self.lagging_at.filter(|(at, _)| *at == executed);
        self.lagging_at = (lag > 0).then(|| unchanged.unwrap_or((executed, now)));
        self.lagging_at.is_some_and(|(_, since)| now.saturating_sub(since) > LAG_TIMEOUT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_message::{ReplicaId, Status, View};

    const NOW: Duration = Duration::from_secs(100);
    const INTERVAL: u64 = 128;

    /// The positions of a replica that has executed all that it holds, while all its peers are at `elsewhere`.
    fn at(executed: u64, elsewhere: u64) -> Positions {
        let executed = SequenceNumber(executed);
        let elsewhere = SequenceNumber(elsewhere);
        Positions { executed, committed: executed, proven: elsewhere, reported: Some(elsewhere), is_transferring: false }
    }

    const fn behind(sequence: u64) -> Lag {
        Lag::Behind(SequenceNumber(sequence))
    }

    /// Checks the lag after each step, from the replica's start.
    #[track_caller]
    fn check(steps: &[(Positions, Lag)]) {
        let mut tracker = LagTracker::default();
        for (positions, expected) in steps {
            assert_eq!(tracker.update(NOW, *positions, INTERVAL), *expected, "{positions:?}");
        }
    }

    #[test]
    fn a_restarted_replica_is_behind_until_it_has_heard_its_peers_and_reached_them() {
        check(&[
            (Positions { reported: None, ..at(0, 0) }, Lag::Unknown),
            (at(0, 300), behind(300)),
            (at(299, 300), behind(300)),
            (at(300, 309), behind(309)),
            (at(310, 318), Lag::KeepsUp),
        ]);
    }

    #[test]
    fn replicas_that_replay_at_the_same_time_are_behind_until_the_end_of_their_journals() {
        let replaying = |executed| Positions { committed: SequenceNumber(50), ..at(executed, executed) };
        check(&[(replaying(0), behind(50)), (replaying(49), behind(50)), (replaying(50), Lag::KeepsUp)]);
    }

    #[test]
    fn a_busy_replica_may_lag_by_an_interval_and_must_then_catch_up_again() {
        check(&[
            (at(10, 10), Lag::KeepsUp),
            (Positions { committed: SequenceNumber(200), ..at(11, 139) }, Lag::KeepsUp),
            (at(12, 141), behind(141)),
            (at(14, 141), behind(141)),
            (at(141, 141), Lag::KeepsUp),
            (at(142, 270), Lag::KeepsUp),
        ]);
    }

    #[test]
    fn a_replica_must_catch_up_after_a_transfer_and_after_being_cut_off() {
        let transferring = Positions { is_transferring: true, ..at(10, 64) };
        let cut_off = Positions { reported: None, ..at(10, 10) };
        for (interruption, lag) in [(transferring, behind(64)), (cut_off, Lag::Unknown)] {
            check(&[(at(10, 10), Lag::KeepsUp), (interruption, lag), (at(64, 100), behind(100)), (at(100, 100), Lag::KeepsUp)]);
        }
    }

    #[test]
    fn a_false_report_is_forgotten_once_the_correct_peers_are_heard() {
        let lie = Positions { reported: Some(SequenceNumber(u64::MAX)), ..at(10, 10) };
        check(&[(lie, behind(u64::MAX)), (at(10, 10), Lag::KeepsUp)]);
    }

    #[test]
    fn a_small_lag_counts_after_two_seconds_without_execution() {
        let mut tracker = LagTracker::default();
        let steps = [(0, at(40, 40)), (60_000, at(40, 41)), (62_000, at(40, 41)), (62_001, at(40, 41)), (62_002, at(41, 42))];
        let lags = steps.map(|(millis, positions)| tracker.update(Duration::from_millis(millis), positions, INTERVAL));
        assert_eq!(lags, [Lag::KeepsUp, Lag::KeepsUp, Lag::KeepsUp, behind(41), Lag::KeepsUp]);
    }

    fn peer(executed: u64, age: Duration) -> PeerProgress {
        let status = Status {
            view: View(0),
            active: true,
            low_watermark: SequenceNumber(0),
            executed: SequenceNumber(executed),
            oldest_served: SequenceNumber(1),
            prepared: Vec::new(),
            committed: Vec::new(),
            asks: None,
            votes: true,
        };
        PeerProgress { replica: ReplicaId(1), status: Some(status), status_at: NOW - age, suspects: false }
    }

    #[test]
    fn one_liar_among_four_neither_hides_nor_invents_a_lag() {
        let reported = |peers: &[PeerProgress]| reported_by_quorum(NOW, peers, 3).map(|sequence| sequence.0);
        let recent = |executed| peer(executed, Duration::ZERO);
        assert_eq!(reported(&[recent(500), recent(500), recent(u64::MAX)]), Some(500));
        assert_eq!(reported(&[recent(500), recent(500), recent(0)]), Some(500));
        assert_eq!(reported(&[recent(500), recent(0)]), Some(500));
        assert_eq!(reported(&[recent(500), recent(0), peer(0, PEER_TIMEOUT)]), Some(500));
        assert_eq!(reported(&[recent(0), peer(0, PEER_TIMEOUT), PeerProgress { status: None, ..recent(0) }]), None);
    }
}
