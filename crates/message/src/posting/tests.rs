//! Tests which postings a board keeps.

use crate::*;
use pbft_crypto::SecretKey;
use std::sync::Arc;

const HOUR: u64 = 3_600_000_000;

fn key(number: u8) -> SecretKey {
    SecretKey::from_seed(&[number; 32])
}

/// A cluster with the operators 0 to 3.
fn cluster(name: &str) -> Configuration {
    let operator = |number| ClientEntry { signing_key: ClientId(key(number).public()), transport_key: key(number).public() };
    Configuration::of_genesis(Arc::new(Genesis {
        name: name.into(),
        test_network: true,
        parameters: Parameters::default(),
        service: ServiceParameters::default(),
        replicas: Vec::new(),
        operators: (0..4).map(operator).collect(),
        clients: Vec::new(),
    }))
}

fn edits(bytes: usize) -> PostedChange {
    PostedChange::Policy(PolicyChange::new(&cluster("a"), 5, vec![0; bytes]))
}

fn posting(change: PostedChange, author: u8, approvers: &[u8], time: u64) -> Posting {
    let approvals = approvers.iter().map(|number| Approval::sign(&change.digest(), &key(*number))).collect();
    Posting::new(change, approvals, time, |digest| Ok::<_, ()>(Approval::sign(digest, &key(author)))).unwrap()
}

fn context(configuration: &Configuration) -> BoardContext<'_> {
    BoardContext { configuration, revisions: Revisions { policy: 5, clients: 0 }, now: 0 }
}

#[test]
fn r36_a_posting_that_was_altered_or_is_not_an_operators_is_refused() {
    let genuine = posting(edits(1), 0, &[0], 1);
    let foreign = PostedChange::Configuration(cluster("b").propose(Amendment::Quota { bytes: 1024 }));
    for refused in [
        Posting { change: edits(2), ..genuine.clone() },
        Posting { approvals: Vec::new(), ..genuine.clone() },
        Posting { time: 2, ..genuine.clone() },
        posting(edits(1), 9, &[0], 1),
        posting(edits(1), 0, &[0, 9], 1),
        posting(edits(1), 0, &[0, 0], 1),
        posting(edits(1), 0, &[0], HOUR + 1),
        posting(foreign, 0, &[0], 1),
    ] {
        assert!(!Board::default().add(refused.clone(), &context(&cluster("a"))), "{refused:?}");
    }
    assert!(Board::default().add(genuine, &context(&cluster("a"))));
}

#[test]
fn r36_approvals_add_up_and_a_replay_does_not_undo_a_withdrawal() {
    let cluster = cluster("a");
    let mut board = Board::default();
    let mut approvals_after = |posting| {
        board.add(posting, &context(&cluster));
        board.pending(&context(&cluster)).get(&edits(1).digest()).map(|pending| pending.approvals.len())
    };
    assert_eq!(approvals_after(posting(edits(1), 0, &[0, 3], 1)), Some(2));
    assert_eq!(approvals_after(posting(edits(1), 1, &[1, 3], 2)), Some(3));
    assert_eq!(approvals_after(posting(edits(1), 0, &[], 3)), Some(2));
    assert_eq!(approvals_after(posting(edits(1), 1, &[], 4)), None);
    assert_eq!(approvals_after(posting(edits(1), 0, &[0, 3], 1)), None);
    assert_eq!(approvals_after(posting(edits(1), 2, &[2, 0, 1], 5)), Some(1), "copies of withdrawn approvals");
    assert_eq!(approvals_after(posting(edits(1), 0, &[0], 6)), Some(2));
}

#[test]
fn r36_an_operator_displaces_only_its_own_oldest_postings() {
    let cluster = cluster("a");
    let mut board = Board::default();
    let mut times_after = |postings| {
        board.merge(postings, &context(&cluster));
        Vec::from_iter(board.postings(&context(&cluster)).iter().rev().map(|posting| posting.time))
    };
    times_after(vec![posting(edits(0), 1, &[1], 0)]);
    let many = (1..=20).map(|time| posting(edits(time as usize), 0, &[0], time)).collect();
    assert_eq!(times_after(many), Vec::from_iter([0].into_iter().chain(5..=20)));
    let large = [(300_000, 21), (300_001, 22), (600_000, 23)].map(|(bytes, time)| posting(edits(bytes), 0, &[0], time));
    assert_eq!(times_after(large.into()), [0, 22]);
}

#[test]
fn r36_a_posting_ends_after_a_week_or_when_another_change_takes_effect() {
    let [own, next] = ["a", "b"].map(cluster);
    let mut board = Board::default();
    board.add(posting(edits(1), 0, &[0], 0), &context(&own));
    let later = [
        BoardContext { now: 168 * HOUR - 1, ..context(&own) },
        BoardContext { now: 168 * HOUR, ..context(&own) },
        BoardContext { revisions: Revisions { policy: 6, clients: 0 }, ..context(&own) },
        context(&next),
    ];
    assert_eq!(later.map(|context| board.pending(&context).len()), [1, 0, 0, 0]);
    assert_eq!(later.map(|context| board.postings(&context).len()), [1, 0, 0, 0]);
}
