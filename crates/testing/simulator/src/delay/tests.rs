//! The most harmful schedules that searches have found.

use super::schedule::{Audience, Content, Move, Rule, Trigger};
use super::*;

const fn propose(content: Content, skip: u32) -> Move {
    Move::Propose { content, count: 1, skip, to: Audience::All }
}

/// The delays that one rule causes with 4 and with 7 replicas. They must be within the bounds.
fn delays_under(goal: Goal, trigger: Trigger, moves: &[Move]) -> [Delays; 2] {
    [4, 7].map(|replicas| {
        let schedule = Schedule { new_view_delay: 45, rules: vec![Rule { trigger, moves: moves.to_vec() }], ..Schedule::default() };
        let trial = Arena { replicas, is_wide_area: false, goal, needs_fast_links: false }.run(schedule, false);
        assert_eq!(trial.outcome.violation, None);
        trial.delays
    })
}

#[test]
fn r18_proposals_in_swapped_pairs_do_not_slow_a_queue_for_long() {
    let moves = [propose(Content::Oldest(8), 1), propose(Content::Oldest(1), 0)];
    let delays = delays_under(Goal::Queue, Trigger::BeforeDeadline(2), &moves);
    assert_eq!(delays.map(|delays| (delays.answered, delays.slowest_request.as_secs())), [(257, 0), (257, 1)]);
}

#[test]
fn r21_a_null_request_above_a_gap_does_not_block_reads_for_long() {
    let moves = [propose(Content::Null, 8), propose(Content::Oldest(8), 0)];
    let delays = delays_under(Goal::Read, Trigger::BeforeDeadline(20), &moves);
    assert_eq!(delays.map(|delays| (delays.answered, delays.longest_read.as_secs())), [(2, 0); 2]);
}

#[test]
fn r10_liars_that_always_ask_for_the_next_view_replace_one_primary_in_two_holds() {
    let delays = delays_under(Goal::Views, Trigger::Every(10), &[Move::AskForNextView { to: Audience::All }]);
    assert_eq!(delays.map(|delays| delays.deposed), [1, 1]);
}

#[test]
fn r10_a_liar_that_tells_each_primary_that_it_is_stranded_does_not_get_its_turn_again() {
    let nulls = Move::Propose { content: Content::Null, count: 16, skip: 0, to: Audience::AllButMostImpatient };
    let rules = vec![Rule { trigger: Trigger::Every(10), moves: vec![Move::AskForNextView { to: Audience::Primary }, nulls] }];
    let mut schedule = Schedule { new_view_delay: 5, requests_at: 20, abstains_at: Some(1), rules, ..Schedule::default() };
    schedule.machines.has_fast_links = true;
    let trial = Arena { replicas: 4, is_wide_area: false, goal: Goal::Views, needs_fast_links: false }.run(schedule, false);
    assert_eq!(trial.outcome.violation, None);
    assert_eq!((trial.delays.deposed, trial.delays.highest_timeout), (1, Duration::from_millis(500)));
}

#[test]
fn r10_one_doubling_suffices_for_the_new_view_of_a_full_log_on_the_slowest_links() {
    let rules = vec![Rule { trigger: Trigger::Every(2), moves: vec![Move::FillInterval { to: Audience::Backups }] }];
    let schedule = Schedule { requests_at: 20, abstains_at: Some(20), rules, ..Schedule::default() };
    let trial = Arena { replicas: 4, is_wide_area: true, goal: Goal::Turn, needs_fast_links: false }.run(schedule, false);
    assert_eq!(trial.outcome.violation, None);
    assert_eq!((trial.delays.answered, trial.delays.highest_timeout), (2, Duration::from_secs(4)));
}

#[test]
#[ignore = "hashes a whole log of full batches"]
fn r19_a_liar_that_leaves_a_replica_behind_on_slow_links_stays_within_the_bound() {
    let junk = |requests, bytes| Content::Junk { requests, bytes };
    let every = |ticks, moves: &[Move]| Rule { trigger: Trigger::Every(ticks), moves: moves.to_vec() };
    let submit = |client, content, to| Move::Submit { client, content, to };
    let propose = |content, skip, to| Move::Propose { content, count: 1, skip, to };
    let serve_others = [
        submit(2, Content::Costly, Audience::AllBut(3)),
        submit(0, junk(1, 64 << 10), Audience::All),
        propose(Content::AllButVictim, 0, Audience::AllBut(2)),
    ];
    let rules = vec![
        every(5, &serve_others),
        every(3, &[propose(junk(2, 2_090_000), 1, Audience::AllBut(3))]),
        every(3, &[Move::DelayLinks { to: Audience::All }, submit(3, Content::Costly, Audience::AllBut(4))]),
        every(100, &[Move::WithholdCheckpoints, Move::Announce { to: Audience::AllBut(0) }]),
    ];
    let schedule = Schedule { new_view_delay: 21, requests_at: 60, rules, ..Schedule::default() };
    let trial = Arena { replicas: 4, is_wide_area: false, goal: Goal::Turn, needs_fast_links: false }.run(schedule, false);
    assert_eq!(trial.outcome.violation, None);
    assert_eq!((trial.delays.answered, trial.delays.longest_turn.as_secs()), (2, 32));
}

#[test]
fn a_short_search_is_deterministic_and_does_more_harm_than_stopped_replicas() {
    let mut search =
        Search { arena: Arena { replicas: 4, is_wide_area: false, goal: Goal::Read, needs_fast_links: false }, events: 0 };
    let [first, second] = [(); 2].map(|()| search.explore(&mut Rng::new(1), 8));
    let stopped = search.run(Schedule { rules: Vec::new(), ..first.schedule });
    assert_eq!((&first.outcome.violation, &first.outcome), (&None, &second.outcome));
    assert!(first.delays.longest_read > stopped.delays.longest_read);
}
