//! Finds full or nearly full disks, cloned replicas, and replicas that run different versions.

use super::finding::Finding;
use super::observation::{Observation, name_replicas};
use pbft_message::{PeerReport, ReplicaId, ReplicaReport};
use pbft_network::{KEY_USED_TWICE, OWN_KEY_USED_TWICE};
use std::collections::{BTreeMap, BTreeSet};

/// A disk with this much free space is not reported, even if that is less than a tenth of its size.
const AMPLE_FREE_BYTES: u64 = 10 << 30;

pub fn find(observed: &Observation) -> Vec<Finding> {
    let clones = observed.genesis.replica_ids().filter_map(|id| cloned(observed, id));
    observed.reports.values().filter_map(disk).chain(clones).chain(versions(observed)).collect()
}

/// Reports a replica whose key two processes use. One witness suffices, because a clone dials only the replicas above it.
fn cloned(observed: &Observation, id: ReplicaId) -> Option<Finding> {
    let is_cloned = |peer: &PeerReport| peer.replica == id && peer.problem.as_deref() == Some(KEY_USED_TWICE);
    let witnesses = observed.reports.values().filter(|report| report.condition.peers.iter().any(is_cloned));
    // A clone's own report names the peers that refuse it.
    let own_peers = observed.reports.get(&id).into_iter().flat_map(|report| &report.condition.peers);
    let refusing = own_peers.filter(|peer| peer.problem.as_deref() == Some(OWN_KEY_USED_TWICE)).map(|peer| peer.replica);
    let witnesses: BTreeSet<ReplicaId> = witnesses.map(|report| report.replica).chain(refusing).collect();
    if witnesses.is_empty() {
        return None;
    }
    let message = format!("the key of replica {id} is in use twice: two processes connect with it to {}", name_replicas(witnesses));
    let action = "Stop the copy and never start it again; the log event key_used_twice at those replicas has both addresses";
    Some(Finding::critical("KeyUsedTwice", Some(id.0), message, action))
}

fn disk(report: &ReplicaReport) -> Option<Finding> {
    let id = report.replica;
    if report.disk_full {
        let message = format!("the disk of replica {id} is full: it cannot vote or save snapshots until space is freed");
        return Some(Finding::critical(
            "DiskFull",
            Some(id.0),
            message,
            "Free up space without deleting anything in data/; the replica resumes automatically",
        ));
    }
    let (free, size) = report.condition.disk?;
    if free >= (size / 10).min(AMPLE_FREE_BYTES) {
        return None;
    }
    let message = format!("the disk of replica {id} has {} MiB left of {} MiB", free >> 20, size >> 20);
    Some(Finding::warning("DiskFills", Some(id.0), message, "Free up space: a replica stops voting when its disk is full"))
}

fn versions(observed: &Observation) -> Option<Finding> {
    let mut versions: BTreeMap<&str, Vec<ReplicaId>> = BTreeMap::new();
    observed.reports.values().for_each(|report| versions.entry(&report.version).or_default().push(report.replica));
    if versions.len() < 2 {
        return None;
    }
    let named: Vec<String> = versions
        .iter()
        .map(|(version, ids)| format!("version {} on {}", version.escape_debug(), name_replicas(ids.iter().copied())))
        .collect();
    Some(Finding::warning(
        "VersionsDiffer",
        None,
        named.join(", "),
        "Finish the upgrade: restart the older replicas with the new version, one at a time",
    ))
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{codes, healthy};
    use super::*;

    #[test]
    fn low_disk_space_and_mixed_versions_are_reported() {
        assert_eq!(find(&healthy()), []);
        let mut full = healthy();
        full.reports.get_mut(&ReplicaId(2)).unwrap().disk_full = true;
        assert_eq!(codes(&find(&full)), [("DiskFull", Some(2))]);
        let mut fills = healthy();
        fills.reports.get_mut(&ReplicaId(2)).unwrap().condition.disk = Some((99, 1_000));
        assert_eq!(codes(&find(&fills)), [("DiskFills", Some(2))]);
        let mut large = healthy();
        large.reports.get_mut(&ReplicaId(2)).unwrap().condition.disk = Some((AMPLE_FREE_BYTES, AMPLE_FREE_BYTES * 100));
        assert_eq!(find(&large), []);
        let mut upgrade = healthy();
        upgrade.reports.get_mut(&ReplicaId(0)).unwrap().version = "0.2.0".to_owned();
        let found = find(&upgrade);
        assert_eq!(codes(&found), [("VersionsDiffer", None)]);
        assert_eq!(found[0].message, "version 0.1.0 on replicas 1, 2 and 3, version 0.2.0 on replica 0");
    }
}
