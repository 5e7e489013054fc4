//! Checks that the cluster can do without a replica.

use crate::diagnosis::doctor::observation::{is_voting, name_replicas};
use crate::diagnosis::observer::{LocalReplica, Reports};
use crate::diagnosis::voters::able_voters;
use pbft_message::{Chain, ReplicaId, ReplicaReport, SequenceNumber};
use pbft_os::{CodedError, ExitCode};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The time that the replica gets to answer, and its peers to show that they vote and keep up. One may just have restarted.
const PATIENCE: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The reason why stopping a replica harms no client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dispensable {
    /// The replica does not vote.
    NotVoting,
    /// The replica hears from less than a quorum already.
    QuorumAlreadyLost,
    /// The other replicas are a quorum.
    QuorumRemains,
}

/// The reason why a replica should not be stopped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DrainError {
    /// The replica gave no report.
    #[error(
        "replica {replica} does not answer at http://{address}/report, so it is unknown whether the others are a quorum. Give its \
         address with --http, or check the others with pbft doctor and give --force. Nothing was stopped"
    )]
    Unreachable {
        /// The replica's last known id.
        replica: ReplicaId,
        /// Its HTTP address.
        address: SocketAddr,
    },
    /// The cluster has a quorum only with the replica.
    #[error(
        "this would stop the cluster: only {working} other replicas vote and keep up, and a quorum is {quorum}. First bring back {} \
         or let it catch up, or give --force. Nothing was stopped",
        name_replicas(absent.iter().copied())
    )]
    WouldLoseQuorum {
        /// The number of other replicas that vote and keep up.
        working: usize,
        /// The size of a quorum.
        quorum: usize,
        /// The other replicas that do not.
        absent: Vec<ReplicaId>,
    },
}

impl CodedError for DrainError {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::Unreachable { .. } => (ExitCode::Unknown, "Unreachable"),
            Self::WouldLoseQuorum { .. } => (ExitCode::Refused, "WouldLoseQuorum"),
        }
    }
}

/// Fails if the cluster has a quorum only with `replica`, or if that replica does not say whether it has.
pub async fn check(replica: &LocalReplica) -> Result<Dispensable, DrainError> {
    let began = Instant::now();
    let mut goal = None;
    loop {
        let waited = began.elapsed();
        match replica.reports().await {
            Ok(reports) => {
                goal = goal.or_else(|| reports.get(&replica.id()).map(|own| own.executed));
                let verdict = judge(replica.id(), &reports, &replica.chain(), waited, goal.unwrap_or_default());
                if verdict.is_ok() || waited >= PATIENCE {
                    return verdict;
                }
            }
            Err(_) if began.elapsed() >= PATIENCE => {
                return Err(DrainError::Unreachable { replica: replica.id(), address: replica.config.http_address() });
            }
            Err(_) => {}
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Judges the reports that `replica` gave `waited` after the check began.
///
/// A peer's status does not say whether it is ready, so it must have executed up to `goal`: the last batch that `replica` had
/// executed at the beginning of the check.
fn judge(
    replica: ReplicaId,
    reports: &Reports,
    chain: &Chain,
    waited: Duration,
    goal: SequenceNumber,
) -> Result<Dispensable, DrainError> {
    let Some(own) = reports.get(&replica).filter(|own| is_voting(own)) else { return Ok(Dispensable::NotVoting) };
    let members = chain.head().amended();
    let quorum = members.quorum();
    if reports.len() < quorum {
        return Ok(Dispensable::QuorumAlreadyLost);
    }
    let mut voters = able_voters(reports, chain);
    voters.retain(|voter| reports.get(voter).is_some_and(|report| report.executed >= goal));
    let working = working_peers(own, &voters, waited);
    if working.len() >= quorum {
        return Ok(Dispensable::QuorumRemains);
    }
    let absent = members.replica_ids().filter(|id| *id != own.replica && !working.contains(id)).collect();
    Err(DrainError::WouldLoseQuorum { working: working.len(), quorum, absent })
}

/// The peers that can vote, and have spoken during the wait. One that crashed a moment ago still looks connected.
fn working_peers(own: &ReplicaReport, voters: &BTreeSet<ReplicaId>, waited: Duration) -> Vec<ReplicaId> {
    let heard = own.condition.peers.iter().filter(|peer| peer.silent.is_some_and(|silent| Duration::from_millis(silent) < waited));
    heard.map(|peer| peer.replica).filter(|peer| voters.contains(peer)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::doctor::fixture::{healthy, unready, without};
    use crate::diagnosis::doctor::observation::Observation;

    fn judge_first(observed: &Observation, waited: Duration) -> Result<Dispensable, DrainError> {
        judge(ReplicaId(0), &observed.reports, &Chain::new(observed.genesis.clone()), waited, SequenceNumber(64))
    }

    #[test]
    fn a_replica_is_dispensable_unless_the_quorum_needs_it() {
        assert_eq!(judge_first(&healthy(), PATIENCE), Ok(Dispensable::QuorumRemains));
        assert_eq!(judge_first(&unready(0, "disk_full"), PATIENCE), Ok(Dispensable::NotVoting));
        assert_eq!(judge_first(&without(&[2, 3]), PATIENCE), Ok(Dispensable::QuorumAlreadyLost));
        let mut replaying = healthy();
        replaying.reports.get_mut(&ReplicaId(3)).unwrap().executed = SequenceNumber(63);
        for observed in [without(&[3]), unready(3, "behind"), replaying] {
            let expected = "this would stop the cluster: only 2 other replicas vote and keep up, and a quorum is 3. First bring back \
                            replica 3 or let it catch up, or give --force. Nothing was stopped";
            assert_eq!(judge_first(&observed, PATIENCE).unwrap_err().to_string(), expected);
        }
    }

    #[test]
    fn a_peer_counts_only_once_it_has_spoken_during_the_check() {
        let absent = (1..4).map(ReplicaId).collect();
        assert_eq!(judge_first(&healthy(), Duration::ZERO), Err(DrainError::WouldLoseQuorum { working: 0, quorum: 3, absent }));
    }
}
