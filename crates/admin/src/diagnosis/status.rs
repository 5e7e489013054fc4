//! Finds out whether a quorum of the replicas votes, and whether their state is stable.

use crate::diagnosis::doctor::observation::is_voting;
use crate::diagnosis::observer::{
    Observer, ObserverError, Programs, QUERY_TIMEOUT, RaisedTimeout, RaisedTimeouts, Reports, accused,
};
use pbft_message::{Genesis, ReplicaId, ReplicaReport, SequenceNumber};
use pbft_os::{CodedError, ExitCode};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Interval between polls while waiting for a stable state.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The status of a cluster. Its replica ids are those of [`Observer::chain`].
#[derive(Clone, Debug)]
pub struct Status {
    /// The unverified reports of the replicas that answered.
    pub reports: Reports,
    /// The replicas that report a raised timeout.
    pub raised_timeouts: RaisedTimeouts,
    /// The unverified state of each replica's program, if the service is one.
    pub programs: Programs,
    /// The replicas against which there is verified evidence.
    pub proven_faulty: BTreeSet<ReplicaId>,
    /// `None` if the cluster is in order.
    pub problem: Option<Problem>,
    /// If there is a problem: the reason why the client is not connected to a quorum, if that is known.
    pub cause: Option<String>,
}

/// The reason why a cluster has no quorum, or no stable state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// Less than a quorum has answered.
    #[error("no quorum: {reachable} of {quorum} required replicas are reachable; run `pbft doctor` for a diagnosis")]
    TooFewReachable {
        /// The number of replicas that answered.
        reachable: usize,
        /// The size of a quorum.
        quorum: usize,
    },
    /// A quorum has answered, but less than a quorum votes.
    #[error(
        "no quorum: {voters} of the {reachable} reachable replicas vote, {quorum} are required; run `pbft doctor` for a diagnosis"
    )]
    TooFewVoters {
        /// The number of replicas that vote.
        voters: usize,
        /// The number of replicas that answered.
        reachable: usize,
        /// The size of a quorum.
        quorum: usize,
    },
    /// A replica's execution is not at its stable checkpoint.
    #[error("replica {replica} has executed {executed}, but its stable checkpoint is {stable}")]
    Busy {
        /// The replica.
        replica: ReplicaId,
        /// Its last executed batch.
        executed: SequenceNumber,
        /// Its stable checkpoint.
        stable: SequenceNumber,
    },
    /// Two replicas are at different stable checkpoints.
    #[error("replicas {0} and {1} have different stable checkpoints")]
    DifferentCheckpoints(ReplicaId, ReplicaId),
    /// Two replicas report different states at one stable checkpoint.
    #[error("replicas {0} and {1} have different state roots")]
    DifferentRoots(ReplicaId, ReplicaId),
}

impl CodedError for Problem {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::TooFewReachable { .. } | Self::TooFewVoters { .. } => (ExitCode::Unknown, "NoQuorum"),
            Self::Busy { .. } | Self::DifferentCheckpoints(..) | Self::DifferentRoots(..) => (ExitCode::Unknown, "NotStable"),
        }
    }
}

/// Collects the status, even without a quorum.
///
/// With `wait_stable`, it asks until the reachable replicas agree on the stable checkpoint and have executed nothing after it, or
/// until the observer's timeout.
pub async fn collect(observer: &Observer, wait_stable: bool) -> Result<Status, ObserverError> {
    let deadline = Instant::now().checked_add(observer.timeout);
    if let Err(error @ ObserverError::LockedOut(_)) = observer.wait_for_quorum(observer.timeout).await {
        return Err(error);
    }
    let query_timeout = observer.timeout.max(QUERY_TIMEOUT);
    let find_problem = |reports: &Reports| problem(reports, &observer.members(), wait_stable);
    let (reports, timeouts) = loop {
        let (reports, timeouts) = tokio::join!(observer.reports(), observer.timeout_reports(query_timeout));
        let is_in_order = reports.as_ref().is_ok_and(|reports| find_problem(reports).is_none());
        let timed_out = deadline.is_none_or(|deadline| Instant::now() >= deadline);
        if is_in_order || !wait_stable || timed_out {
            break (reports?, timeouts);
        }
        observer.request_checkpoint().await;
        sleep(POLL_INTERVAL).await;
    };
    let problem = find_problem(&reports);
    let cause = if problem.is_some() { observer.connection_problem().await } else { None };
    let proven_faulty = accused(&observer.lies(&reports).await);
    let raised_timeouts = timeouts.iter().filter_map(|(id, report)| Some((*id, RaisedTimeout::of(report)?))).collect();
    let programs = observer.programs(QUERY_TIMEOUT).await;
    Ok(Status { reports, raised_timeouts, programs, proven_faulty, problem, cause })
}

