//! View changes must preserve a value that was prepared or committed in view 0.

use pbft_model::*;

/// Replica 0 is a correct primary; replica 1, the next primary, is Byzantine. Only replica 2 executes d1 in view 0.
/// Replica 3 has received nothing.
fn committed_at_one(scenario: Scenario) -> PbftModel {
    PbftModel::new(scenario)
        .request(0, 0)
        .deliver(0, 2, "pre-prepare")
        .deliver(2, 0, "prepare")
        .deliver_value(1, 0, "prepare", 0)
        .deliver_value(1, 2, "prepare", 0)
        .deliver(0, 2, "commit")
        .deliver_value(1, 2, "commit", 0)
}

/// Replicas 2 and 3 time out, and all three correct replicas leave view 0.
pub fn left_by_two(model: PbftModel) -> PbftModel {
    model.leave_view([2, 3], 0).deliver(2, 0, "view-change").deliver(3, 0, "view-change")
}

/// Replica 1's messages before the view change.
fn first_lies() -> Lies {
    Lies { votes: 0..1, ..Lies::default() }
}

fn lying_new_primary() -> Scenario {
    Scenario { lies: first_lies(), timeouts: 1, highest_view: 1, suspicion: true, ..Scenario::new([1]) }
}

pub fn explore(name: &str, model: PbftModel, depth: Option<usize>, reached: &[&str], states: usize) {
    let outcome = model.explore(depth);
    println!("{}", outcome.report(name));
    outcome.assert_safe(reached);
    assert_eq!(outcome.states, states, "the state space has changed: check that the test still covers its scenario");
}

/// The new primary sends view changes with and without d1's certificate, and new views that propose d1 or null.
#[test]
fn a_new_primary_that_lies_about_what_prepared() {
    let lies = Lies { view_changes_to: 1, new_views: true, ..Lies::default() };
    let model = left_by_two(committed_at_one(lying_new_primary())).lies(lies);
    explore("new primary lies", model, Some(2), &[properties::COMMITS_IN_VIEW_0, properties::LIE_PROVEN], 1_829);
}

/// The new primary sends a correct NEW-VIEW to replicas 2 and 3, then votes for both values.
#[test]
#[ignore = "a long search"]
fn a_new_primary_that_votes_for_both_values() {
    let lies = Lies { view_changes_to: 1, new_views: true, ..Lies::default() };
    let model = left_by_two(committed_at_one(lying_new_primary())).lies(lies);
    let model = model.deliver_new_view(1, 3, &[0]).deliver_new_view(1, 2, &[0]);
    let model = model.lies(Lies { pre_prepares: true, votes: 1..2, ..Lies::default() });
    explore("new primary votes for both", model, Some(6), &[properties::CARRIED_OVER, properties::LIE_PROVEN], 1_121_820);
}

/// Replica 1 sends no NEW-VIEW, so replicas 2 and 3 time out again. The primary of view 2 is replica 2, which is correct.
fn after_second_timeout() -> PbftModel {
    let scenario = Scenario { highest_view: 2, timeouts: 2, ..lying_new_primary() };
    left_by_two(committed_at_one(scenario))
        .lies(Lies { view_changes_to: 2, ..Lies::default() })
        .deliver(0, 2, "view-change")
        .deliver(3, 2, "view-change")
        .deliver(0, 3, "view-change")
        .deliver(2, 3, "view-change")
        .leave_view([2, 3], 0)
}

#[test]
#[ignore = "a long search"]
fn a_liar_in_two_view_changes() {
    explore("two view changes", after_second_timeout(), Some(5), &[properties::COMMITS_IN_VIEW_0, properties::LIE_PROVEN], 128_036);
}

/// Starts after the NEW-VIEW of view 2. The Byzantine replica then votes for both values.
#[test]
#[ignore = "a long search"]
fn a_committed_value_survives_two_view_changes() {
    let model = after_second_timeout()
        .deliver(2, 0, "view-change")
        .deliver(3, 0, "view-change")
        .deliver(0, 2, "view-change")
        .deliver(3, 2, "view-change")
        .deliver(2, 3, "new-view")
        .deliver(2, 0, "new-view")
        .lies(Lies { votes: 2..3, ..Lies::default() });
    explore("carried over two view changes", model, Some(5), &[properties::CARRIED_OVER], 164_833);
}

/// The old primary equivocates: d1 to replicas 1 and 2, d2 to replica 3. Replica 2 executes d1, then all three leave the view.
/// The new primary, 1, is correct.
fn equivocated() -> PbftModel {
    let lies = Lies { pre_prepares: true, votes: 0..1, ..Lies::default() };
    let scenario = Scenario { lies, timeouts: 1, highest_view: 1, suspicion: true, ..Scenario::new([0]) };
    PbftModel::new(scenario)
        .deliver_value(0, 1, "pre-prepare", 0)
        .deliver_value(0, 2, "pre-prepare", 0)
        .deliver_value(0, 3, "pre-prepare", 1)
        .deliver(1, 2, "prepare")
        .deliver(2, 1, "prepare")
        .deliver(1, 2, "commit")
        .deliver_value(0, 2, "commit", 0)
        .leave_view([1, 3], 2)
        .deliver(1, 2, "view-change")
        .deliver(3, 2, "view-change")
}

#[test]
#[ignore = "a long search"]
fn an_old_primary_that_lies_about_what_prepared() {
    let model = equivocated().lies(Lies { view_changes_to: 1, ..Lies::default() });
    explore("old primary lies", model, Some(6), &[properties::COMMITS_IN_VIEW_0, properties::LIE_PROVEN], 137_277);
}

/// Starts after the NEW-VIEW. The Byzantine replica then votes for both values; replica 3 had accepted d2 in view 0.
#[test]
#[ignore = "a long search"]
fn a_committed_value_survives_an_equivocating_primary() {
    let model = equivocated()
        .deliver(2, 1, "view-change")
        .deliver(3, 1, "view-change")
        .deliver(1, 2, "new-view")
        .deliver(1, 3, "new-view")
        .lies(Lies { votes: 1..2, ..Lies::default() });
    explore("carried over", model, Some(5), &[properties::CARRIED_OVER, properties::READ_WAITS_IN_LATER_VIEW], 219_804);
}

/// Replicas 2 and 3 prepare d2 at sequence number 2 in view 0. Nothing is prepared at 1, so the new view proposes null there.
#[test]
fn a_gap_becomes_null() {
    let lies = Lies { pre_prepares: true, votes: 0..1, ..Lies::default() };
    let scenario = Scenario { sequences: 2, lies, timeouts: 1, highest_view: 1, suspicion: true, ..Scenario::new([0]) };
    let model = PbftModel::new(scenario)
        .deliver_number(0, 2, "pre-prepare", 1, 2)
        .deliver_number(0, 3, "pre-prepare", 1, 2)
        .deliver(2, 3, "prepare")
        .deliver(3, 2, "prepare")
        .leave_view([1, 3], 2)
        .deliver(3, 1, "view-change")
        .deliver(1, 2, "view-change")
        .deliver(3, 2, "view-change")
        .deliver(2, 1, "view-change")
        .deliver(0, 1, "body")
        .deliver(1, 2, "new-view")
        .deliver(1, 3, "new-view")
        .deliver(2, 1, "prepare")
        .deliver(3, 1, "prepare")
        .deliver(3, 2, "prepare")
        .deliver(1, 2, "commit")
        .deliver(2, 3, "prepare")
        .deliver(3, 2, "commit")
        .lies(Lies { votes: 1..2, ..Lies::default() });
    explore("a gap", model, Some(2), &[properties::COMMITS_LATER], 835);
}
