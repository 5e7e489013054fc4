//! Finds the first batch for which replicas computed different results or writes.

use super::finding::Finding;
use super::observation::{Observation, name_replicas};
use pbft_message::{BatchDigests, ReplicaId, SequenceNumber};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The remedy for the other findings that a split causes.
pub const SPLIT_ADVICE: &str =
    "Correct the service. Then stop every replica, run pbftd repair --replay on each, and start them again, as BatchesDiffer says";

/// The claims about one batch.
type Claims = BTreeMap<ReplicaId, BatchDigests>;

/// A liar can put only itself into a minority, and cannot hide a later difference among the others behind an earlier one.
pub fn find(observed: &Observation) -> Vec<Finding> {
    let mut batches: BTreeMap<SequenceNumber, Claims> = BTreeMap::new();
    for (replica, record) in &observed.batches {
        for digests in record {
            batches.entry(digests.sequence).or_default().insert(*replica, *digests);
        }
    }
    let f = observed.genesis.max_faulty();
    let (mut findings, mut named) = (Vec::new(), BTreeSet::new());
    for (sequence, claims) in &batches {
        let groups = groups(claims);
        let Some((largest, smaller)) = groups.split_first() else { continue };
        let others = smaller.concat();
        if others.len() > f {
            findings.push(split(observed, *sequence, claims, &groups));
            break;
        }
        // Only a group of f + 1 is sure to hold a correct replica.
        if largest.len() <= f {
            continue;
        }
        for replica in others {
            if named.insert(replica) {
                findings.push(outlier(observed, *sequence, claims, replica, largest));
            }
        }
    }
    findings
}

/// Whether correct replicas differ from each other, so that no later state can be certified.
pub fn has_split(observed: &Observation) -> bool {
    find(observed).iter().any(|finding| finding.replica.is_none())
}

/// The replicas with equal claims, the largest group first.
fn groups(claims: &Claims) -> Vec<Vec<ReplicaId>> {
    let mut groups: BTreeMap<(u64, u64), Vec<ReplicaId>> = BTreeMap::new();
    for (replica, digests) in claims {
        groups.entry((digests.results, digests.writes)).or_default().push(*replica);
    }
    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by_key(|group| (Reverse(group.len()), group.first().copied()));
    groups
}

/// More than f replicas differ from each group, so correct replicas differ from each other.
fn split(observed: &Observation, sequence: SequenceNumber, claims: &Claims, groups: &[Vec<ReplicaId>]) -> Finding {
    let groups: Vec<String> = groups.iter().map(|group| name_replicas(group.iter().copied())).collect();
    let message = format!(
        "the service is not deterministic: batch {sequence} is the first whose {} differ between these groups: {}",
        differing_parts(claims),
        groups.join("; ")
    );
    let action = format!(
        "{}. Correct it. Then stop every replica, run pbftd repair --replay on each, and start them again. See docs/operate/divergence.md",
        search_advice(observed, sequence)
    );
    Finding::critical("BatchesDiffer", None, message, action)
}

fn outlier(observed: &Observation, sequence: SequenceNumber, claims: &Claims, id: ReplicaId, majority: &[ReplicaId]) -> Finding {
    let mut compared = claims.clone();
    compared.retain(|replica, _| *replica == id || majority.contains(replica));
    let message = format!(
        "replica {id} reports other {} than {}, first for batch {sequence}",
        differing_parts(&compared),
        name_replicas(majority.iter().copied())
    );
    let action = format!(
        "{}{}, and check that replica {id} runs the same version. Correct the cause. Then stop that replica, run pbftd repair \
         --replay, and start it again. See docs/operate/divergence.md",
        possible_split(observed, claims, majority).unwrap_or_default(),
        search_advice(observed, sequence)
    );
    Finding::warning("BatchesDiffer", Some(id.0), message, action)
}

