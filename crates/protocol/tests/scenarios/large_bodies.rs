//! Tests of large bodies on slow links: each crosses a link once, and deadlines allow for it (R24).

use crate::cluster::{Cluster, MS};
use pbft_crypto::Digest;
use pbft_message::*;
use pbft_protocol::Bandwidth;
use pbft_protocol::agreement::*;

/// A body of this size takes two seconds at the minimum bandwidth: four times the timeout.
const BYTES: usize = 64 << 10;
const BANDWIDTH: Bandwidth = Bandwidth::new(32 << 10);

/// Four replicas whose links carry large bodies at the minimum bandwidth.
fn slow_cluster() -> Cluster {
    let mut cluster = Cluster::with(4, Parameters::default());
    for id in 0..4 {
        cluster.with_replica(id, |replica, _| replica.set_min_bandwidth(BANDWIDTH));
    }
    cluster.delay =
        Box::new(|_, _, message| if has_body(message) { 10 * MS + BANDWIDTH.transmission_time(BYTES) } else { 10 * MS });
    cluster
}

fn has_body(message: &Message) -> bool {
    codec::encoded_size(message) >= BYTES
}

fn large() -> String {
    "x".repeat(BYTES)
}

/// The receiver of each body sent so far, in ascending order.
fn body_receivers(cluster: &Cluster) -> Vec<u32> {
    let mut receivers: Vec<u32> = cluster.sent.iter().filter(|(.., message)| has_body(message)).map(|(_, to, _)| *to).collect();
    receivers.sort_unstable();
    receivers
}

fn assert_nobody_suspected(cluster: &Cluster) {
    assert_eq!(cluster.suspicions(), 0);
}

#[test]
fn r24_a_slow_proposal_is_sent_once_and_causes_no_suspicion() {
    let mut cluster = slow_cluster();
    cluster.submit(0, &large()).unwrap();
    cluster.run_until(2_100, |cluster| cluster.all_executed(1));
    cluster.run(5_000);
    assert_eq!(body_receivers(&cluster), [1, 2, 3]);
    assert_nobody_suspected(&cluster);
}

#[test]
fn r18_a_small_request_waits_behind_a_slow_proposal_only_for_the_patience() {
    let mut cluster = slow_cluster();
    cluster.submit(0, &large()).unwrap();
    cluster.submit_as(1, 0..4, "small");
    assert_eq!(cluster.millis_until(2_000, |cluster| cluster.all_executed(1)) / 100, 10);
    cluster.run_until(5_000, |cluster| cluster.all_executed(2));
    assert_eq!(cluster.views(), [1; 4]);
}

#[test]
fn r24_the_primary_pulls_one_copy_of_a_request_that_all_backups_offer() {
    let mut cluster = slow_cluster();
    cluster.submit_as(0, 1..4, &large());
    cluster.run_until(4_200, |cluster| cluster.all_executed(1));
    assert_eq!(body_receivers(&cluster), [0, 1, 2, 3]);
    assert_nobody_suspected(&cluster);
}

#[test]
fn r24_a_peer_that_keeps_offering_a_request_and_never_delivers_cannot_depose_the_primary() {
    let mut cluster = slow_cluster();
    let request = cluster.request(0, &large());
    let offer = Notice::Offer(Item::Request(request.client, request.timestamp), Descriptor::of_request(&request));
    cluster.drop_messages(|from, _, message| from == 3 && has_body(message));
    cluster.inject(3, 0, Message::Notice(offer));
    cluster.run(2);
    [1, 2].into_iter().for_each(|id| cluster.send_request(id, &request).unwrap());
    // The request takes three transmission times, so the term ends first and the next primary proposes it again.
    for _ in 0..1_100 {
        cluster.inject(3, 0, Message::Notice(offer));
        cluster.run(10);
    }
    assert!(cluster.all_executed(1), "{}", cluster.describe());
    assert_nobody_suspected(&cluster);
}

