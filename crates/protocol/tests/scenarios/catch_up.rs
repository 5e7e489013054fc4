//! Tests of catching up through retransmission, committed batches served by peers, and state transfer (R14, R23).

use crate::cluster::{Cluster, MS, signed};
use pbft_message::*;
use pbft_protocol::agreement::*;

/// A cluster that has ordered 20 requests with this delay on every message, so its latency estimates have adapted.
fn adapted_to_delay(milliseconds: u32) -> Cluster {
    let mut cluster = Cluster::new(4);
    cluster.delay = Box::new(move |_, _, _| milliseconds * MS);
    for id in 0..4 {
        cluster.with_replica(id, |replica, _| {
            (0..4).for_each(|peer| replica.handle_round_trip(ReplicaId(peer), 2 * milliseconds * MS))
        });
    }
    order_one_by_one(&mut cluster, 1..=20);
    cluster.sent.clear();
    cluster
}

fn order_one_by_one(cluster: &mut Cluster, numbers: std::ops::RangeInclusive<usize>) {
    for number in numbers {
        cluster.submit_to_all(&format!("{number}"));
        cluster.run_until(2000, |cluster| cluster.all_executed(number));
    }
}

#[test]
fn r23_a_slow_network_causes_no_needless_retransmissions() {
    let mut cluster = adapted_to_delay(40);
    order_one_by_one(&mut cluster, 21..=30);
    let count = |kind| cluster.count_sent(|_, _, message| message.name() == kind);
    assert_eq!(["pre-prepare", "prepare", "commit", "committed"].map(count), [30, 120, 0, 0]);
}

#[test]
fn r23_a_lost_message_on_a_slow_network_causes_no_suspicion() {
    for (kind, pause) in
        ["pre-prepare", "prepare", "commit"].into_iter().flat_map(|kind| [0, 25, 50, 75].map(|pause| (kind, pause)))
    {
        let mut cluster = adapted_to_delay(60);
        cluster.crash(3);
        cluster.run(pause);
        let mut is_first = true;
        cluster.drop_messages(move |_, to, message| to == 1 && message.name() == kind && std::mem::take(&mut is_first));
        cluster.submit_to_all("one more");
        cluster.run(1000);
        let is_suspected = cluster.suspicions() > 0;
        assert!(cluster.all_executed(21) && !is_suspected, "{kind}, {pause}: {}", cluster.describe());
    }
}

/// On a slow network, retransmissions would keep the first copy from arriving.
#[test]
fn r23_a_large_proposal_is_not_retransmitted_while_it_may_be_in_transit() {
    let mut cluster = Cluster::new(4);
    cluster.delay = Box::new(|_, _, message| if matches!(message, Message::PrePrepare { .. }) { 400 * MS } else { MS });
    cluster.submit_to_all(&"large".repeat(200_000));
    cluster.run_until(450, |cluster| cluster.all_executed(1));
    let proposals = |id| cluster.count_sent(|_, to, message| to == id && message.name() == "pre-prepare");
    assert_eq!([1, 2, 3].map(proposals), [1; 3]);

    // A proposal that is overdue is retransmitted.
    let mut is_first = true;
    cluster.drop_messages(move |_, to, message| to == 1 && message.name() == "pre-prepare" && std::mem::take(&mut is_first));
    cluster.submit(0, &"lost".repeat(200_000)).unwrap();
    cluster.run_until(2_000, |cluster| cluster.all_executed(2));
    assert_eq!(cluster.views(), [0; 4]);
}

#[test]
fn r23_a_batch_is_not_served_as_committed_while_its_proposal_may_be_in_transit() {
    let mut cluster = Cluster::new(4);
    let is_slow = |to, message: &Message| to == 3 && ["pre-prepare", "body", "committed"].contains(&message.name());
    cluster.delay = Box::new(move |_, to, message| if is_slow(to, message) { 400 * MS } else { MS });
    cluster.submit(0, &"large".repeat(200_000)).unwrap();
    cluster.run_until(450, |cluster| cluster.all_executed(1));
    assert!(!cluster.sent.iter().any(|(_, _, message)| message.name() == "committed"));
}

