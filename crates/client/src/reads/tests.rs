//! Tests when reads are sent, settled and given up.

use super::*;
use crate::tests::cluster::{client_keys, genesis};
use pbft_message::Epoch;
use tokio::sync::oneshot::error::TryRecvError;

const TIMEOUT: Duration = Duration::from_millis(100);

fn push(reads: &mut Reads, bytes: usize) -> oneshot::Receiver<(Blob, u64)> {
    let (done, result) = oneshot::channel();
    reads.push(PendingRead {
        operation: vec![0; bytes].into(),
        revision_rule: None,
        first_sent_at: None,
        results_per_answer: None,
        done,
    });
    result
}

fn send(reads: &mut Reads, asked: usize) -> Option<usize> {
    let (client, configuration) = (ClientId(client_keys()[0].public()), Configuration::of_genesis(genesis(4)));
    reads.next_message(client, &configuration, asked, (Duration::ZERO, TIMEOUT)).map(|read| read.operations.len())
}

fn answer(reads: &mut Reads, from: u32, results: &[&str]) {
    let answer = ReadAnswer { nonce: 1, epoch: Epoch(0), revision: 1, results: Blobs::new(results) };
    reads.handle_answer(Duration::from_millis(5), ReplicaId(from), &answer);
}

#[test]
fn r21_a_mismatch_waits_briefly_for_the_last_replica_and_spoils_only_its_own_read() {
    let mut reads = Reads::default();
    let [mut first, mut second] = [1, 1].map(|bytes| push(&mut reads, bytes));
    assert_eq!(send(&mut reads, 4), Some(2));
    [0, 1].into_iter().for_each(|from| answer(&mut reads, from, &["a", "b"]));
    assert_eq!((first.try_recv(), reads.poll_timeout()), (Err(TryRecvError::Empty), Some(TIMEOUT)));
    answer(&mut reads, 2, &["a", "c"]);
    assert_eq!((first.try_recv(), second.try_recv()), (Ok((b"a".as_slice().into(), 0)), Err(TryRecvError::Empty)));
    assert_eq!(reads.poll_timeout(), Some(Duration::from_millis(10)));
    reads.handle_timeout(Duration::from_millis(10));
    assert_eq!((second.try_recv(), reads.poll_timeout()), (Err(TryRecvError::Closed), None));
}

/// Sends `count` reads, of which a quorum answers only the first, after `millis` and with a result of `bytes`.
fn after_one_result(count: usize, bytes: usize, millis: u64) -> Reads {
    let mut reads = Reads::default();
    let _results: Vec<_> = (0..count).map(|_| push(&mut reads, 1)).collect();
    send(&mut reads, 3);
    let answer = ReadAnswer { nonce: 1, epoch: Epoch(0), revision: 1, results: Blobs::new(&[vec![0; bytes]]) };
    for from in 0..3 {
        reads.handle_answer(Duration::from_millis(millis), ReplicaId(from), &answer);
    }
    reads
}

#[test]
fn r21_reads_that_did_not_fit_into_the_answers_are_asked_again_unless_that_would_take_long() {
    assert_eq!(after_one_result(9, FULL_ANSWER_BYTES, 999).queued.len(), 8);
    assert_eq!(after_one_result(9, FULL_ANSWER_BYTES, 1000).queued.len(), 0);
    assert_eq!(after_one_result(2, FULL_ANSWER_BYTES - 1, 1).queued.len(), 0, "the second read was declined");
}

#[test]
fn r21_reads_that_are_asked_again_are_spread_over_messages_whose_answers_have_room() {
    let mut reads = after_one_result(100, FULL_ANSWER_BYTES, 1);
    let sent: Vec<_> = std::iter::from_fn(|| reads.is_due(Duration::ZERO).then(|| send(&mut reads, 3)).flatten()).collect();
    assert_eq!((sent, reads.queued.len()), (vec![1; MAX_IN_FLIGHT], 99 - MAX_IN_FLIGHT));
}

#[test]
fn r21_reads_that_wait_to_be_asked_again_hold_up_later_ones_only_for_a_second() {
    let mut reads = after_one_result(100, FULL_ANSWER_BYTES, 1);
    let _later = push(&mut reads, 1);
    let (client, configuration) = (ClientId(client_keys()[0].public()), Configuration::of_genesis(genesis(4)));
    let left = [999, 1000].map(|millis| {
        let read = reads.next_message(client, &configuration, 3, (Duration::from_millis(millis), TIMEOUT)).unwrap();
        (read.operations.len(), reads.queued.len())
    });
    assert_eq!(left, [(1, 99), (1, 0)]);
}

#[test]
fn r21_on_long_links_further_messages_leave_at_intervals() {
    let mut reads = Reads::default();
    reads.update_distance(Duration::ZERO, || Duration::from_millis(160));
    let _results: Vec<_> = (0..20).map(|_| push(&mut reads, 10_000)).collect();
    let mut due = Vec::new();
    while let Some(time) = reads.next_message_at() {
        due.push(time.as_millis());
        send(&mut reads, 4);
    }
    assert_eq!(due, [[0; 4], [20; 4], [20; 4], [20; 4]].concat());
    assert_eq!(reads.poll_timeout(), Some(Duration::from_millis(580)));
}

#[test]
fn r21_after_an_unconfirmed_revision_a_second_copy_settles_a_distant_read() {
    let mut reads = Reads::default();
    reads.update_distance(Duration::ZERO, || Duration::from_millis(60));
    let outcomes = [1, 2].map(|nonce| {
        let mut result = push(&mut reads, 1);
        reads.queued[0].revision_rule = Some(|_, _| true);
        send(&mut reads, 3);
        for (from, revision) in [(0, 6), (1, 5), (2, 5), (1, 7)] {
            reads.handle_answer(
                TIMEOUT,
                ReplicaId(from),
                &ReadAnswer { nonce, epoch: Epoch(0), revision, results: Blobs::new(&["a"]) },
            );
        }
        (reads.next_copy(TIMEOUT).map(|copy| copy.nonce), result.try_recv().map(|(_, revision)| revision))
    });
    assert_eq!(outcomes, [(None, Err(TryRecvError::Closed)), (Some(2), Ok(6))]);
}

#[test]
fn r21_slow_answers_lengthen_the_timeout_up_to_a_limit() {
    let timeouts = [0, 80, 4000].map(|millis| {
        let mut reads = after_one_result(1, 1, millis);
        let _result = push(&mut reads, 1);
        send(&mut reads, 4);
        reads.poll_timeout().unwrap().as_millis()
    });
    assert_eq!(timeouts, [100, 140, 1100]);
}

#[test]
fn r21_reads_are_ordered_at_once_if_too_large_or_without_a_quorum_and_messages_are_bounded() {
    let mut reads = Reads::default();
    assert_eq!(push(&mut reads, MAX_READ_BYTES).try_recv(), Err(TryRecvError::Closed));
    let mut result = push(&mut reads, 1);
    assert_eq!((send(&mut reads, 2), result.try_recv()), (None, Err(TryRecvError::Closed)));
    let _results: Vec<_> = (0..20).map(|_| push(&mut reads, 5000)).collect();
    let sent: Vec<_> = std::iter::from_fn(|| reads.is_due(Duration::ZERO).then(|| send(&mut reads, 3)).flatten()).collect();
    assert_eq!(sent, [3; MAX_IN_FLIGHT]);
}
