//! Tests that a Byzantine replica cannot make the others exceed their limits on memory and traffic (R19).

use crate::cluster::{Cluster, signed::*};
use pbft_message::*;
use pbft_protocol::agreement::Limits;

/// A limit that holds four batches of one `large` request each.
const BODY_BYTES: usize = 40 << 10;

pub fn large(text: &str) -> String {
    format!("{text}{}", "x".repeat(8 << 10))
}

/// A cluster in which `replicas` are limited to `BODY_BYTES`. No checkpoint frees memory before sequence number 64.
pub fn with_little_memory(replicas: &[u32]) -> Cluster {
    let mut cluster =
        Cluster::with(4, Parameters { max_request_bytes: 9 << 10, max_batch_bytes: 16 << 10, ..Parameters::default() });
    cluster.config.limits.body_bytes = BODY_BYTES;
    for id in replicas {
        cluster.reboot(*id);
    }
    cluster.run_until(2_000, |cluster| (0..4).all(|id| cluster.replica(id).non_voting_reason().is_none()));
    cluster
}

fn excess(cluster: &Cluster, id: u32) -> Option<String> {
    cluster.replica(id).held().beyond(cluster.replica(id).bounds())
}

#[test]
fn r19_backups_stay_within_their_body_limit_when_the_primary_proposes_more() {
    // Only the backups have the low limit.
    let mut cluster = with_little_memory(&[1, 2, 3]);
    for number in 0..20 {
        cluster.submit_to_all(&large(&number.to_string()));
        cluster.run(10);
        assert_eq!([1, 2, 3].map(|id| excess(&cluster, id)), [const { None }; 3], "after {number}");
    }
    cluster.run_until(5_000, |cluster| cluster.all_executed(20));
    assert_eq!([1, 2, 3].map(|id| excess(&cluster, id)), [const { None }; 3]);
}

#[test]
fn r19_conflicting_bodies_for_executed_sequence_numbers_stay_within_the_limit() {
    let mut cluster = with_little_memory(&[3]);
    // Replica 3 sees no proposals or votes, and learns the committed batches by catching up.
    cluster.drop_messages(|_, to, message| to == 3 && matches!(message.name(), "pre-prepare" | "prepare" | "commit"));
    cluster.submit_batches(20);
    cluster.run_until(2_000, |cluster| cluster.requests_executed(3) == 20);
    for sequence in 1..=20 {
        let batch = Batch::of_verified(7, vec![cluster.request(1, &large("other"))]);
        let header = header(&cluster, 0, SequenceNumber(sequence), batch.digest());
        cluster.inject(0, 3, Message::PrePrepare { header, body: batch.bytes().clone() });
    }
    cluster.run(5);
    assert_eq!(excess(&cluster, 3), None);
}

#[test]
fn r19_a_slow_replica_alone_in_a_higher_view_stays_within_its_limits() {
    let mut cluster = with_little_memory(&[3]);
    cluster.strand(3);
    cluster.nodes[3].executor.stalled = true;
    for number in 0..20 {
        cluster.submit(0, &large(&number.to_string())).unwrap();
        cluster.run(50);
        assert_eq!(excess(&cluster, 3), None, "after {number}");
    }
    assert!(!cluster.replica(3).is_active() && cluster.requests_executed(0) == 20, "{}", cluster.describe());
}

/// A cluster whose replicas have room for 16 `large` batches, and whose primary is played by the test.
fn with_faulty_primary() -> Cluster {
    let parameters = Parameters { max_request_bytes: 8_400, max_batch_bytes: 12_500, ..Parameters::default() };
    let mut cluster = Cluster::with_limits(4, parameters, Limits { body_bytes: 16 * 8_500, ..Limits::default() });
    cluster.crash(0);
    cluster
}