/// Retransmissions would saturate a slow link.
#[test]
fn r23_a_committed_batch_is_not_served_again_while_it_may_be_in_transit() {
    let mut cluster = Cluster::new(4);
    cluster.isolate(3, true);
    cluster.submit_batches(10);
    // The delay is less than four status periods.
    cluster.delay = Box::new(|_, _, message| if message.name() == "committed" { MS * 350 } else { MS });
    cluster.isolate(3, false);
    cluster.run_until(1_000, |cluster| cluster.requests_executed(3) == 10);
    let mut served: Vec<(u32, u64)> = cluster
        .sent
        .iter()
        .filter_map(|(from, _, message)| match message {
            Message::Committed { certificate, .. } => Some((*from, certificate.sequence.0)),
            _ => None,
        })
        .collect();
    served.sort_unstable();
    let once: Vec<(u32, u64)> = (0..3).flat_map(|from| (1..=10).map(move |number| (from, number))).collect();
    assert_eq!(served, once);
}

#[test]
fn r23_large_view_changes_and_new_views_are_not_sent_again_with_every_status() {
    let mut cluster = Cluster::with(10, Parameters { checkpoint_interval: 128, log_window: 256, ..Parameters::default() });
    cluster.prevent_fast_commits();
    cluster.submit_batches(70);
    let copies = |cluster: &Cluster, link: (u32, u32), name| {
        cluster.count_sent(|from, to, message| (from, to) == link && message.name() == name)
    };
    cluster.drop_messages(|from, to, message| (from, to, message.name()) == (1, 9, "new-view"));
    cluster.delay = Box::new(|_, _, message| if message.name() == "view-change" { MS * 220 } else { MS });
    cluster.crash(0);
    cluster.run_until(2_000, |cluster| cluster.entered([2], 1));
    assert_eq!(copies(&cluster, (2, 3), "view-change"), 1);
    cluster.run(120);
    assert_eq!(copies(&cluster, (2, 9), "new-view"), 0, "the primary's copy may be in transit");
    cluster.run(120);
    assert_eq!(copies(&cluster, (2, 9), "new-view"), 1);
    assert!(cluster.entered([9], 1), "{}", cluster.describe());
}

/// A recovering replica would drop the batches, while the sender would count them as delivered.
#[test]
fn r23_a_recovering_replica_is_sent_no_batches() {
    let mut cluster = Cluster::new(4);
    cluster.isolate(3, true);
    cluster.submit_batches(3);
    cluster.filter = Box::new(|from, _, message| match message {
        Message::Status(status) if from == 3 => vec![Message::Status(Status { asks: Some(1), ..status })],
        other => vec![other],
    });
    cluster.isolate(3, false);
    cluster.run(1000);
    let got = |name: &str| cluster.count_sent(|_, to, message| to == 3 && message.name() == name);
    assert!(got("witness") > 0);
    assert_eq!(got("committed"), 0);
}

#[test]
fn r23_messages_that_a_status_acknowledges_are_not_retransmitted() {
    let mut cluster = Cluster::new(4);
    cluster.submit(0, "a").unwrap();
    cluster.submit(0, "b").unwrap();
    cluster.run(20);
    let Status { prepared, committed, low_watermark, .. } = cluster.replica(1).status();
    assert_eq!((low_watermark, prepared, committed), (SequenceNumber(0), vec![3, 0], vec![3, 0]));
    let before = cluster.count_sent(|_, _, message| is_ordering_message(message));
    cluster.run(350);
    assert!(cluster.count_sent(|_, _, message| matches!(message, Message::Status(_))) > 12);
    assert_eq!(cluster.count_sent(|_, _, message| is_ordering_message(message)), before);
}

fn is_ordering_message(message: &Message) -> bool {
    matches!(message.name(), "pre-prepare" | "prepare" | "commit" | "committed")
}

#[test]
fn r14_a_replica_that_fell_behind_the_log_fetches_the_state() {
    let mut cluster = Cluster::new(4);
    cluster.isolate(3, true);
    cluster.submit_batches(80);
    cluster.isolate(3, false);
    // No peer still has the next batch, so the transfer starts without waiting.
    cluster.run_until(1_000, |cluster| cluster.replica(3).executed() == SequenceNumber(80));
    assert_eq!(cluster.replica(3).low_watermark(), SequenceNumber(80));
    cluster.submit(0, "more").unwrap();
    cluster.run(20);
    assert_eq!(cluster.replica(3).executed(), SequenceNumber(81));
}

