//! Committing in one round of votes (R31), and verifying votes only when they matter (R33).

use crate::cluster::signed::{ONE, other_digest, prepare_message, proposal};
use crate::cluster::{Cluster, MS};
use pbft_message::*;
use pbft_protocol::agreement::{Alarm, Event, Record};
use std::time::Duration;

const WARM_UP: usize = 8;

/// A cluster whose replicas have learnt that all votes arrive.
pub fn warm(n: u64) -> Cluster {
    let mut cluster = Cluster::with(n, Parameters { checkpoint_interval: 32, log_window: 64, ..Parameters::default() });
    cluster.submit_batches(WARM_UP);
    cluster.sent.clear();
    cluster
}

/// Orders one request. Returns the microseconds until replica 1 has executed it, and the numbers of PREPAREs and COMMITs sent.
fn order(cluster: &mut Cluster) -> (u128, usize, usize) {
    let (start, before) = (cluster.now, cluster.requests_executed(1));
    cluster.sent.clear();
    cluster.submit(0, "next").unwrap();
    cluster.run_until(100, |cluster| cluster.requests_executed(1) > before);
    let took = (cluster.now - start).as_micros();
    cluster.run(20);
    let count = |name| cluster.count_sent(|_, _, message| message.name() == name);
    (took, count("prepare"), count("commit"))
}

/// Gives the chosen votes of replica 3 a signature by another key.
fn forge(cluster: &mut Cluster, name: &'static str) {
    let signer = cluster.signer(2);
    cluster.filter = Box::new(move |from, _, message| match message {
        _ if from != 3 || message.name() != name => vec![message],
        Message::Prepare { prepare, pre_prepare } => {
            vec![Message::Prepare { prepare: signer.sign(*prepare).into_inner(), pre_prepare }]
        }
        Message::Commit(commit) => vec![Message::Commit(signer.sign(*commit).into_inner())],
        other => vec![other],
    });
}

fn invalid_votes(cluster: &Cluster, id: u32) -> usize {
    cluster.count_events(id, |event| *event == Event::InvalidVote { peer: ReplicaId(3), reason: Invalid::BadSignature })
}

#[test]
fn r31_unanimous_prepares_commit_after_two_delays_and_one_sync() {
    assert_eq!(order(&mut warm(4)), (2200, 12, 0));
    assert_eq!(order(&mut warm(7)), (2200, 42, 0));
    assert_eq!(order(&mut warm(4).without_fast_path()), (3400, 9, 12));
}

/// A cluster whose replicas have got used to syncs of these milliseconds.
fn with_slow_disks(syncs: [u32; 4]) -> Cluster {
    let mut cluster = warm(4);
    for (node, sync) in cluster.nodes.iter_mut().zip(syncs) {
        node.sync = sync * MS;
    }
    cluster.submit_spaced(30, 100, "slow");
    cluster
}

#[test]
fn r31_slow_disks_of_unequal_speed_sync_no_commit() {
    assert_eq!(order(&mut with_slow_disks([20, 20, 20, 30])), (32_000, 12, 0));
}

#[test]
fn r31_a_withheld_prepare_costs_at_most_a_twentieth_of_the_base_timeout() {
    let mut cluster = with_slow_disks([35; 4]);
    cluster.drop_messages(|from, _, _| from == 3);
    assert_eq!(order(&mut cluster), (3000 + 2 * 35_000 + 25_000, 9, 9));
}

#[test]
fn r19_on_slow_disks_the_rest_of_a_burst_follows_in_one_batch_before_the_first_commits() {
    let mut cluster = with_slow_disks([40; 4]);
    let before = cluster.requests_executed(1);
    cluster.sent.clear();
    cluster.submit_spaced(16, 0, "burst");
    let proposals = |cluster: &Cluster| cluster.count_sent(|_, to, message| to == 1 && message.name() == "pre-prepare");
    cluster.run(9);
    assert_eq!(proposals(&cluster), 2);
    cluster.run(44);
    assert_eq!((proposals(&cluster), cluster.requests_executed(1) - before), (3, 16));
}

#[test]
fn r31_nobody_proposes_or_votes_under_an_unknown_protocol_version() {
    let votes_under = |version| {
        let mut cluster = Cluster::new(4).with_protocol_version(version);
        cluster.submit_to_all("first");
        cluster.run(20);
        cluster.count_sent(|_, _, message| matches!(message.name(), "pre-prepare" | "prepare" | "commit" | "view-change"))
    };
    assert_ne!(votes_under(NEWEST_PROTOCOL), 0);
    assert_eq!(votes_under(NEWEST_PROTOCOL + 1), 0);
}

#[test]
fn r31_a_silent_replica_costs_four_short_waits_and_then_nothing_until_it_returns() {
    let mut cluster = warm(4);
    cluster.drop_messages(|from, _, _| from == 3);
    let costs: Vec<_> = (0..7).map(|_| order(&mut cluster)).collect();
    assert_eq!(costs, [[(5400, 9, 9); 4].as_slice(), &[(3400, 9, 9)], &[(3400, 6, 9); 2]].concat());
    let late = [0, 0, 0, 7].into_iter().zip(0..).map(|(count, id)| (ReplicaId(id), count)).collect();
    assert_eq!(cluster.replica(1).recent_fast_path(), FastPathReport { fast: 8, ordinary: 7, late });

    cluster.clear_filter();
    cluster.submit_batches(9);
    assert_eq!(order(&mut cluster), (2200, 12, 0));
    assert_eq!(cluster.replica(1).total_fast_path().late[0], (ReplicaId(0), 0), "the primary is not blamed for saving its vote");
}