#[test]
fn r24_a_lost_proposal_is_offered_and_pulled() {
    let mut cluster = slow_cluster();
    cluster.drop_messages(|_, _, message| has_body(message));
    cluster.submit(0, &large()).unwrap();
    cluster.clear_filter();
    // The lost copy has used up the primary's time for a slow one.
    cluster.delay = Box::new(|_, _, _| 10 * MS);
    cluster.run_until(5_000, |cluster| cluster.all_executed(1));
    assert_eq!((body_receivers(&cluster), cluster.views()), (vec![1, 2, 3], vec![0; 4]));
}

#[test]
fn r24_a_lagging_replica_fetches_each_body_from_at_most_a_weak_quorum() {
    let mut cluster = slow_cluster();
    cluster.isolate(3, true);
    for _ in 0..3 {
        cluster.submit(0, &large()).unwrap();
        cluster.request_checkpoint();
        cluster.run(2_100);
    }
    cluster.sent.clear();
    cluster.isolate(3, false);
    cluster.run_until(5_000, |cluster| cluster.all_executed(3));
    assert_eq!(body_receivers(&cluster), [3; 6], "execution waits for each of them for more than half a timeout");
}

#[test]
fn r24_a_primary_that_announces_bodies_and_sends_none_is_replaced() {
    let mut cluster = slow_cluster();
    cluster.drop_messages(|from, _, message| from == 0 && matches!(message, Message::PrePrepare { .. }));
    cluster.submit_as(0, 1..4, "small");
    for (sequence, to) in (1..=20).flat_map(|sequence| (1..4).map(move |to| (sequence, to))) {
        let body = Descriptor::new(Digest::from_bytes([sequence; 32]), BYTES);
        cluster.inject(0, to, Message::Notice(Notice::Proposing(View(0), SequenceNumber(sequence.into()), body)));
    }
    cluster.run(990);
    assert_eq!(cluster.views(), [0; 4], "the patience has not passed");
    cluster.run_until(300, |cluster| cluster.all_executed(1));
    assert_eq!(cluster.views(), [1; 4]);
}

#[test]
fn r24_a_view_change_cancels_the_proposals_in_transit() {
    let mut cluster = slow_cluster();
    cluster.submit(0, &large()).unwrap();
    cluster.run(50);
    cluster.hand_over(0);
    cluster.run(300);
    let cancellations = cluster.count_sent(|_, to, message| to == 0 && matches!(message, Message::Notice(Notice::Cancel(_))));
    assert_eq!((cancellations, cluster.views()), (3, vec![1; 4]));
}

#[test]
fn r24_a_request_known_to_one_backup_reaches_the_others_if_the_primary_ignores_it() {
    let mut cluster = slow_cluster();
    cluster.drop_messages(|_, to, message| to == 0 && matches!(message, Message::Notice(Notice::Offer(..))));
    cluster.submit(2, &large()).unwrap();
    cluster.run_until(15_000, |cluster| cluster.all_executed(1));
    assert_eq!(cluster.views(), [1; 4]);
}

#[test]
fn r24_false_notices_are_rejected() {
    let mut cluster = slow_cluster();
    let body = Descriptor::new(Digest::ZERO, BYTES);
    let oversize = Descriptor { size: u32::MAX, ..body };
    let stranger = Item::Request(ClientId(crate::cluster::key(9).public()), Timestamp(1));
    let cases = [
        (2, Notice::Proposing(View(0), SequenceNumber(1), body), Rejection::NotPrimary),
        (2, Notice::Proposing(View(2), SequenceNumber(1), body), Rejection::Unsolicited),
        (0, Notice::Proposing(View(0), SequenceNumber(1), oversize), Rejection::Unsolicited),
        (0, Notice::Proposing(View(0), SequenceNumber(u64::MAX), body), Rejection::Unsolicited),
        (2, Notice::Sending(body), Rejection::Unsolicited),
        (2, Notice::Offer(stranger, body), Rejection::Unsolicited),
        (2, Notice::Pull(stranger), Rejection::Unsolicited),
        (2, Notice::Pull(Item::Proposal(View(0), SequenceNumber(1))), Rejection::Unsolicited),
    ];
    for (from, notice, rejection) in cases {
        let result =
            cluster.with_replica(1, |replica, now| replica.handle_message(now, ReplicaId(from), VerifiedMessage::Notice(notice)));
        assert_eq!(result, Some(Err(rejection)), "{notice:?}");
    }
}

