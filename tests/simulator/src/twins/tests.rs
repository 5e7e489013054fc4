//! Tests of the enumeration of Twins scenarios, and that too many twins do break agreement.

use super::run_twins;
use super::space::{FAMILIES, Part, Round, TwinsScenario};
use crate::checks::Invariant;
use std::collections::BTreeSet;
use std::time::Duration;

#[test]
fn scenarios_are_distinct() {
    let scenarios: BTreeSet<TwinsScenario> = (0..100_000).map(TwinsScenario::number).collect();
    assert_eq!(scenarios.len(), 100_000);
}

#[test]
fn a_part_enumerates_all_its_scenarios() {
    let part = &Part::of(4, &[2])[0];
    let scenarios: BTreeSet<TwinsScenario> = (0..part.size()).map(|rank| part.scenario(rank)).collect();
    assert_eq!(scenarios.len() as u128, part.size());
    assert_eq!(FAMILIES.iter().flatten().map(Part::size).sum::<u128>(), 865_255_989_832_472_713_320);
}

#[test]
fn the_first_scenarios_cover_all_sizes_twins_and_round_counts() {
    let scenarios: Vec<TwinsScenario> = (0..500).map(TwinsScenario::number).collect();
    let kinds: BTreeSet<_> =
        scenarios.iter().map(|scenario| (scenario.replicas, scenario.twins.clone(), scenario.rounds.len())).collect();
    // Every single twin among 4 to 7 replicas and every pair among 7, with each of the 4 round counts.
    assert_eq!(kinds.len(), (4 + 5 + 6 + 7 + 21) * 4);
    for scenario in &scenarios {
        assert!(scenario.twins.len() as u32 * 3 < scenario.replicas);
        assert!(scenario.rounds.iter().all(|round| round.groups.len() == scenario.replicas as usize + scenario.twins.len()));
    }
    let groups: BTreeSet<Option<u8>> =
        scenarios.iter().flat_map(|scenario| &scenario.rounds).map(|round| round.groups.iter().copied().max()).collect();
    assert_eq!(groups, [Some(0), Some(1), Some(2)].into());
}

#[test]
#[ignore = "simulates several runs"]
fn scenarios_pass_and_are_deterministic() {
    for index in 0..20 {
        let outcome = run_twins(index, false);
        assert_eq!(outcome.violation, None, "scenario {index}");
        assert_eq!(outcome, run_twins(index, false));
    }
}

#[test]
fn a_primary_that_leaves_before_its_new_view_is_durable_may_report_the_votes_that_it_omits() {
    for index in [2114, 2891, 4502] {
        assert_eq!(run_twins(index, false).violation, None, "scenario {index}");
    }
}

#[test]
fn a_replica_that_requests_and_enters_a_view_in_one_step_may_drop_the_body_of_an_omitted_vote() {
    assert_eq!(run_twins(9267, false).violation, None);
}

/// With f + 1 twins, some scenarios must make two correct replicas commit different batches. This shows that Twins testing can find
/// such bugs. Checkpoints are disabled, because the first one would already be reported as a violation.
#[test]
fn too_many_twins_break_agreement() {
    let broken = |scenario: TwinsScenario, seed| {
        let mut plan = scenario.plan();
        plan.parameters.checkpoint_interval = 256;
        plan.parameters.log_window = 512;
        plan.timing.idle_checkpoint = Duration::from_secs(3600);
        scenario.run_with_plan(plan, seed, false).violation.map(|violation| violation.invariant)
    };
    let part = &Part::of(4, &[0, 1])[0];
    // Agreement breaks within one view, through a new view that omits a commit, and through both.
    for (rank, expected) in [(36, Invariant::OnePreparedDigest), (2, Invariant::CommittedIsReproposed), (108, Invariant::Agreement)]
    {
        // The invariant that is found broken first depends on the timing.
        let is_found = (rank..rank + 40).any(|rank| broken(part.scenario(rank), rank as u64) == Some(expected));
        assert!(is_found, "{expected:?} from rank {rank} on");
    }
    let groups = vec![0, 0, 0, 1, 1, 1];
    let halves = TwinsScenario { replicas: 4, twins: vec![0, 1], rounds: vec![Round { groups, millis: 400 }] };
    assert_eq!(broken(halves, 0), Some(Invariant::OnePreparedDigest));
}
