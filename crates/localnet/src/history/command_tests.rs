//! Tests that the check accepts a correct history of commands, and rejects wrong ones.
#![allow(clippy::arithmetic_side_effects)]

use super::{Answer, History};
use pbft_crypto::SecretKey;
use pbft_message::{Blob, ClientId, SequenceNumber, ServiceParameters, Timestamp, codec};
use pbft_services::kv::{
    Action, ActionResult, Command, Condition, Entry, KeyRange, KvResult, Operand, Operation, Put, Range, RangeResult, Relation,
    Response, ResponseBody, StepResult, StoreError, Transaction,
};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

fn entry(key: &str, value: &str, create_revision: u64, mod_revision: u64, version: u64) -> Entry {
    Entry { key: key.as_bytes().into(), value: value.as_bytes().into(), create_revision, mod_revision, version, lease: 0 }
}

fn found(revision: u64, entries: &[Entry], count: u64) -> ActionResult {
    let more = count > entries.len() as u64;
    ActionResult::Range(RangeResult { revision, entries: entries.to_vec(), count, more, is_partial: false })
}

fn response(revision: u64, results: Vec<ActionResult>) -> Blob {
    codec::encode(&Ok::<_, StoreError>(Response { revision, body: ResponseBody::Actions(results) })).into()
}

/// Concurrent requests of one batch, in order of execution. The results are spelled out, so that they also test the model.
fn correct_history() -> Vec<Answer> {
    let now = Instant::now();
    let mut answers = Vec::new();
    let mut add = |command: Command, revision, results| {
        let answer = Answer {
            client: ClientId(SecretKey::from_seed(&[1; 32]).public()),
            timestamp: Timestamp(answers.len() as u64),
            operations: Vec::new(),
            commands: vec![command],
            sequence: SequenceNumber(1),
            results: vec![response(revision, results)],
            sent: now,
            accepted: now,
        };
        answers.push(answer);
    };
    let old_a = entry("a", "old", 2, 2, 1);
    let both = [entry("a", "new", 2, 3, 2), entry("b", "new", 3, 3, 1)];
    let all = Range::new(KeyRange::prefix(""));
    let swap = Command::Transaction(vec![Transaction {
        conditions: vec![Condition { keys: KeyRange::key("a"), relation: Relation::Equal, operand: Operand::ModRevision(2) }],
        success: vec![
            Action::Put(Put { previous: true, ..Put::new("a", "new") }),
            Action::Put(Put::new("b", "new")),
            Action::Range(all.clone()),
        ],
        failure: vec![Action::Range(Range { limit: 1, ..all.clone() })],
    }]);
    let swapped = vec![
        ActionResult::Transaction { succeeded: true, actions: 3 },
        ActionResult::Put { revision: 3, previous: Some(old_a.clone()) },
        ActionResult::Put { revision: 3, previous: None },
        found(3, &both, 2),
    ];
    let delete = Command::Action(Action::Delete { keys: KeyRange::prefix(""), previous: true });

    add(Put::new("a", "old").into(), 2, vec![ActionResult::Put { revision: 2, previous: None }]);
    add(all.clone().into(), 2, vec![found(2, &[old_a], 1)]);
    add(swap.clone(), 3, swapped);
    add(swap, 3, vec![ActionResult::Transaction { succeeded: false, actions: 1 }, found(3, &both[..1], 2)]);
    add(delete.clone(), 4, vec![ActionResult::Delete { revision: 4, deleted: 2, previous: both.to_vec() }]);
    add(delete, 4, vec![ActionResult::Delete { revision: 4, deleted: 0, previous: Vec::new() }]);
    add(all.into(), 4, vec![found(4, &[], 0)]);
    answers
}

/// Checks the correct history after `change` has altered it.
fn check(change: impl FnOnce(&mut Vec<Answer>)) -> Result<usize, String> {
    let mut answers = correct_history();
    change(&mut answers);
    History(Arc::new(Mutex::new(answers))).check(&ServiceParameters::default())
}

#[track_caller]
fn assert_rejected(reason: &str, change: impl FnOnce(&mut Vec<Answer>)) {
    let violation = check(change).unwrap_err();
    assert!(violation.contains(reason), "{violation}");
}

#[test]
fn a_correct_history_passes_in_any_recording_order() {
    assert_eq!(check(|answers| answers.reverse()), Ok(7));
    for first in 0..7 {
        assert_eq!(check(|answers| answers.rotate_left(first)), Ok(7));
    }
}

#[test]
fn a_change_to_any_byte_of_any_result_is_detected() {
    for (number, answer) in correct_history().iter().enumerate() {
        let result = &answer.results[0];
        for position in 0..result.len() {
            let mut bytes = result.to_vec();
            bytes[position] ^= 1;
            let verdict = check(|answers| answers[number].results = vec![bytes.into()]);
            assert!(verdict.is_err(), "byte {position} of answer {number}");
        }
    }
}

#[test]
fn an_unsent_or_lost_write_is_detected() {
    for write in [0, 2, 4] {
        assert_rejected("the model gives", |answers| drop(answers.remove(write)));
        // Two writes were acknowledged with one revision, so one of them is lost.
        assert_rejected("the model gives", |answers| answers.push(answers[write].clone()));
    }
    assert_rejected("the model gives", |answers| answers[1].results = vec![response(2, vec![found(2, &[], 0)])]);
}

#[test]
fn a_stale_read_is_detected() {
    assert_rejected("the model gives", |answers| answers[1].sequence = SequenceNumber(2));
    assert_rejected("sent after", |answers| {
        answers[1].sent += Duration::from_secs(1);
        answers[1].accepted += Duration::from_secs(1);
    });
}

#[test]
fn a_refusal_and_a_missing_or_extra_result_are_detected() {
    let refusal = codec::encode(&Err::<Response, _>(StoreError::Busy));
    assert_rejected("busy", |answers| answers[6].results = vec![refusal.into()]);
    assert_rejected("without a revision", |answers| answers[6].results.clear());
    assert_rejected("the model gives", |answers| answers[6].commands.extend_from_within(..));
    assert_rejected("the model gives", |answers| answers[6].results.extend_from_within(..));
}

#[test]
fn a_command_that_the_model_lacks_fails_the_check() {
    let earlier = Range { revision: 3, ..Range::new(KeyRange::prefix("")) };
    let leased = Put { lease: Some(1), ..Put::new("a", "old") };
    for command in [Command::Status, earlier.into(), leased.into()] {
        assert_rejected("cannot replay", |answers| answers[6].commands = vec![command]);
    }
}

#[test]
fn commands_must_see_the_writes_of_operations() {
    let as_operation = |answer: &mut Answer, value| {
        answer.commands.clear();
        answer.operations = vec![Operation::put("a", value)];
        answer.results = vec![KvResult::Step(StepResult::Put { revision: 2, previous: None }).encode().into()];
    };
    assert_eq!(check(|answers| as_operation(&mut answers[0], "old")), Ok(7));
    assert_rejected("the model gives", |answers| as_operation(&mut answers[0], "other"));
}
