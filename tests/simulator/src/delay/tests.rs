//! The most harmful schedules that searches have found.

use super::adversary::Adversary;
use super::arena::VICTIM;
use super::schedule::{Audience, Content, Move, Rule, Trigger};
use super::*;
use crate::world::World;
use pbft_message::Message;

const fn propose(content: Content, skip: u32) -> Move {
    Move::Propose { content, count: 1, skip, to: Audience::All }
}

const fn lan(replicas: u32, goal: Goal) -> Arena {
    Arena { replicas, is_wide_area: false, goal, has_fast_links: true }
}

/// Runs a schedule, which must stay within the bounds.
fn run(arena: Arena, schedule: Schedule) -> Trial {
    let trial = arena.run(schedule, arena.round(), false);
    assert_eq!(trial.outcome.violation, None);
    trial
}

/// The delays that one rule causes with 4 and with 7 replicas.
fn delays_under(goal: Goal, trigger: Trigger, moves: &[Move]) -> [Delays; 2] {
    [4, 7].map(|replicas| {
        let schedule = Schedule { new_view_delay: 45, rules: vec![Rule { trigger, moves: moves.to_vec() }], ..Schedule::default() };
        run(lan(replicas, goal), schedule).delays
    })
}

#[test]
fn r18_proposals_in_swapped_pairs_slow_a_queue_for_one_term() {
    let moves = [propose(Content::Oldest(8), 1), propose(Content::Oldest(1), 0)];
    let delays = delays_under(Goal::Queue, Trigger::BeforeDeadline(2), &moves);
    assert_eq!(delays.map(|delays| (delays.answered, delays.slowest_request.as_secs())), [(257, 6), (257, 7)]);
}

#[test]
fn r21_a_null_request_above_a_gap_blocks_reads_for_one_term() {
    let moves = [propose(Content::Null, 8), propose(Content::Oldest(8), 0)];
    let delays = delays_under(Goal::Read, Trigger::BeforeDeadline(20), &moves);
    assert_eq!(delays.map(|delays| (delays.answered, delays.longest_read.as_secs())), [(2, 5), (2, 6)]);
}

#[test]
fn r10_liars_that_always_ask_for_the_next_view_replace_no_idle_primary() {
    let wish = Move::Wish { ahead: 1, to: Audience::All };
    let delays = delays_under(Goal::Views, Trigger::Every(10), &[Move::AskForNextView { to: Audience::All }, wish]);
    // The term of the primary that has answered the two requests ends.
    assert_eq!(delays.map(|delays| delays.deposed), [1, 1]);
}

#[test]
#[ignore = "a long scenario"]
fn r10_liars_that_resign_at_once_do_not_keep_the_timeout_from_doubling() {
    // No three correct primaries follow each other once the liars' successors are skipped.
    let liars = [0, 1, 5, 9];
    let mut plan = lan(13, Goal::Turn).plan();
    let needed = plan.timing.base_timeout * 8;
    plan.network.bandwidth = None;
    let ids: Vec<u32> = (0..13).collect();
    let mut world = World::new(0, plan, &ids, |id| liars.contains(&id), false);
    ids.iter().filter(|id| !liars.contains(id)).for_each(|id| world.start(*id));
    world.adversary_inbox = Some(Vec::new());
    let rules = vec![Rule { trigger: Trigger::Every(1), moves: vec![Move::Resign] }];
    let schedule = Schedule { rules, abstains_at: Some(0), ..Schedule::default() };
    let mut adversary = Adversary::new(&schedule, &world);

    // The lost votes stand for any delay that no replica can measure.
    world.drop_filter = Some(Box::new(|_, message| matches!(message, Message::Prepare { .. })));
    world.submit_one(VICTIM);
    while !world.are_clients_done() {
        let lowest = world.cores().map(|(_, core)| core.progress().timeout).min().unwrap();
        if lowest >= needed {
            world.drop_filter = None;
        }
        assert!(adversary.view.0 < 6 * 13, "the timeout is {lowest:?} after six rounds");
        // The liars agree with each replica about whom to avoid.
        adversary.avoided = adversary.avoided_by.clone();
        adversary.tick(&mut world);
        adversary.listen_for_a_tick(&mut world);
        assert_eq!(world.verdict.violation(), None);
    }
    assert!(world.drop_filter.is_none());
}

#[test]
#[ignore = "a long scenario"]
fn r10_the_new_view_of_a_full_log_on_the_slowest_links_stays_within_the_bound() {
    let rules = vec![Rule { trigger: Trigger::Every(2), moves: vec![Move::FillInterval { to: Audience::Backups }] }];
    let schedule = Schedule { requests_at: 20, abstains_at: Some(20), rules, ..Schedule::default() };
    let trial = run(Arena { replicas: 4, is_wide_area: true, goal: Goal::Turn, has_fast_links: false }, schedule);
    assert_eq!(trial.delays.answered, 2);
}

#[test]
fn r24_a_replica_that_lacks_a_whole_log_of_full_batches_fetches_them_without_a_pause() {
    let trial = Arena { is_wide_area: true, ..lan(4, Goal::Turn) }.estimate(openings::leave_behind_and_censor());
    assert_eq!((trial.outcome.violation, trial.delays.answered), (None, 2));
    assert!(trial.delays.longest_turn < Duration::from_secs(12), "{:?}", trial.delays);
}

/// The share of the throughput that a schedule leaves in a wide area, over five terms of which two are the liar's.
fn share_under(schedule: Schedule) -> u64 {
    let arena = Arena { is_wide_area: true, ..lan(4, Goal::Throughput) };
    let stopped = run(arena, Schedule::default());
    run(arena, schedule).throughput.share_of(stopped.throughput).overall
}

#[test]
fn r18_a_liar_that_pads_just_in_time_takes_only_its_turns() {
    assert!((60..90).contains(&share_under(openings::pad_just_in_time())));
}

#[test]
#[ignore = "a long scenario"]
fn a_careful_liar_orders_the_clock_reports_and_is_never_avoided() {
    let arena = Arena { is_wide_area: true, ..lan(4, Goal::Throughput) };
    let avoided = |schedule| arena.run(schedule, arena.round() * 2, false).avoided_liars;
    assert_eq!([avoided(openings::pad_just_in_time()), avoided(openings::censor())], [0, 1]);
}

#[test]
#[ignore = "hashes many full batches"]
fn r19_a_liar_that_leaves_a_replica_behind_and_abstains_takes_little_more() {
    assert!((60..90).contains(&share_under(openings::leave_behind_and_abstain())));
}

#[test]
fn a_short_search_is_deterministic_and_does_more_harm_than_stopped_replicas() {
    let mut search = Search { arena: lan(4, Goal::Queue), events: 0 };
    let [first, second] = [(); 2].map(|()| search.explore(&mut Rng::new(1), 4));
    let stopped = search.run(Schedule { rules: Vec::new(), ..first.schedule });
    assert_eq!((&first.outcome.violation, &first.outcome), (&None, &second.outcome));
    assert!(first.delays.slowest_request > stopped.delays.slowest_request);
}
