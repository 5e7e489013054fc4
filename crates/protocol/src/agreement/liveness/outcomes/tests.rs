//! Checks the rules for every placement of up to f liars and up to f skipped replicas.

use super::Outcome::{Calm, Failed, Strained};
use super::*;
use std::ops::RangeInclusive;

/// The number of rounds of primaries in which a step must come, or must not.
const ROUNDS: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// The correct replica that keeps the record.
    Own,
    Correct,
    Liar,
    Skipped,
}

fn sizes(replicas: usize) -> Sizes {
    let max_faulty = (replicas - 1) / 3;
    Sizes { replicas, quorum: (replicas + max_faulty + 1).div_ceil(2), max_faulty }
}

/// All assignments of roles. The rules do not depend on the ids, so the record is always the last replica's.
fn placements(sizes: Sizes) -> Vec<Vec<Role>> {
    let mut placements = vec![vec![Role::Own]];
    for _ in 1..sizes.replicas {
        let mut longer = Vec::new();
        for roles in &placements {
            for role in [Role::Correct, Role::Liar, Role::Skipped] {
                if role == Role::Correct || roles.iter().filter(|other| **other == role).count() < sizes.max_faulty {
                    longer.push([&[role], &roles[..]].concat());
                }
            }
        }
        placements = longer;
    }
    placements
}

/// The first step, if all views of one role have the same outcome. With `None`, the replica's own views are not recorded.
fn first_step(roles: &[Role], own: Option<Outcome>, correct: Outcome, liar: Outcome) -> Option<Step> {
    let views = (0..).map(ReplicaId).zip(roles).filter_map(|(primary, role)| match role {
        Role::Own => Some((primary, own?)),
        Role::Correct => Some((primary, correct)),
        Role::Liar => Some((primary, liar)),
        Role::Skipped => None,
    });
    let round: Vec<(ReplicaId, Outcome)> = views.collect();
    let mut outcomes = Outcomes::default();
    round.repeat(ROUNDS).into_iter().find_map(|(primary, outcome)| outcomes.record(sizes(roles.len()), primary, outcome))
}

fn check_clusters(replicas: RangeInclusive<usize>) {
    for roles in replicas.map(sizes).flat_map(placements) {
        assert_eq!(first_step(&roles, Some(Failed), Failed, Calm), Some(Step::Double), "a doubling is prevented: {roles:?}");
        assert_eq!(first_step(&roles, None, Strained, Calm), None, "a doubling is undone: {roles:?}");
        assert_eq!(first_step(&roles, None, Strained, Failed), None, "a doubling is caused: {roles:?}");
        assert_eq!(first_step(&roles, Some(Calm), Calm, Failed), Some(Step::Halve), "a doubling is kept: {roles:?}");
    }
}

#[test]
fn r10_only_the_views_of_correct_primaries_decide_the_timeout() {
    check_clusters(4..=8);
}

#[test]
#[ignore = "tries over 200,000 placements"]
fn r10_only_the_views_of_correct_primaries_decide_the_timeout_of_a_large_cluster() {
    check_clusters(9..=13);
}

#[test]
fn r10_a_quorum_of_failed_views_in_a_row_doubles_the_timeout() {
    for sizes in (4..=31).map(sizes) {
        let mut outcomes = Outcomes::default();
        let views = (1..).find(|view| outcomes.record(sizes, ReplicaId(*view), Failed).is_some());
        assert_eq!(views, Some(sizes.quorum as u32));
    }
}

#[test]
fn r10_occasional_failures_of_correct_primaries_do_not_add_to_those_of_a_liar() {
    let mut outcomes = Outcomes::default();
    let views = [(0, Failed), (1, Failed), (2, Strained), (0, Failed), (1, Strained), (2, Failed)];
    for (primary, outcome) in [&views[..], &[(2, Strained)]].concat().repeat(ROUNDS) {
        assert_eq!(outcomes.record(sizes(4), ReplicaId(primary), outcome), None);
    }
}