/// No relay carries the digests. If the relayed replicas differ from the majority too, repairing only the outlier may not suffice.
fn possible_split(observed: &Observation, claims: &Claims, majority: &[ReplicaId]) -> Option<String> {
    let mut uncompared = observed.relayed();
    uncompared.retain(|replica| !claims.contains_key(replica));
    let may_differ = claims.len().saturating_sub(majority.len()).saturating_add(uncompared.len());
    if may_differ <= observed.genesis.max_faulty() {
        return None;
    }
    Some(format!(
        "First run pbft doctor at a site that connects to {}, whose batches this client cannot compare: if more replicas differ, \
         all may need the repair. ",
        name_replicas(uncompared)
    ))
}

fn differing_parts(claims: &Claims) -> &'static str {
    let differs = |part: fn(&BatchDigests) -> u64| claims.values().map(part).collect::<BTreeSet<_>>().len() > 1;
    match (differs(|digests| digests.results), differs(|digests| digests.writes)) {
        (true, true) => "results and writes",
        (true, false) => "results",
        (false, _) => "writes",
    }
}

fn search_advice(observed: &Observation, sequence: SequenceNumber) -> String {
    let causes = "the clock, randomness, the environment or the order of a hash map";
    if !observed.genesis.service.program {
        return format!("Look in the service for a use of {causes}");
    }
    format!(
        "Run pbft service batch {sequence} --home REPLICA-HOME at two replicas that differ, and compare the outputs with diff. Look in \
         the program for a use of {causes}"
    )
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{healthy, relaying};
    use super::*;

    /// The messages if each replica claims these writes for the batches 1, 2 and so on.
    fn messages(records: &[&[u64]]) -> Vec<String> {
        let mut observed = healthy();
        for (id, record) in (0..).zip(records) {
            let digests =
                |(sequence, writes): (u64, &u64)| BatchDigests { sequence: SequenceNumber(sequence), results: 0, writes: *writes };
            observed.batches.insert(ReplicaId(id), (1..).zip(*record).map(digests).collect());
        }
        find(&observed).into_iter().map(|finding| finding.message).collect()
    }

    #[test]
    fn equal_records_of_any_length_give_no_finding() {
        assert_eq!(messages(&[&[1, 2, 3], &[1, 2], &[], &[1]]), [""; 0]);
    }

    #[test]
    fn a_liar_is_named_alone_and_its_word_against_one_other_counts_for_nothing() {
        let expected = "replica 0 reports other writes than replicas 1, 2 and 3, first for batch 2";
        assert_eq!(messages(&[&[1, 8, 9], &[1, 2, 3], &[1, 2, 3], &[1, 2, 3]]), [expected]);
        assert_eq!(messages(&[&[1, 9], &[1, 2], &[1], &[1]]), [""; 0]);
    }

    #[test]
    fn an_outlier_is_not_blamed_alone_while_a_relayed_replica_may_differ_too() {
        let action = |mut observed: Observation| {
            for (id, writes) in [(0, 1), (1, 1), (2, 9)] {
                observed.batches.insert(ReplicaId(id), vec![BatchDigests { sequence: SequenceNumber(1), results: 0, writes }]);
            }
            find(&observed).remove(0).action
        };
        let usual = action(healthy());
        assert!(usual.starts_with("Look in the service"), "{usual}");
        let caution = "First run pbft doctor at a site that connects to replica 3, whose batches this client cannot compare: if \
                       more replicas differ, all may need the repair.";
        assert_eq!(action(relaying(&[3])), format!("{caution} {usual}"));
    }

    #[test]
    fn a_liar_cannot_hide_a_later_split() {
        assert_eq!(
            messages(&[&[9, 2, 4], &[1, 3, 5], &[1, 2, 6], &[1, 3, 7]]),
            [
                "replica 0 reports other writes than replicas 1, 2 and 3, first for batch 1",
                "the service is not deterministic: batch 2 is the first whose writes differ between these groups: replicas 0 and 2; \
                 replicas 1 and 3"
            ]
        );
    }
}
