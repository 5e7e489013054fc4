//! Tests of how a lagging replica gets the batches that the others have committed (R13, R23, R24).

use crate::cluster::Cluster;
use pbft_message::*;
use pbft_protocol::Bandwidth;
use pbft_protocol::agreement::*;

/// A cluster that has executed three batches, all above h, and has exchanged statuses since. `is_lost` holds during that time.
fn with_three_batches(is_lost: fn(u32, u32, &Message) -> bool) -> Cluster {
    let mut cluster = Cluster::with(4, Parameters::default());
    cluster.drop_messages(is_lost);
    cluster.submit_batches(3);
    cluster.run(200);
    cluster.sent.clear();
    cluster
}

/// The number of PREPAREs and COMMITs that each replica has sent to the next.
fn votes(cluster: &Cluster) -> [usize; 4] {
    let is_vote = |message: &Message| matches!(message, Message::Prepare { .. } | Message::Commit(_));
    [0, 1, 2, 3].map(|id| cluster.count_sent(|from, to, message| from == id && to == (id + 1) % 4 && is_vote(message)))
}

#[test]
fn r10_a_reproposal_that_a_weak_quorum_of_peers_has_executed_gets_no_votes() {
    let mut cluster = with_three_batches(|_, _, _| false);
    cluster.hand_over(0);
    cluster.run(200);
    assert_eq!((cluster.views(), votes(&cluster)), (vec![1; 4], [0; 4]));
    cluster.submit_to_all("next");
    cluster.run_until(10, |cluster| cluster.all_executed(4));
}

#[test]
fn r10_one_peers_claim_to_have_executed_a_reproposal_does_not_settle_it() {
    let mut cluster = with_three_batches(|from, _, message| from != 0 && message.name() == "status");
    cluster.hand_over(0);
    cluster.run(20);
    let prepares = [2, 3].map(|id| cluster.count_sent(|from, to, message| (from, to, message.name()) == (id, 1, "prepare")));
    assert_eq!(prepares, [3, 3]);
}

#[test]
fn r10_a_replica_that_lacks_settled_reproposals_catches_up_without_votes() {
    // The replica that lags is the next primary, or a backup. Either way its vote is needed afterwards.
    let losses: [fn(u32, u32, &Message) -> bool; 2] = [|_, to, _| to == 1, |_, to, _| to == 3];
    for is_lost in losses {
        let mut cluster = with_three_batches(is_lost);
        cluster.clear_filter();
        cluster.hand_over(0);
        cluster.run(1);
        cluster.crash(0);
        cluster.submit_to_all("next");
        cluster.run_until(150, |cluster| cluster.all_executed(4));
        assert!(cluster.entered(1..4, 1) && cluster.transfers.is_empty(), "{}", cluster.describe());
    }
}

/// Gives replica 3 the commit certificates that replica 1 has, and no bodies.
fn send_certificates(cluster: &mut Cluster) {
    for record in cluster.nodes[1].driver.journal.clone() {
        if let Record::Committed(certificate) = record {
            cluster.inject(1, 3, Message::Certified(certificate));
        }
    }
}

fn peers_asked(cluster: &Cluster) -> Vec<u32> {
    cluster.sent.iter().filter(|(.., message)| matches!(message, Message::FetchBody { .. })).map(|(_, to, _)| *to).collect()
}

#[test]
fn r23_a_lagging_replica_spreads_its_fetches_over_the_peers() {
    let mut cluster = Cluster::with(4, Parameters::default());
    cluster.isolate(3, true);
    cluster.submit_batches(6);
    cluster.isolate(3, false);
    send_certificates(&mut cluster);
    cluster.run_until(10, |cluster| cluster.all_executed(6));
    assert_eq!(peers_asked(&cluster), [1, 2, 0, 1, 2, 0]);
}

#[test]
fn r24_a_peer_that_trickles_the_next_batch_holds_up_execution_for_half_a_timeout() {
    let mut cluster = Cluster::with(4, Parameters::default());
    for id in 0..4 {
        cluster.with_replica(id, |replica, _| {
            // A peer may take two seconds for the batch.
            replica.set_min_bandwidth(Bandwidth::new(32 << 10));
        });
    }
    cluster.isolate(3, true);
    cluster.submit_spaced(1, 10, &"x".repeat(64 << 10));
    cluster.isolate(3, false);
    cluster.drop_messages(|from, _, message| matches!((from, message), (1, Message::Body(_)) | (3, Message::Status(_))));
    send_certificates(&mut cluster);
    // The fetch timer runs every 100 ms.
    assert_eq!(cluster.millis_until(1_000, |cluster| cluster.all_executed(1)) / 100, 3);
    assert_eq!(peers_asked(&cluster), [1, 2]);
}
