//! Tests of the limit on the work that a faulty primary leaves behind (R19). The tests play replica 0.

use crate::cluster::{Cluster, signed};
use pbft_message::*;
use pbft_protocol::agreement::UnverifiedVote;

/// The executors of these backups stand still.
fn cluster_with_stalled(replicas: u64, stalled: impl IntoIterator<Item = usize>) -> Cluster {
    let mut cluster =
        Cluster::with(replicas, Parameters { max_request_bytes: 4096, max_batch_bytes: 8192, ..Parameters::default() });
    cluster.crash(0);
    stalled.into_iter().for_each(|id| cluster.nodes[id].executor.stalled = true);
    cluster
}

/// Proposes batches of two requests with `bytes` each, and lets the `accomplices` vote for them.
fn propose(cluster: &mut Cluster, sequences: impl IntoIterator<Item = u64>, bytes: usize, accomplices: &[u32]) {
    for sequence in sequences.into_iter().map(SequenceNumber) {
        let requests = [0, 1].map(|client| cluster.request(client, &"x".repeat(bytes)));
        let batch = Batch::of_verified(cluster.wall(), requests.to_vec());
        let header = signed::header(cluster, 0, sequence, batch.digest());
        for to in cluster.alive() {
            cluster.inject(0, to, Message::PrePrepare { header: header.clone(), body: batch.bytes().clone() });
            for &from in accomplices {
                let vote = Prepare { view: View(0), sequence, digest: batch.digest(), replica: ReplicaId(from) };
                let prepare = cluster.signer(from.into()).sign(vote).into_inner();
                cluster.inject(from, to, Message::Prepare { prepare, pre_prepare: header.signature() });
            }
        }
    }
    cluster.run(30);
}

/// The highest sequence number that a replica has accepted.
fn accepted(cluster: &Cluster, id: u32) -> u64 {
    cluster.replica(id).read_barrier().unwrap().sequence().0
}

#[test]
fn r19_backups_accept_eight_batches_or_four_full_ones_beyond_execution() {
    for (bytes, window) in [(1, 8), (3_900, 4)] {
        let mut cluster = cluster_with_stalled(4, 1..4);
        propose(&mut cluster, 1..=20, bytes, &[]);
        assert_eq!([1, 2, 3].map(|id| accepted(&cluster, id)), [window; 3]);
        assert_eq!(cluster.replica(1).progress().awaited, None, "the clock is not to blame");

        cluster.nodes[1].executor.stalled = false;
        cluster.execute_waiting(1);
        cluster.run(30);
        assert_eq!(cluster.requests_executed(1), 40, "the others vote without executing");
    }
}

#[test]
fn r19_proposals_in_descending_order_do_not_widen_the_window() {
    let mut cluster = cluster_with_stalled(4, 1..4);
    propose(&mut cluster, (1..=20).rev(), 3_900, &[]);
    assert_eq!(accepted(&cluster, 1), 4);
}

#[test]
fn r19_a_backup_that_is_given_other_proposals_does_not_open_a_second_window() {
    for decoy in [None, Some("tiny")] {
        let mut cluster = cluster_with_stalled(4, 1..4);
        // No evidence ends the view.
        cluster.drop_messages(|_, _, _| true);
        for sequence in (1..=4).map(SequenceNumber) {
            let batch = decoy.map(|text| Batch::of_verified(cluster.wall(), vec![cluster.request(0, text)]));
            let header = signed::header(&cluster, 0, sequence, batch.as_ref().map_or(NULL_DIGEST, |batch| batch.digest()));
            cluster.inject(
                0,
                3,
                Message::PrePrepare { header, body: batch.map(|batch| batch.bytes().clone()).unwrap_or_default() },
            );
        }
        propose(&mut cluster, 5..=8, 3_900, &[]);
        assert_eq!(accepted(&cluster, 3), 4);
    }
}

#[test]
fn r19_batches_that_lack_only_the_primarys_commit_count_at_their_own_size() {
    for (lost_commits, window) in [(false, 8), (true, 4)] {
        let mut cluster = cluster_with_stalled(4, []);
        cluster.crash(3);
        cluster.drop_messages(move |_, _, message| lost_commits && message.name() == "commit");
        propose(&mut cluster, 1..=20, 1, &[]);
        assert_eq!((accepted(&cluster, 1), cluster.requests_executed(1)), (window, 0));
    }
}

#[test]
fn r19_the_commits_of_fewer_backups_do_not_make_a_batch_final() {
    for (committers, window) in [(4, 8), (3, 4)] {
        let mut cluster = cluster_with_stalled(7, []);
        cluster.drop_messages(move |from, to, message| match message.name() {
            "commit" => from > committers,
            // Replica 1 must not follow the others' windows.
            "prepare" => to == 1 && UnverifiedVote::of(message).unwrap().key().sequence.0 > 4,
            _ => false,
        });
        (5..7).for_each(|id| cluster.crash(id));
        propose(&mut cluster, 1..=20, 1, &[]);
        assert_eq!(accepted(&cluster, 1), window);
    }
}

#[test]
fn r19_the_votes_of_f_liars_do_not_widen_the_window() {
    let mut cluster = cluster_with_stalled(7, 2..7);
    cluster.crash(1);
    propose(&mut cluster, 1..=20, 1, &[0, 1]);
    assert_eq!(accepted(&cluster, 2), 8);
}

#[test]
fn r24_missing_bodies_are_requested_in_the_order_of_execution() {
    let mut cluster = cluster_with_stalled(4, []);
    cluster.crash(3);
    propose(&mut cluster, 1..=4, 1, &[]);
    cluster.drop_messages(|_, _, message| matches!(message, Message::Body(_)));
    cluster.restart(3);
    cluster.run_until(1_000, |cluster| cluster.entered(1..4, 1));
    cluster.run(250);
    let fetch =
        |(.., message): &(u32, u32, Message)| if let Message::FetchBody { digest } = message { Some(*digest) } else { None };
    let mut requested: Vec<_> = cluster.sent.iter().filter_map(fetch).collect();
    // The first round goes to one peer, and each later one to two.
    requested.dedup();
    requested.truncate(8);

    cluster.clear_filter();
    cluster.run_until(200, |cluster| cluster.all_executed(8));
    assert_eq!(requested, cluster.nodes[3].executor.executed.repeat(2));
}

#[test]
fn r19_a_backup_that_a_primary_has_left_out_fetches_only_one_window_before_the_next_request() {
    let mut cluster = cluster_with_stalled(4, []);
    cluster.crash(3);
    propose(&mut cluster, 1..=16, 3_900, &[]);
    // As on a slow link, no body arrives before the view ends.
    cluster.drop_messages(|_, _, message| matches!(message, Message::Body(_)));
    cluster.restart(3);
    cluster.submit_as(2, 1..4, "next");
    let next = cluster.requests.last().unwrap().clone();
    cluster.run_until(1_000, |cluster| cluster.entered(1..4, 1));

    cluster.clear_filter();
    cluster.run(1_000);
    // The next primary orders the parked requests too, but gives each client a turn.
    assert_eq!([1, 2, 3].map(|id| cluster.executed_before(id, &next)), [Some(4 * 2); 3]);
}