/// Proposes a new `large` batch to some backups. With `commit`, the primary also sends them its COMMIT.
fn propose(cluster: &mut Cluster, sequence: u64, backups: &[u32], commit: bool) {
    let batch = Batch::of_verified(7, vec![cluster.request(1, &large(""))]);
    let (sequence, digest) = (SequenceNumber(sequence), batch.digest());
    let header = header(cluster, 0, sequence, digest);
    let vote = cluster.signer(0).sign(Commit { view: View(0), sequence, digest, replica: ReplicaId(0) }).into_inner();
    for to in backups {
        cluster.inject(0, *to, Message::PrePrepare { header: header.clone(), body: batch.bytes().clone() });
        if commit {
            cluster.inject(0, *to, Message::Commit(vote.clone()));
        }
    }
}

/// Runs until view 1 has ordered a new request everywhere, and checks the limits after every event.
fn assert_view_one_starts_within_limits(cluster: &mut Cluster) {
    let request = cluster.request(2, "after");
    (1..4).for_each(|id| cluster.send_request(id, &request).unwrap());
    cluster.run_until(5_000, |cluster| {
        assert_eq!([1, 2, 3].map(|id| excess(cluster, id)), [const { None }; 3], "{}", cluster.describe());
        cluster.nodes[1..].iter().all(|node| node.executor.requests.contains(&(request.client, request.timestamp)))
    });
    assert_eq!(cluster.views(), [1; 3]);
}

#[test]
fn r19_batches_that_different_backups_prepared_fit_into_the_next_primary() {
    let mut cluster = with_faulty_primary();
    for (sequence, backups) in (1..=24).zip([[1, 2], [2, 3], [3, 1]].iter().cycle()) {
        propose(&mut cluster, sequence, backups, false);
    }
    assert_view_one_starts_within_limits(&mut cluster);
}

#[test]
fn r19_a_new_primary_drops_unprepared_proposals_to_make_room_for_prepared_ones() {
    let mut cluster = with_faulty_primary();
    (1..=8).for_each(|sequence| propose(&mut cluster, sequence, &[2, 3], false));
    (9..=24).for_each(|sequence| propose(&mut cluster, sequence, &[1], false));
    assert_view_one_starts_within_limits(&mut cluster);
}

#[test]
fn r19_a_backup_full_of_unprepared_proposals_catches_up_within_its_limit() {
    let mut cluster = with_faulty_primary();
    (1..=8).for_each(|sequence| propose(&mut cluster, sequence, &[1, 2], true));
    (9..=24).for_each(|sequence| propose(&mut cluster, sequence, &[3], false));
    // The primary stays in office while replica 3 is sent the committed batches.
    for counter in 1..=40 {
        (1..4).for_each(|to| cluster.inject(0, to, Message::Heartbeat { view: View(0), counter }));
        cluster.run(100);
        assert_eq!(excess(&cluster, 3), None);
    }
    assert_view_one_starts_within_limits(&mut cluster);
}

/// A peer closes the connection on an oversized message, which would then be sent again on every new connection.
#[test]
fn r19_evidence_never_exceeds_the_message_size_limit() {
    let mut cluster = Cluster::new(4);
    let limit = cluster.genesis.max_message_bytes();
    let body = Blob::from(vec![1; limit]);
    let header = header(&cluster, 0, ONE, batch_digest(&body));
    for to in 1..4 {
        cluster.inject(0, to, Message::PrePrepare { header: header.clone(), body: body.clone() });
    }
    cluster.run(100);
    let largest = cluster.sent.iter().map(|(_, _, message)| codec::encoded_size(message)).max().unwrap();
    assert!(largest <= limit, "{largest} of {limit}");
    assert_eq!(cluster.views(), [1; 4], "the primary is still replaced");
}

#[test]
fn r23_a_stray_vote_causes_no_extra_status_messages() {
    let statuses = |is_faulty: bool| {
        let mut cluster = Cluster::new(4);
        let vote = Commit { view: View(0), sequence: SequenceNumber(16), digest: other_digest(), replica: ReplicaId(3) };
        let vote = cluster.signer(3).sign(vote).into_inner();
        for to in (0..3).filter(|_| is_faulty) {
            cluster.inject(3, to, Message::Commit(vote.clone()));
        }
        cluster.run(1_000);
        cluster.sent.clear();
        cluster.run(5_000);
        cluster.count_sent(|from, _, message| from < 3 && message.name() == "status")
    };
    assert_eq!(statuses(true), statuses(false));
}
