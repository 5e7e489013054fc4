//! Builds the report that `pbft doctor` and other clients request.

use crate::clock::millis;
use crate::shared::core_status::StatusDetails;
use crate::telemetry::inspector::Inspector;
use pbft_crypto::Digest;
use pbft_message::{Condition, FastPathReport, LinkReport, PeerReport, ReplicaReport, TimeoutReport};
use pbft_network::{DialProblem, KEY_USED_TWICE, OWN_KEY_USED_TWICE};
use pbft_protocol::agreement::NonVotingReason;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

impl Inspector {
    /// The replica's status report.
    pub fn report(&self) -> ReplicaReport {
        let status = self.readers.status.current().clone();
        let condition = self.condition();
        ReplicaReport {
            replica: self.replica(),
            pid: std::process::id(),
            version: crate::VERSION.to_owned(),
            view: status.view,
            active: status.appears_active(),
            learner: status.non_voting == Some(NonVotingReason::Learner),
            alarm: status.alarm(),
            executed: self.executed(),
            stable_checkpoint: status.stable_checkpoint,
            state_root: status.state_root.unwrap_or(Digest::ZERO),
            peers_up: condition.peers.iter().filter(|peer| peer.up).map(|peer| peer.replica).collect(),
            view_changes: status.view_changes,
            requests_executed: self.readers.meters.requests_executed.get(),
            evidence: self.lies().len() as u64,
            disk_full: self.is_disk_full(),
            refused: self.refused().into_iter().collect(),
            condition,
        }
    }

    /// The round-trip times to the connected peers.
    pub fn link_report(&self) -> LinkReport {
        let running = self.running.get();
        let round_trip = |(replica, key)| Some((replica, micros(running?.endpoint.min_round_trip(&key)?)));
        LinkReport {
            base_timeout: millis(self.base_timeout),
            min_bandwidth: running.map_or(0, |running| running.bandwidth.bytes_per_second()),
            round_trips: self.peers().filter_map(round_trip).collect(),
        }
    }

    /// The paths on which the most recent batches committed.
    pub fn fast_path_report(&self) -> FastPathReport {
        self.readers.status.details().as_ref().map(|details| details.recent_fast_path.clone()).unwrap_or_default()
    }

    /// The timeout for the primary, and the reasons why it is raised.
    pub fn timeout_report(&self) -> TimeoutReport {
        let report = self.readers.status.details().as_ref().map(|details| details.timeout.clone());
        let Some(mut report) = report else { return TimeoutReport::default() };
        if let Some(speed) = self.signer_speed() {
            speed.explain(self.members().parameters.log_window, &mut report);
        }
        report
    }

    /// Collects the replica's health, progress, timers and view of its peers.
    pub fn condition(&self) -> Condition {
        let details = self.readers.status.details().clone();
        let now = self.clock.now().monotonic;
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let disk = self.disk.space().map(|space| (space.free_bytes, space.size_bytes));
        let mut condition = Condition {
            unready: self.unready().map(|reason| (reason.name().to_owned(), reason.to_string())),
            silence: self.readers.status.current().non_voting.map(|silence| silence.name().to_owned()),
            clock: micros(wall),
            clock_drift: micros(self.clock_drift),
            disk,
            peers: self.peer_reports(details.as_ref()),
            ..Condition::default()
        };
        let Some(details) = details else { return condition };
        let progress = details.progress;
        condition.high_watermark = progress.high_watermark;
        let commits = details.delays.committed;
        condition.commits = (commits.count(), micros(commits.sum()));
        condition.committed = progress.committed;
        condition.executed_elsewhere = progress.executed_elsewhere;
        condition.transferring = progress.transferring;
        condition.awaited = progress.awaited;
        condition.suspicion = progress.suspicion.map(|reason| reason.to_string());
        condition.owed = progress.watched_since.map_or(0, |since| millis(now.saturating_sub(since)));
        condition.timeout = millis(progress.timeout);
        let left = |deadline: Duration| millis(deadline.saturating_sub(now));
        condition.timers = details.timers.iter().map(|(timer, deadline)| (timer.name().to_owned(), left(*deadline))).collect();
        condition
    }

    fn peer_reports(&self, details: Option<&StatusDetails>) -> Vec<PeerReport> {
        let suspects = |id| details.is_some_and(|details| details.peers.iter().any(|peer| peer.replica == id && peer.suspects));
        let problem = |key| {
            let endpoint = &self.running.get()?.endpoint;
            match endpoint.dial_problem(&key) {
                _ if endpoint.is_key_used_twice(&key) => Some(KEY_USED_TWICE),
                Some(DialProblem::Failed) if endpoint.is_own_key_used_twice() => Some(OWN_KEY_USED_TWICE),
                problem => problem.map(DialProblem::name),
            }
        };
        let report = |(replica, key)| PeerReport {
            replica,
            up: self.usage(Some(key)).up > 0,
            problem: problem(key).map(str::to_owned),
            silent: self.silent_for(replica).map(millis),
            suspects: suspects(replica),
        };
        self.peers().map(report).collect()
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
