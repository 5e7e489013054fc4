//! Tests of batch execution: order, agreed time, and the limits on results.

use super::fixture::*;
use crate::execution::*;
use pbft_message::*;

#[test]
fn r07_only_the_next_sequence_number_is_executed() {
    let mut fixture = Fixture::new();
    fixture.run(&["append a x"]);
    for asked in [0, 1, 3, u64::MAX] {
        let mut ordered = fixture.ordered(0, vec![fixture.request(0, 50, &["append a y"])]);
        ordered.sequence = SequenceNumber(asked);
        let refused = OutOfOrder { asked: SequenceNumber(asked), expected: SequenceNumber(2) };
        assert_eq!(fixture.executor.execute(&ordered), Err(refused));
    }
    assert_eq!(fixture.executor.executed(), SequenceNumber(1));
    fixture.reach_checkpoint();
    assert_eq!(fixture.value("a").as_deref(), Some("x"));
}

#[test]
fn r03_the_time_increases_and_null_requests_leave_it_unchanged() {
    let mut fixture = Fixture::new();
    let mut time = |proposed, timestamp| {
        let ordered = fixture.ordered(proposed, vec![fixture.request(0, timestamp, &["time"])]);
        let read = results(&fixture.executor.execute(&ordered).unwrap().replies[0].outcome);
        assert_eq!(fixture.null().replies, []);
        read[0].parse::<u64>().unwrap()
    };
    assert_eq!(time(1000, 1), 1000);
    assert_eq!(time(500, 2), 1001, "a proposal in the past");
    assert_eq!(time(2000, 3), 2000);
    assert_eq!(time(2000, 4), 2001, "the same proposal again");
    assert_eq!(time(u64::MAX, 5), u64::MAX);
    assert_eq!(time(0, 6), u64::MAX, "no overflow");
}

#[test]
fn r03_the_null_request_changes_nothing() {
    let mut fixture = Fixture::new();
    fixture.run(&["append a x"]);
    fixture.reach_checkpoint();
    let before = fixture.executor.local().state;
    fixture.reach_checkpoint();
    let after = fixture.executor.local().state;
    assert_eq!(after, CheckpointState { sequence: SequenceNumber(2 * K), ..before });
}

#[test]
fn r02_operations_run_in_order_and_share_the_result_budget() {
    let mut fixture = Fixture::new();
    let executed = fixture.run(&["append a x", "append a y", "budget", "fill 50", "budget", "fill 100", "budget", "append a z"]);
    let results = results(&executed.replies[0].outcome);
    assert_eq!(results[..5], ["x", "xy", "61", &"x".repeat(50), "9"]);
    assert_eq!(results[5..], ["xxxxxxxx", "", ""], "results are truncated at the limit");
    fixture.reach_checkpoint();
    assert_eq!(fixture.value("a").as_deref(), Some("xyz"), "the operations ran nevertheless");
}

#[test]
fn r19_replies_beyond_the_bound_are_left_out_and_answered_later() {
    let mut fixture = Fixture::with(|genesis| genesis.service.max_result_bytes = 24 << 20);
    let large = format!("fill {}", 24 << 20);
    let requests = (0..4).map(|number| fixture.request(number, 1, &[if number == 3 { "budget" } else { &large }])).collect();
    let replies = fixture.batch(requests).replies;
    assert_eq!(replies.iter().map(|reply| reply.client).collect::<Vec<_>>(), [client(0), client(1), client(3)]);
    let later = fixture.executor.answer(client(2), Timestamp(1), View(0)).unwrap();
    assert!(matches!(later.outcome, Outcome::Executed(results) if results.each().next().unwrap().len() == 24 << 20));
}

#[test]
fn r19_large_results_do_not_displace_small_replies() {
    let mut fixture = Fixture::with(|genesis| genesis.service.max_result_bytes = 24 << 20);
    // These three results use up the batch's reply limit almost exactly.
    let large = |number, bytes: usize| fixture.request(number, 1, &[&format!("fill {bytes}")]);
    let filling = [large(0, 24 << 20), large(1, 24 << 20), large(2, (16 << 20) - 4 * 32)];
    let batch = [filling.as_slice(), &[fixture.request(3, 1, &["append a x"])]].concat();
    let replies = fixture.batch(batch).replies;
    assert!(replies.iter().any(|reply| reply.client == client(3)), "{} replies", replies.len());
}

#[test]
fn r02_a_cached_reply_carries_the_current_view() {
    let mut fixture = Fixture::new();
    let reply = fixture.run(&["append a x"]).replies.remove(0);
    let answer = fixture.executor.answer(client(0), Timestamp(1), View(9)).unwrap();
    assert_eq!(answer, Reply { view: View(9), ..reply.clone() });
    assert_eq!(fixture.executor.answer(client(0), Timestamp(2), View(9)), None);
    let known = RequestState::Executed { sequence: SequenceNumber(1), request: reply.request, outcome: reply.outcome };
    assert_eq!(fixture.executor.request_state(client(0), Timestamp(1)), known);
    assert_eq!(fixture.executor.request_state(client(0), Timestamp(2)), RequestState::NotExecuted);
}
