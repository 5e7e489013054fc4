//! Says how many faults a cluster still tolerates if some of its running replicas cannot reach each other, or this client.

use super::finding::{Finding, Severity};
use super::observation::{Observation, name_replicas};
use pbft_message::ReplicaId;
use std::collections::BTreeSet;

/// Two replicas, the lower id first.
type Pair = [ReplicaId; 2];

pub fn find(observed: &Observation) -> Vec<Finding> {
    if observed.seen_by.is_some() || observed.direct_reports() <= observed.genesis.max_faulty() || observed.has_lost_quorum() {
        return Vec::new();
    }
    let hidden: BTreeSet<ReplicaId> = observed.missing().filter(|id| !observed.heard_by(*id).is_empty()).collect();
    let liars = observed.proven_faulty();
    let working: BTreeSet<ReplicaId> = observed.voters().union(&hidden).filter(|id| !liars.contains(id)).copied().collect();
    let gaps = missing_links(observed, &working);
    let unconnected: BTreeSet<ReplicaId> = hidden.union(&observed.relayed()).copied().collect();

    let f = observed.genesis.max_faulty();
    let faulty = observed.genesis.replica_count().saturating_sub(working.len());
    let for_ordering = f.saturating_sub(faulty).saturating_sub(cover_size(gaps.clone()));
    let for_queries = working.difference(&hidden).count().saturating_sub(observed.genesis.quorum());
    // Relays carry queries, but no results of requests.
    let for_results = working.difference(&unconnected).count().saturating_sub(observed.genesis.weak_quorum());
    let for_client = for_ordering.min(for_queries).min(for_results);
    if gaps.is_empty() && hidden.is_empty() && for_client == for_ordering {
        return Vec::new();
    }

    let mut causes: Vec<String> = gaps.iter().map(|pair| format!("no known link between {}", name_replicas(*pair))).collect();
    if !unconnected.is_empty() {
        causes.push(format!("no link from this client to {}", name_replicas(unconnected)));
    }
    let message = format!(
        "further faults tolerated, of {f} at best: {for_ordering} by the cluster, and {for_client} by this client; there is {}",
        causes.join(", and ")
    );
    let action = "Each pair of replicas needs a connection in one direction, and a client needs 2f + 1 replicas: see docs/operate/firewalls.md";
    let severity = if for_ordering < f || for_results < f { Severity::Warning } else { Severity::Ok };
    vec![Finding { severity, ..Finding::warning("FaultTolerance", None, message, action) }]
}

/// The pairs of which neither reports a connection.
fn missing_links(observed: &Observation, working: &BTreeSet<ReplicaId>) -> Vec<Pair> {
    let reports_link = |from: ReplicaId, to: ReplicaId| {
        let peers = observed.reports.get(&from).map(|report| &report.condition.peers);
        peers.is_some_and(|peers| peers.iter().any(|peer| peer.replica == to && peer.up))
    };
    let mut gaps = Vec::new();
    for &high in working {
        for &low in working.range(..high) {
            if !reports_link(low, high) && !reports_link(high, low) {
                gaps.push([low, high]);
            }
        }
    }
    gaps.sort();
    gaps
}

/// The number of replicas that must count as faulty so that all others are connected. It may overestimate, but never the reverse.
fn cover_size(mut gaps: Vec<Pair>) -> usize {
    let mut size: usize = 0;
    while let Some(worst) = replica_with_most_gaps(&gaps) {
        gaps.retain(|pair| !pair.contains(&worst));
        size = size.saturating_add(1);
    }
    size
}

fn replica_with_most_gaps(gaps: &[Pair]) -> Option<ReplicaId> {
    let count_gaps = |id: &ReplicaId| gaps.iter().filter(|pair| pair.contains(id)).count();
    gaps.iter().flatten().copied().max_by_key(count_gaps)
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{healthy, relaying};
    use super::*;

    fn summary(observed: &Observation) -> Vec<(Severity, String)> {
        find(observed).into_iter().map(|finding| (finding.severity, finding.message)).collect()
    }

    #[test]
    fn one_relayed_replica_costs_the_client_nothing_and_a_second_costs_the_fault() {
        assert_eq!(summary(&relaying(&[3])), []);
        let words = "further faults tolerated, of 1 at best: 1 by the cluster, and 0 by this client; there is no link from this client to \
                     replicas 2 and 3";
        assert_eq!(summary(&relaying(&[2, 3])), [(Severity::Warning, words.to_owned())]);
    }

    #[test]
    fn one_replica_that_only_the_others_hear_costs_the_cluster_nothing_and_a_second_gap_costs_the_fault() {
        let mut observed = healthy();
        assert_eq!(summary(&observed), []);
        observed.reports.remove(&ReplicaId(3));
        let words = "further faults tolerated, of 1 at best: 1 by the cluster, and 0 by this client; there is no link from this client to replica 3";
        assert_eq!(summary(&observed), [(Severity::Ok, words.to_owned())]);

        observed.reports.get_mut(&ReplicaId(1)).unwrap().condition.peers.iter_mut().for_each(|peer| peer.up = peer.replica.0 != 3);
        let words = "further faults tolerated, of 1 at best: 0 by the cluster, and 0 by this client; there is no known link between replicas 1 and 3, and \
                     no link from this client to replica 3";
        assert_eq!(summary(&observed), [(Severity::Warning, words.to_owned())]);
    }

    #[test]
    fn gaps_that_share_a_replica_count_as_one_fault() {
        let size = |gaps: &[[u32; 2]]| cover_size(gaps.iter().map(|pair| pair.map(ReplicaId)).collect());
        assert_eq!([size(&[[0, 3], [1, 3], [3, 5]]), size(&[[0, 1], [2, 3]]), size(&[[0, 1], [1, 2], [0, 2]])], [1, 2, 2]);
    }
}