fn offer_of(request: &Signed<Request>) -> Notice {
    Notice::Offer(Item::Request(request.client, request.timestamp), Descriptor::of_request(request))
}

fn pulls(cluster: &Cluster, peer: u32) -> usize {
    cluster.count_sent(|_, to, message| to == peer && matches!(message, Message::Notice(Notice::Pull(_))))
}

#[test]
fn r24_an_offer_that_names_another_items_digest_does_not_delay_the_pull() {
    let mut cluster = slow_cluster();
    let request = cluster.request_at(0, 5, &large());
    let decoy = Item::Request(request.client, Timestamp(6));
    cluster.inject(3, 0, Message::Notice(Notice::Offer(decoy, Descriptor::of_request(&request))));
    cluster.run(20);
    cluster.send_request(1, &request).unwrap();
    cluster.run(20);
    assert_eq!(pulls(&cluster, 1), 1);
}

#[test]
fn r24_an_offer_that_names_a_missing_batch_does_not_delay_the_fetch() {
    let mut cluster = slow_cluster();
    cluster.drop_messages(|_, to, _| to == 3);
    cluster.submit(0, &large()).unwrap();
    cluster.run(2_100);
    let announced = cluster.sent.iter().find_map(|(.., message)| match message {
        Message::Notice(Notice::Proposing(.., body)) => Some(*body),
        _ => None,
    });
    let decoy = Item::Request(cluster.request(1, "").client, Timestamp(u64::MAX));
    cluster.clear_filter();
    cluster.inject(2, 3, Message::Notice(Notice::Offer(decoy, announced.unwrap())));
    cluster.run_until(700, |cluster| {
        cluster.count_sent(|from, _, message| from == 3 && matches!(message, Message::FetchBody { .. })) > 0
    });
}

#[test]
fn r24_a_primary_gains_no_time_by_announcing_ever_lower_sequence_numbers() {
    let mut cluster = slow_cluster();
    cluster.drop_messages(|from, _, message| from == 0 && matches!(message, Message::PrePrepare { .. }));
    cluster.submit_as(0, 1..4, "small");
    for sequence in [5, 4] {
        let body = Descriptor::new(Digest::from_bytes([sequence; 32]), BYTES);
        (1..4).for_each(|to| {
            cluster.inject(0, to, Message::Notice(Notice::Proposing(View(0), SequenceNumber(sequence.into()), body)))
        });
        cluster.run(550);
    }
    assert_eq!(cluster.views(), [1; 4]);
}

#[test]
fn r24_a_peer_sends_one_large_request_of_a_client_at_a_time_and_the_lowest_first() {
    let mut cluster = slow_cluster();
    let requests = [7, 8, 9, 3].map(|timestamp| cluster.request_at(0, timestamp, &large()));
    requests.iter().for_each(|request| cluster.inject(1, 0, Message::Notice(offer_of(request))));
    cluster.run(20);
    let notices = cluster.sent.iter().filter_map(|(from, _, message)| match message {
        Message::Notice(notice) if *from == 0 => Some(*notice),
        _ => None,
    });
    let pull = |timestamp| Notice::Pull(Item::Request(requests[0].client, Timestamp(timestamp)));
    assert_eq!(notices.collect::<Vec<_>>(), [pull(7), Notice::Cancel(Descriptor::of_request(&requests[0]).digest), pull(3)]);
}

