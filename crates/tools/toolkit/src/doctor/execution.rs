//! Finds lagging replicas, full logs, and replicas that report different states.

use super::finding::Finding;
use super::observation::{Observation, name_replicas, unready_message, unready_reason};
use pbft_crypto::Digest;
use pbft_message::{Awaited, ReplicaId, ReplicaReport, SequenceNumber};
use std::collections::BTreeMap;

pub fn find(observed: &Observation) -> Vec<Finding> {
    observed
        .reports
        .values()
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
    let awaited = observed.reports.values().find_map(|report| match report.condition.awaited {
        Some(Awaited::Checkpoints(sequence, received)) => Some((report.replica, sequence, received)),
        _ => None,
    });
    let (id, sequence, received) = awaited?;
    let message = format!(
        "the log of replica {id} is full, so ordering has stopped: the checkpoint at {sequence} has {received} of {} \
         CHECKPOINTs that match",
        observed.genesis.quorum()
    );
    Some(Finding::critical(
        "NoStableCheckpoint",
        Some(id.0),
        message,
        "Bring back any missing replicas; if none is missing, their states differ: compare them with pbft status",
    ))
}

/// Reports different state roots at one stable checkpoint. Either a report is false or more than f replicas are faulty.
fn states(observed: &Observation) -> Option<Finding> {
    let mut checkpoints: BTreeMap<SequenceNumber, BTreeMap<Digest, Vec<ReplicaId>>> = BTreeMap::new();
    for report in observed.reports.values() {
        checkpoints.entry(report.stable_checkpoint).or_default().entry(report.state_root).or_default().push(report.replica);
    }
    let (sequence, roots) = checkpoints.iter().find(|(_, roots)| roots.len() > 1)?;
    let mut groups = roots.values();
    let (one, other) = (groups.next()?, groups.next()?);
    let (few, many) = if one.len() < other.len() { (one, other) } else { (other, one) };
    let message = format!(
        "{} and {} report different states at the stable checkpoint {sequence}",
        name_replicas(few.iter().copied()),
        name_replicas(many.iter().copied())
    );
    // A group of f + 1 includes a correct replica, so the larger group has the certified state.
    if few.len() <= observed.genesis.max_faulty() && many.len() > observed.genesis.max_faulty() {
        let action =
            format!("The cluster still works. Contact the operator of {}: its report is false", name_replicas(few.iter().copied()));
        return Some(Finding::warning("StatesDiffer", None, message, action));
    }
    let action = "One side's reports are false, or more than f replicas are faulty. Stop the replicas, keep every data/ \
        directory, and compare them with pbft audit";
    Some(Finding::critical("StatesDiffer", None, message, action))
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{codes, healthy, unready};
    use super::*;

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
}
