//! Tests that a faulty client can neither depose a correct primary nor obtain a refusal that is untrue (R2, R10, R19).

use crate::cluster::{Cluster, MS};
use pbft_message::*;
use pbft_protocol::agreement::*;

/// The timestamp of the request that only the backups receive. All others are higher.
const LOW: u64 = 1;

/// A cluster that orders one request every 30 ms, so that a client's full queue takes two timeouts to drain.
fn slow_cluster(pending_requests: usize) -> Cluster {
    let limits = Limits { pipeline: 1, batch_requests: 1, pending_requests, ..Limits::default() };
    let mut cluster = Cluster::with_limits(4, Parameters { requests_in_flight: 32, ..Parameters::default() }, limits);
    cluster.delay = Box::new(|_, _, _| MS * 10);
    cluster
}

/// Sends requests to the primary until it is busy.
fn fill_queue(cluster: &mut Cluster) {
    while cluster.submit(0, "filler").is_ok() {}
}

/// Delivers a request to the primary at once, as if backup 1 had relayed it.
fn relay(cluster: &mut Cluster, timestamp: u64) {
    let request = VerifiedMessage::Request(cluster.request_at(0, timestamp, "relayed"));
    cluster.with_replica(0, |replica, now| _ = replica.handle_message(now, ReplicaId(1), request));
}

/// Sends the lowest request to the backups only, and calls `refill` after each of 30 commits. That request must be ordered in view 0.
fn assert_primary_stays(mut cluster: Cluster, mut refill: impl FnMut(&mut Cluster)) {
    let low = cluster.request(0, "to the backups only");
    assert_eq!(low.timestamp, Timestamp(LOW));
    refill(&mut cluster);
    (1..4).for_each(|id| cluster.send_request(id, &low).unwrap());
    for _ in 0..30 {
        let committed = cluster.replica(0).progress().committed;
        cluster.run_until(1_000, |cluster| cluster.replica(0).progress().committed > committed);
        refill(&mut cluster);
        assert_eq!(cluster.replica(0).held().beyond(cluster.replica(0).bounds()), None);
    }
    assert_eq!((cluster.views(), cluster.suspicions()), (vec![0; 4], 0));
    assert!(cluster.nodes[1].executor.requests.contains(&(low.client, low.timestamp)));
}

#[test]
fn r19_a_high_timestamp_in_the_reserved_entry_does_not_keep_out_the_request_that_backups_time() {
    assert_primary_stays(slow_cluster(1_000), |cluster| {
        fill_queue(cluster);
        relay(cluster, u64::MAX);
    });
}

#[test]
fn r19_a_proposed_request_in_the_reserved_entry_does_not_keep_out_the_request_that_backups_time() {
    // Each relayed request is the lowest at the primary, so it is proposed next, and the pool stays full.
    let mut timestamps = (1_000..2_000).rev();
    assert_primary_stays(slow_cluster(4), move |cluster| {
        while cluster.replica(0).held().requests < 4 {
            let filler = cluster.request_at(0, timestamps.next().unwrap(), "filler");
            cluster.send_request(0, &filler).unwrap();
        }
        relay(cluster, timestamps.next().unwrap());
    });
}

#[test]
fn r08_a_timestamp_is_not_refused_as_reused_while_either_request_may_still_execute() {
    let mut cluster = Cluster::new(4);
    let [first, second] = ["first", "second"].map(|text| cluster.request_at(0, 1, text));
    (1..4).for_each(|id| cluster.send_request(id, &first).unwrap());
    cluster.send_request(0, &second).unwrap();
    let answers = [1, 2, 3].map(|id| cluster.send_request(id, &second).map_err(|refusal| refusal.name()));
    cluster.run_until(100, |cluster| cluster.all_executed(1));
    let is_second =
        |message: &Message| matches!(message, Message::PrePrepare { body, .. } if body.windows(6).any(|text| text == b"second"));
    assert_eq!(cluster.count_sent(|_, _, message| is_second(message)), 3, "the second request took effect");
    assert_eq!(answers, [Err("Busy"); 3]);
    assert_eq!(cluster.send_request(1, &first), Ok(()), "the executor now answers from the client table");
}

#[test]
fn r02_a_faulty_backup_cannot_frame_the_primary_with_requests_that_it_never_got() {
    let mut cluster = Cluster::with(4, Parameters::default());
    // The primary misses the first relay of each, as it would with a full queue.
    cluster.drop_messages(|_, to, message| to == 0 && message.name() == "request");
    for _ in 0..256 {
        let request = cluster.request(0, "through the liar");
        cluster.inject(3, 1, Message::Request(request.into_inner()));
    }
    cluster.run(5);
    cluster.clear_filter();
    // The first reminder brings all of them.
    cluster.run_until(350, |cluster| cluster.all_executed(256));
    assert_eq!(cluster.suspicions(), 0);
}

#[test]
fn r24_a_faulty_backup_cannot_frame_the_primary_with_a_queue_of_large_requests() {
    let mut cluster = Cluster::with(4, Parameters::default());
    for _ in 0..32 {
        let request = cluster.request(0, &"x".repeat(LARGE_BODY_BYTES)).into_inner();
        [1, 2].into_iter().for_each(|backup| cluster.inject(3, backup, Message::Request(request.clone())));
    }
    cluster.run_until(500, |cluster| cluster.all_executed(32));
    assert_eq!(cluster.suspicions(), 0);
}

#[test]
fn r24_the_offers_of_one_client_do_not_crowd_out_those_of_another() {
    for bytes in [1 << 10, LARGE_BODY_BYTES] {
        let mut cluster = Cluster::with(4, Parameters::default());
        (0..256).for_each(|_| cluster.submit_as(0, [1], &"x".repeat(1 << 10)));
        cluster.submit_as(1, [1], &"x".repeat(bytes));
        cluster.run(4);
        assert_eq!(cluster.count_sent(|_, to, message| to == 0 && message.name() == "request"), 257);
    }
}

#[test]
fn r10_clients_that_flood_each_backup_with_offers_depose_no_primary() {
    let mut cluster = Cluster::with(4, Parameters::default());
    let timeouts = |cluster: &Cluster| [0, 1, 2, 3].map(|id| cluster.replica(id).progress().timeout);
    let before = timeouts(&cluster);
    let offered = "x".repeat(1 << 10);
    for round in 1..=4 {
        for (client, backup) in (0..3).zip(1..) {
            for _ in 0..255 {
                cluster.submit_as(client, [backup], &offered);
            }
        }
        cluster.run(3);
        cluster.submit_as(0, 1..4, &offered);
        cluster.run_until(400, |cluster| cluster.all_executed(round * (3 * 255 + 1)));
        cluster.run(400);
    }
    assert_eq!((cluster.suspicions(), timeouts(&cluster)), (0, before));
}

#[test]
fn r18_a_backlog_that_the_primary_has_refused_is_relayed_again_beside_a_trickle_of_other_requests() {
    let mut cluster = Cluster::with(4, Parameters::default());
    cluster.delay = Box::new(|_, _, _| MS * 10);
    cluster.drop_messages(|_, to, message| to == 0 && message.name() == "request");
    (0..100).for_each(|_| cluster.submit_as(1, 1..4, "refused"));
    cluster.clear_filter();
    cluster.submit_spaced(150, 7, "");
    cluster.run(100);
    assert_eq!((cluster.views(), cluster.requests_executed(1)), (vec![0; 4], 250));
}