#[test]
fn r31_a_replica_that_has_committed_sends_commit_for_those_that_need_it() {
    let mut cluster = warm(4);
    cluster.drop_messages(|from, to, message| from == 3 && (to != 1 || message.name() != "prepare"));
    assert_eq!(order(&mut cluster), (2200, 10, 9));
    assert!(cluster.all_executed(WARM_UP + 1));
}

#[test]
fn r31_the_primarys_vote_counts_only_once_it_is_durable() {
    let mut cluster = warm(4);
    cluster.nodes[0].sync = 2 * MS;
    assert_eq!(order(&mut cluster), (3000, 12, 0));
}

#[test]
fn r31_the_primarys_vote_does_not_help_to_prepare() {
    let mut cluster = warm(4);
    cluster.isolate(2, true);
    cluster.isolate(3, true);
    cluster.submit_batches(1);
    assert_eq!(cluster.replica(1).progress().awaited, Some(Awaited::Prepares(SequenceNumber(9), 2)));
}

#[test]
fn r31_fast_certificates_serve_replay_and_catching_up() {
    let mut cluster = warm(4);
    cluster.drop_messages(|_, to, message| to == 3 && matches!(message.name(), "prepare" | "commit"));
    assert_eq!(order(&mut cluster), (2200, 9, 0));
    cluster.run_until(300, |cluster| cluster.all_executed(WARM_UP + 1));
    cluster.run(5);
    cluster.isolate(3, true);
    cluster.reboot(3);
    cluster.run(5);
    assert_eq!(cluster.requests_executed(3), WARM_UP + 1);
    let first = cluster.nodes[3].driver.journal.iter().find(|record| matches!(record, Record::FastPath | Record::Prepare(_)));
    assert_eq!(first, Some(&Record::FastPath));
}

#[test]
fn r31_distant_backups_suspect_no_correct_primary_whether_or_not_they_know_the_round_trip() {
    let suspicions_after_load = |round_trip: Duration| {
        let mut cluster = warm(4);
        cluster.delay = Box::new(|from, to, _| if from / 2 == to / 2 { MS } else { 60 * MS });
        for (id, peer) in [(2, 0), (2, 1), (3, 0), (3, 1)] {
            cluster.with_replica(id, |replica, _| replica.handle_round_trip(ReplicaId(peer), round_trip));
        }
        for _ in 0..30 {
            cluster.submit_as(0, [2, 3], "from afar");
            cluster.run(200);
        }
        cluster.suspicions()
    };
    assert_eq!([120 * MS, Duration::ZERO].map(suspicions_after_load), [0, 0]);
}

#[test]
fn r33_a_forged_prepare_is_reported_and_the_commit_round_runs() {
    let mut cluster = warm(4);
    forge(&mut cluster, "prepare");
    assert_eq!(order(&mut cluster), (5400, 12, 12));
    assert_eq!([0, 1, 2].map(|id| invalid_votes(&cluster, id)), [1; 3]);
}

#[test]
fn r33_a_vote_that_nobody_needs_is_not_verified() {
    let mut cluster = warm(4).without_fast_path();
    cluster.delay = Box::new(|from, _, _| if from == 3 { 5 * MS } else { MS });
    forge(&mut cluster, "commit");
    assert_eq!(order(&mut cluster), (3400, 9, 12));
    assert_eq!(invalid_votes(&cluster, 1), 0);

    forge(&mut cluster, "prepare");
    cluster.delay = Box::new(|from, _, _| if from == 2 { 5 * MS } else { MS });
    order(&mut cluster);
    cluster.delay = Box::new(|from, _, _| if from == 3 { 5 * MS } else { MS });
    order(&mut cluster);
    assert_eq!(invalid_votes(&cluster, 1), 2, "after one forgery, even late votes are verified");
}

#[test]
fn r33_a_waiting_vote_still_becomes_evidence() {
    let mut cluster = Cluster::new(4);
    cluster.isolate(1, true);
    let (digest, proposed) = proposal(&mut cluster, 0, "one");
    cluster.inject(3, 1, prepare_message(&cluster, 0, other_digest(), 3));
    cluster.inject(0, 1, proposed);
    cluster.inject(3, 1, prepare_message(&cluster, 0, digest, 3));
    cluster.run(5);
    assert_eq!(cluster.evidence(1), [(0, EvidenceKind::TwoPrePrepares), (3, EvidenceKind::TwoPrepares)]);
    assert_eq!(cluster.replica(1).evidence()[1].accused().2, Some(ONE));
}

#[test]
fn r33_a_waiting_vote_exposes_a_journal_that_has_lost_it() {
    let mut cluster = warm(4);
    let old = cluster.nodes[3].driver.journal.clone();
    cluster.drop_messages(|from, to, _| from == 0 && to != 3);
    cluster.submit_batches(1);
    cluster.nodes[3].driver.journal = old;
    cluster.reboot(3);
    cluster.run(300);
    assert!(matches!(cluster.replica(3).halted(), Some(Alarm::RolledBack(_))));
}
