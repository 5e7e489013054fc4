//! The real core in protocol version 2: a value that committed in one round of votes survives (R31, R32).

use crate::view_change::{explore, left_by_two};
use pbft_model::*;

/// Replica 1, the next primary, is Byzantine. Only replica 0 has seen all votes and executed d1, and all have left view 0.
fn committed_fast_at_one() -> PbftModel {
    let lies = Lies { votes: 0..1, ..Lies::default() };
    let scenario = Scenario { lies, timeouts: 1, highest_view: 1, suspicion: true, ..Scenario::new([1]) };
    let model = PbftModel::with_protocol(scenario, 2)
        .request(0, 0)
        .deliver(0, 2, "pre-prepare")
        .deliver(0, 3, "pre-prepare")
        .deliver_value(1, 0, "prepare", 0)
        .deliver(2, 0, "prepare")
        .deliver(3, 0, "prepare");
    left_by_two(model).lies(Lies { view_changes_to: 1, new_views: true, ..Lies::default() })
}

#[test]
#[ignore = "a long search"]
fn r32_a_new_primary_that_hides_and_invents_votes() {
    explore(
        "fast: new primary lies",
        committed_fast_at_one(),
        Some(2),
        &[properties::COMMITS_IN_VIEW_0, properties::LIE_PROVEN],
        12_797,
    );
}

#[test]
#[ignore = "a long search"]
fn r32_a_fast_commit_is_carried_into_the_next_view() {
    let model = committed_fast_at_one().deliver_new_view(1, 2, &[0]).deliver_new_view(1, 3, &[0]).deliver_new_view(1, 0, &[0]);
    let model = model.lies(Lies { pre_prepares: true, votes: 1..2, ..Lies::default() });
    explore("fast: carried over", model, Some(3), &[properties::CARRIED_OVER, properties::READ_WAITS_IN_LATER_VIEW], 11_411);
}

#[test]
#[ignore = "a long search"]
fn r31_a_primary_crashes_before_or_after_its_vote_is_durable() {
    let lies = Lies { votes: 0..1, ..Lies::default() };
    let model = PbftModel::with_protocol(Scenario { lies, crashes: [0].into(), highest_view: 1, ..Scenario::new([1]) }, 2)
        .request(0, 0)
        .deliver(0, 2, "pre-prepare")
        .deliver(0, 3, "pre-prepare")
        .deliver_value(1, 2, "prepare", 0);
    explore("fast: primary crashes", model, Some(5), &[properties::COMMITS_IN_VIEW_0], 34_409);
}