#[test]
fn r14_no_state_is_fetched_while_peers_can_serve_the_batches() {
    let mut cluster = Cluster::new(4);
    cluster.isolate(3, true);
    cluster.submit_batches(10);
    cluster.isolate(3, false);
    // Replica 3 learns that it is behind, but the batches sent to it are lost for five status periods.
    cluster.drop_messages(|_, to, message| to == 3 && message.name() == "committed");
    cluster.run(500);
    assert_eq!((cluster.replica(3).low_watermark(), cluster.requests_executed(3)), (SequenceNumber(12), 0));
    cluster.clear_filter();
    cluster.run_until(1_000, |cluster| cluster.requests_executed(3) == 10);
    assert!(cluster.transfers.is_empty());
}

/// A cluster in which replica 3 fell behind the log and has started a transfer of the state at 80, which is stalled.
fn fetching() -> Cluster {
    let mut cluster = Cluster::new(4);
    cluster.isolate(3, true);
    cluster.submit_batches(80);
    cluster.nodes[3].executor.stalled = true;
    cluster.isolate(3, false);
    cluster.run_until(3_000, |cluster| !cluster.transfers.is_empty());
    cluster
}

#[test]
fn r14_batches_ordered_during_a_transfer_are_kept_and_the_target_stays() {
    let mut cluster = fetching();
    // Advance far beyond the batches that the peers retain.
    cluster.submit_spaced(80, 50, "");
    assert_eq!(cluster.replica(3).low_watermark(), SequenceNumber(160));
    assert_eq!(cluster.replica(3).executed(), SequenceNumber(0));
    let [(3, target)] = &cluster.transfers[..] else { panic!("{} transfers", cluster.transfers.len()) };
    assert_eq!(target.sequence, SequenceNumber(80));
    let target = target.clone();
    cluster.nodes[3].executor.stalled = false;
    cluster.transfer(3, &target);
    cluster.run(100);
    assert_eq!((cluster.replica(3).executed(), cluster.transfers.len()), (SequenceNumber(160), 1));
}

#[test]
fn r23_a_replica_that_fetches_the_state_does_not_count_itself_as_voting() {
    let mut cluster = fetching();
    assert_eq!([2, 3].map(|replica| cluster.replica(replica).status().votes), [true, false]);
    let target = cluster.transfers[0].1.clone();
    cluster.nodes[3].executor.stalled = false;
    cluster.transfer(3, &target);
    cluster.run(100);
    assert!(cluster.replica(3).status().votes);
}

#[test]
fn r14_a_stalled_transfer_switches_to_a_newer_state() {
    let mut cluster = fetching();
    let stalled = |cluster: &mut Cluster| cluster.with_replica(3, |replica, now| replica.handle_transfer_stalled(now));
    stalled(&mut cluster);
    assert_eq!(cluster.transfers.len(), 1, "there is no newer one");
    cluster.submit_spaced(10, 50, "");
    stalled(&mut cluster);
    let targets: Vec<_> = cluster.transfers.iter().map(|(_, target)| target.sequence).collect();
    assert_eq!(targets, [SequenceNumber(80), cluster.replica(3).low_watermark()]);
    // The older state is installed after all. The newer transfer stays pending, and nothing executes on top of the older state.
    let [older, target] = [0, 1].map(|number| cluster.transfers[number].1.clone());
    cluster.transfer(3, &older);
    cluster.run(100);
    let progress = cluster.replica(3).progress();
    assert_eq!((progress.executed, progress.transferring), (older.sequence, Some(target.sequence)));
    cluster.nodes[3].executor.stalled = false;
    cluster.transfer(3, &target);
    cluster.run(100);
    assert_eq!(cluster.replica(3).executed(), SequenceNumber(90));
}

#[test]
fn r14_a_replica_that_chases_newer_states_drops_the_batches_that_it_skips() {
    let mut cluster = fetching();
    cluster.submit_spaced(42, 50, "");
    let committed = |cluster: &Cluster| -> Vec<u64> {
        let sequence_of = |record: &Record| if let Record::Committed(known) = record { Some(known.sequence.0) } else { None };
        cluster.nodes[3].driver.journal.iter().filter_map(sequence_of).collect()
    };
    assert!(committed(&cluster).contains(&81));
    cluster.with_replica(3, |replica, now| replica.handle_transfer_stalled(now));
    cluster.run(10);
    assert_eq!(committed(&cluster), [121, 122]);
    cluster.restart(3);
    cluster.run_until(10_000, |cluster| cluster.replica(3).executed() >= SequenceNumber(122));
}