fn problem(reports: &Reports, members: &Genesis, wait_stable: bool) -> Option<Problem> {
    let (reachable, quorum) = (reports.len(), members.quorum());
    let voters = reports.values().filter(|report| is_voting(report)).count();
    if reachable < quorum {
        Some(Problem::TooFewReachable { reachable, quorum })
    } else if voters < quorum {
        Some(Problem::TooFewVoters { voters, reachable, quorum })
    } else if wait_stable {
        instability(reports)
    } else {
        None
    }
}

/// `None` if all replicas have the same stable checkpoint and executed nothing after it.
fn instability(reports: &Reports) -> Option<Problem> {
    if let Some(busy) = reports.values().find(|report| report.executed != report.stable_checkpoint) {
        return Some(Problem::Busy { replica: busy.replica, executed: busy.executed, stable: busy.stable_checkpoint });
    }
    let state = |report: &ReplicaReport| (report.stable_checkpoint, report.state_root);
    let first = reports.values().next()?;
    let other = reports.values().find(|report| state(report) != state(first))?;
    if first.stable_checkpoint == other.stable_checkpoint {
        Some(Problem::DifferentRoots(first.replica, other.replica))
    } else {
        Some(Problem::DifferentCheckpoints(first.replica, other.replica))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::doctor::fixture::{healthy, without};
    use crate::diagnosis::doctor::observation::Observation;
    use pbft_crypto::Digest;

    fn message(observed: &Observation, wait_stable: bool) -> Option<String> {
        problem(&observed.reports, &observed.genesis, wait_stable).map(|problem| problem.to_string())
    }

    #[test]
    fn non_voting_replicas_do_not_count_towards_a_quorum() {
        let mut observed = without(&[2]);
        assert_eq!(message(&observed, true), None);
        observed.reports.get_mut(&ReplicaId(0)).unwrap().condition.silence = Some("learner".to_owned());
        for wait_stable in [false, true] {
            let expected = "no quorum: 2 of the 3 reachable replicas vote, 3 are required; run `pbft doctor` for a diagnosis";
            assert_eq!(message(&observed, wait_stable).unwrap(), expected);
        }
        let expected = "no quorum: 2 of 3 required replicas are reachable; run `pbft doctor` for a diagnosis";
        assert_eq!(message(&without(&[1, 2]), false).unwrap(), expected);
    }

    #[test]
    fn stable_means_equal_checkpoints_and_nothing_executed_after_them() {
        for (executed, stable, root, expected) in [
            (64, 64, 7, None),
            (65, 64, 7, Some("replica 1 has executed 65, but its stable checkpoint is 64")),
            (64, 64, 8, Some("replicas 0 and 1 have different state roots")),
            (128, 128, 8, Some("replicas 0 and 1 have different stable checkpoints")),
        ] {
            let mut observed = healthy();
            let report = observed.reports.get_mut(&ReplicaId(1)).unwrap();
            report.executed = SequenceNumber(executed);
            report.stable_checkpoint = SequenceNumber(stable);
            report.state_root = Digest::from_bytes([root; 32]);
            assert_eq!(message(&observed, true).as_deref(), expected);
            assert_eq!(message(&observed, false), None);
        }
    }
}