#[test]
fn r19_a_peer_cannot_pull_without_limit() {
    let mut cluster = slow_cluster();
    let request = cluster.request(0, &"x".repeat((1 << 20) - 1_000));
    cluster.send_request(1, &request).unwrap();
    let pull = Notice::Pull(Item::Request(request.client, request.timestamp));
    let answered = |cluster: &mut Cluster, from| {
        let mut pull =
            || cluster.with_replica(1, |replica, now| replica.handle_message(now, ReplicaId(from), VerifiedMessage::Notice(pull)));
        (0..40).filter(|_| pull() == Some(Ok(()))).count()
    };
    cluster.drop_messages(|_, _, message| has_body(message));
    assert_eq!([3, 3, 2].map(|from| answered(&mut cluster, from)), [33, 0, 33]);
}

/// Four replicas on fast links.
fn fast_cluster() -> Cluster {
    let mut cluster = slow_cluster();
    (0..4).for_each(|id| _ = cluster.with_replica(id, |replica, _| replica.set_min_bandwidth(Bandwidth::LAN)));
    cluster.delay = Box::new(|_, _, _| MS);
    cluster
}

#[test]
fn r18_offers_that_are_never_delivered_cannot_make_the_primary_look_slow() {
    for bytes in [2 << 10, BYTES] {
        let mut cluster = fast_cluster();
        cluster.drop_messages(|from, _, message| from == 3 && matches!(message, Message::Request(_)));
        for _ in 0..10 {
            let request = cluster.request(0, &"x".repeat(bytes));
            cluster.inject(3, 0, Message::Notice(offer_of(&request)));
            cluster.run(2);
            [1, 2].into_iter().for_each(|id| cluster.send_request(id, &request).unwrap());
            cluster.run(3_000);
        }
        assert!(cluster.all_executed(10), "{}", cluster.describe());
        assert_nobody_suspected(&cluster);
    }
}

#[test]
fn r18_a_slow_primary_is_replaced_although_offered_requests_reach_only_one_backup() {
    let mut cluster = fast_cluster();
    let is_held = |from, message: &Message| from == 0 && matches!(message, Message::PrePrepare { .. });
    cluster.delay = Box::new(move |from, _, message| if is_held(from, message) { 1_500 * MS } else { MS });
    for _ in 0..4 {
        cluster.submit(2, &"x".repeat(3_000)).unwrap();
        cluster.run(400);
    }
    assert_eq!(cluster.views(), [1; 4]);
}

#[test]
fn r24_a_faulty_peer_cannot_hold_up_a_view_change_by_promising_a_batch() {
    // The replica that lacks the batch is the next primary, or a backup whose vote is needed.
    for lacking in [1, 3] {
        let mut cluster = slow_cluster();
        cluster.delay = Box::new(|_, _, _| 10 * MS);
        cluster.drop_messages(move |from, to, message| (from, to) == (0, lacking) || message.name() == "commit");
        cluster.submit(0, &large()).unwrap();
        cluster.run(50);
        let announced = cluster.sent.iter().find_map(|(.., message)| match message {
            Message::Notice(Notice::Proposing(.., body)) => Some(*body),
            _ => None,
        });
        cluster.crash(0);
        // Only a second fetch is answered.
        let mut fetches = 0;
        cluster.drop_messages(move |_, _, message| {
            let is_fetch = matches!(message, Message::FetchBody { .. });
            fetches += usize::from(is_fetch);
            is_fetch && fetches == 1
        });
        for _ in 0..1_000 {
            cluster.inject(0, lacking, Message::Notice(Notice::Sending(announced.unwrap())));
            cluster.run(1);
        }
        assert!(cluster.all_executed(1) && cluster.entered(1..4, 1), "{lacking}: {}", cluster.describe());
    }
}