/// A cluster in which replica 3 missed 80 batches, and only the faulty replica 0 still offers the oldest ones.
fn served_by_one() -> Cluster {
    let mut cluster = Cluster::new(4);
    cluster.isolate(3, true);
    cluster.submit_batches(80);
    cluster.filter = Box::new(|from, to, message| match message {
        Message::Status(status) if (from, to) == (0, 3) => {
            vec![Message::Status(Status { oldest_served: SequenceNumber(1), ..status })]
        }
        message => vec![message],
    });
    // Replica 0's status reaches replica 3 first.
    cluster.cut.retain(|(from, to)| (*from, *to) != (0, 3));
    cluster.run(2_000);
    cluster.isolate(3, false);
    cluster
}

/// Makes replica 0 send replica 3 the next batch that it needs.
fn serve_next(cluster: &mut Cluster) {
    let next = cluster.replica(3).executed().next();
    let journal = &cluster.nodes[0].driver.journal;
    let known = journal.iter().find_map(|record| match record {
        Record::Committed(known) if known.sequence == next => Some(known.clone()),
        _ => None,
    });
    let Some(certificate) = known else { return };
    let has_digest = |body: &&Blob| batch_digest(body) == certificate.digest;
    let mut bodies = journal.iter().filter_map(|record| if let Record::Body(body) = record { Some(body) } else { None });
    let body = bodies.find(has_digest).unwrap().clone();
    cluster.inject(0, 3, Message::Committed { certificate, body });
}

#[test]
fn r14_a_peer_that_trickles_old_batches_cannot_delay_a_state_transfer() {
    let mut cluster = served_by_one();
    for _ in 0..6 {
        serve_next(&mut cluster);
        cluster.run(100);
    }
    assert_eq!((cluster.transfers.len(), cluster.requests_executed(3)), (1, 80), "{}", cluster.describe());
}

#[test]
fn r14_a_peer_that_serves_old_batches_at_the_ordering_rate_cannot_prevent_a_state_transfer() {
    let mut cluster = served_by_one();
    for number in 80..200 {
        cluster.submit(0, &format!("{number}")).unwrap();
        serve_next(&mut cluster);
        cluster.run(50);
    }
    assert_eq!((cluster.transfers.len(), cluster.requests_executed(3)), (1, 200), "{}", cluster.describe());
}

#[test]
fn r19_a_replica_that_catches_up_frees_what_it_has_executed() {
    let mut cluster = Cluster::new(4);
    cluster.crash(3);
    let large = "x".repeat(8 << 10);
    cluster.submit_spaced(12, 10, &large);
    cluster.config.limits.body_bytes = 48 << 10;
    cluster.restart(3);
    // Four batches fit at a time. The rejected ones are sent again after four status periods.
    cluster.run(1_500);
    assert_eq!(cluster.requests_executed(3), 12, "{} {:?}", cluster.describe(), cluster.replica(3).held());
    assert_eq!(cluster.replica(3).held().beyond(cluster.replica(3).bounds()), None);
}

#[test]
fn r19_a_replica_without_bodies_keeps_certificates_for_one_window_only() {
    let mut cluster = Cluster::new(4);
    cluster.crash(3);
    // Replica 3 receives votes, but no body and no status that would start a state transfer.
    cluster.drop_messages(|_, to, message| to == 3 && matches!(message.name(), "pre-prepare" | "body" | "committed" | "status"));
    cluster.restart(3);
    cluster.run_until(300, |cluster| cluster.replica(3).non_voting_reason().is_none());
    cluster.submit_batches(80);
    assert_eq!((cluster.replica(3).low_watermark(), cluster.requests_executed(3)), (SequenceNumber(80), 0));
    // It requests one body for each certificate that it keeps, which is one log window.
    assert_eq!(cluster.replica(3).held().wanted_bodies, 16);
}

