//! Finds lagging replicas, full logs, and replicas that report different states.

use super::finding::Finding;
use super::observation::{DifferingStates, Observation, name_replicas, unready_message, unready_reason};
use pbft_message::{Awaited, ReplicaReport};

pub fn find(observed: &Observation) -> Vec<Finding> {
    observed
        .reports
        .values()
        .filter(|report| !observed.outdated.contains(&report.replica))
        .filter_map(behind)
        .chain(stateless(observed))
        .chain(checkpoint(observed))
        .chain(states(observed))
        .collect()
}

/// Reports that more replicas lack their state than the cluster can spare. Waiting helps only while each file has a copy.
fn stateless(observed: &Observation) -> Option<Finding> {
    let count = observed.reports.values().filter(|report| matches!(unready_reason(report), "damaged" | "transferring")).count();
    let spare = observed.genesis.replica_count().saturating_sub(observed.genesis.quorum());
    let message = format!("{count} replicas lack their state, so requests stop until they have fetched it");
    let action = "Start every replica, because any may hold the last copy of a file. If this persists while none of them has a state, \
                  restore a backup with pbft snapshot restore, or run pbft recover";
    (count > spare).then(|| Finding::critical("TooFewStates", None, message, action))
}

fn behind(report: &ReplicaReport) -> Option<Finding> {
    let id = report.replica;
    match unready_reason(report) {
        "transferring" => {
            let action =
                "Wait for the state transfer; its speed is capped by limits.transfer_bytes_per_second on the other replicas";
            Some(Finding::warning("Transferring", Some(id.0), format!("replica {id} is {}", unready_message(report)), action))
        }
        "damaged" => {
            let action = "It repairs itself if any running replica has the file, and keeps its vote. Then check its disk";
            Some(Finding::warning("StateDamaged", Some(id.0), format!("replica {id} is {}", unready_message(report)), action))
        }
        "behind" => {
            let action = "Wait for it to catch up; if it does not, check its log, connections and load";
            Some(Finding::warning("Behind", Some(id.0), format!("replica {id} is {}", unready_message(report)), action))
        }
        _ => None,
    }
}

/// Reports a log that is full because the next checkpoint has not become stable.
fn checkpoint(observed: &Observation) -> Option<Finding> {
    let awaited = |report: &ReplicaReport| match report.condition.awaited {
        Some(Awaited::Checkpoints(sequence, received)) => Some((report.replica, sequence, received)),
        _ => None,
    };
    let (id, sequence, received) = observed.reports.values().find_map(awaited)?;
    let cause = format!("the checkpoint at {sequence} has {received} of {} CHECKPOINTs that match", observed.genesis.quorum());
    let blocked = observed.reports.values().filter_map(awaited).map(|(id, ..)| id).collect();
    if !observed.needs_any_of(&blocked) {
        let message = format!("the log of replica {id} is full, while a quorum of others goes on: {cause}");
        let action = "Wait for it to catch up; if it does not, check its log, connections and load";
        return Some(Finding::warning("NoStableCheckpoint", Some(id.0), message, action));
    }
    let message = format!("the log of replica {id} is full, so ordering has stopped: {cause}");
    let action = "Bring back any missing replicas; if none is missing, their states differ: compare them with pbft status";
    Some(Finding::critical("NoStableCheckpoint", Some(id.0), message, action))
}

/// Reports different state roots at one stable checkpoint. Either a report is false or more than f replicas are faulty.
fn states(observed: &Observation) -> Option<Finding> {
    let DifferingStates { sequence, smaller, larger } = observed.differing_states()?;
    let suspects = name_replicas(smaller.iter().copied());
    let message = format!(
        "{suspects} and {} report different states at the stable checkpoint {sequence}",
        name_replicas(larger.iter().copied())
    );
    // A group of f + 1 includes a correct replica, and so has a certified state.
    let f = observed.genesis.max_faulty();
    if smaller.len() > f {
        let action = "One side's reports are false, or more than f replicas are faulty. Stop the replicas, keep every data/ \
            directory, and compare them with pbft audit";
        return Some(Finding::critical("StatesDiffer", None, message, action));
    }
    let action = if larger.len() > f {
        format!("The cluster still works. Contact the operator of {suspects}: its report is false")
    } else {
        "One of these reports may simply be false. Run pbft status --wait-stable, and then pbft doctor again".to_owned()
    };
    Some(Finding::warning("StatesDiffer", None, message, action))
}

#[cfg(test)]
mod tests {
    use super::super::finding::Severity;
    use super::super::fixture::{codes, healthy, unready};
    use super::*;
    use pbft_crypto::Digest;
    use pbft_message::{ReplicaId, SequenceNumber};

    #[test]
    fn lag_a_full_log_and_differing_states_are_reported() {
        assert_eq!(find(&healthy()), []);
        assert_eq!(codes(&find(&unready(1, "behind"))), [("Behind", Some(1))]);
        assert_eq!(codes(&find(&unready(1, "transferring"))), [("Transferring", Some(1))]);
        assert_eq!(codes(&find(&unready(1, "damaged"))), [("StateDamaged", Some(1))]);
        let mut two = unready(1, "damaged");
        two.reports.extend(unready(2, "damaged").reports.remove_entry(&ReplicaId(2)));
        assert_eq!(codes(&find(&two))[2..], [("TooFewStates", None)]);
        let mut full = healthy();
        full.reports.get_mut(&ReplicaId(2)).unwrap().condition.awaited = Some(Awaited::Checkpoints(SequenceNumber(64), 2));
        assert_eq!(codes(&find(&full)), [("NoStableCheckpoint", Some(2))]);
        let mut differing = healthy();
        differing.reports.get_mut(&ReplicaId(3)).unwrap().state_root = Digest::from_bytes([9; 32]);
        assert_eq!(codes(&find(&differing)), [("StatesDiffer", None)]);
        assert!(find(&differing)[0].action.contains("operator of replica 3"), "one false report is no reason to stop the cluster");
        differing.reports.get_mut(&ReplicaId(2)).unwrap().state_root = Digest::from_bytes([9; 32]);
        assert!(find(&differing)[0].action.contains("Stop the replicas"));
        differing.reports.get_mut(&ReplicaId(2)).unwrap().stable_checkpoint = SequenceNumber(128);
        differing.reports.get_mut(&ReplicaId(3)).unwrap().stable_checkpoint = SequenceNumber(128);
        assert_eq!(find(&differing), [], "states may differ at different checkpoints");
    }

    #[test]
    fn one_replicas_word_is_no_proof_that_ordering_has_stopped() {
        let mut observed = healthy();
        for (id, expected) in [(2, Severity::Warning), (3, Severity::Critical)] {
            observed.reports.get_mut(&ReplicaId(id)).unwrap().condition.awaited = Some(Awaited::Checkpoints(SequenceNumber(64), 2));
            let found = find(&observed).remove(0);
            assert_eq!(
                (found.severity, found.message.contains("ordering has stopped")),
                (expected, expected == Severity::Critical)
            );
        }
    }

    #[test]
    fn one_replicas_word_against_one_other_is_no_reason_to_stop_the_cluster() {
        let mut observed = healthy();
        observed.reports.values_mut().take(2).for_each(|report| report.stable_checkpoint = SequenceNumber(128));
        observed.reports.get_mut(&ReplicaId(3)).unwrap().state_root = Digest::from_bytes([9; 32]);
        let found = find(&observed);
        assert_eq!((codes(&found), found[0].severity), (vec![("StatesDiffer", None)], Severity::Warning));
    }
}