#[test]
fn r23_a_batch_larger_than_one_answer_is_served_to_a_replica_that_was_away() {
    let mut cluster = Cluster::new(4);
    cluster.isolate(3, true);
    let large = "x".repeat(3 << 19);
    let (first, second) = (cluster.request(0, &large), cluster.request(1, &large));
    cluster.with_replica(0, |replica, now| {
        replica.handle_request(now, first).unwrap();
        replica.handle_request(now, second).unwrap();
    });
    cluster.run(50);
    assert_eq!(cluster.replica(0).executed(), SequenceNumber(1), "one batch of 3 MiB");
    cluster.isolate(3, false);
    cluster.run_until(1_000, |cluster| cluster.requests_executed(3) == 2);
}

#[test]
fn r19_a_status_with_bitmaps_longer_than_the_log_window_is_rejected() {
    let mut cluster = Cluster::new(4);
    let mut take = |prepared: Vec<u8>, committed: Vec<u8>| {
        let status = Status { prepared, committed, ..cluster.replica(2).status() };
        cluster.with_replica(1, |replica, now| replica.handle_message(now, ReplicaId(2), VerifiedMessage::Status(status))).unwrap()
    };
    // The log window of 16 needs two bytes.
    assert_eq!(take(vec![0; 2], vec![0; 2]), Ok(()));
    assert_eq!(take(vec![], vec![0]), Ok(()));
    assert_eq!(take(vec![0; 3], vec![]), Err(Rejection::OutsideWatermarks));
    assert_eq!(take(vec![], vec![0; 3]), Err(Rejection::OutsideWatermarks));
}

#[test]
fn r09_the_checkpoint_at_the_high_watermark_counts() {
    let mut cluster = Cluster::new(4);
    // No earlier checkpoint becomes stable.
    cluster.drop_messages(|_, _, message| matches!(message, Message::Checkpoint(checkpoint) if checkpoint.sequence.0 < 16));
    cluster.submit_batches(20);
    assert!(cluster.all_executed(20), "{}", cluster.describe());
    assert!((0..4).all(|id| cluster.replica(id).low_watermark() == SequenceNumber(20)), "{}", cluster.describe());
}

#[test]
fn r14_bodies_covered_by_an_installed_state_are_no_longer_requested() {
    let mut cluster = Cluster::new(4);
    let brings_bodies = |message: &Message| ["pre-prepare", "body", "committed"].contains(&message.name());
    cluster.drop_messages(move |_, to, message| to == 3 && brings_bodies(message));
    cluster.submit_batches(80);
    cluster.run_until(5_000, |cluster| cluster.replica(3).executed() == SequenceNumber(80));
    assert!(!cluster.transfers.is_empty());
    assert_eq!(cluster.replica(3).held().wanted_bodies, 0);
}

#[test]
fn r14_a_transfer_that_failed_is_tried_again() {
    let mut cluster = fetching();
    cluster.with_replica(3, |replica, now| replica.handle_transfer_failed(now));
    let progress = cluster.replica(3).progress();
    assert_eq!((progress.transferring, progress.committed), (None, SequenceNumber(0)), "the target no longer counts as committed");
    cluster.nodes[3].executor.stalled = false;
    cluster.run_until(3_000, |cluster| cluster.replica(3).executed() == SequenceNumber(80));
    assert_eq!(cluster.transfers.len(), 2);
}

#[test]
fn r23_checkpoints_that_reached_nobody_are_sent_again() {
    let mut cluster = Cluster::new(4);
    cluster.crash(3);
    cluster.drop_messages(|_, _, message| message.name() == "checkpoint");
    cluster.submit_batches(4);
    cluster.run(20);
    assert_eq!(cluster.replica(0).low_watermark(), SequenceNumber(0));
    cluster.clear_filter();
    cluster.run_until(200, |cluster| (0..3).all(|id| cluster.replica(id).low_watermark() == SequenceNumber(4)));
}

#[test]
fn r19_a_body_that_nobody_asked_for_is_refused() {
    let mut cluster = Cluster::new(4);
    let (_, proposal) = signed::proposal(&mut cluster, 0, "unasked");
    let Message::PrePrepare { body, .. } = proposal else { unreachable!() };
    let before = cluster.replica(3).held();
    cluster.inject(1, 3, Message::Body(body));
    cluster.run(5);
    assert_eq!(cluster.rejections, [(3, Rejection::Unsolicited)]);
    assert_eq!(cluster.replica(3).held(), before);
}
