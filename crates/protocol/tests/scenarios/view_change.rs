//! Tests of view changes away from dead, unreachable and Byzantine primaries (R10-R13, R17).

use crate::cluster::pace::wish;
use crate::cluster::{Cluster, signed};
use pbft_message::*;
use pbft_protocol::agreement::*;

#[test]
fn r10_a_primary_that_orders_others_but_censors_one_client_or_one_request_is_replaced() {
    // The requests that do get ordered are from another client (0) or from the victim itself (1).
    for favoured in [0, 1] {
        censor(favoured);
    }
}

fn censor(favoured: u64) {
    let mut cluster = Cluster::new(4);
    let victim = cluster.request(1, "censored");
    // The primary never gets to see the victim's request, and so never proposes it.
    cluster.drop_messages(
        |_, to, message| matches!(message, Message::Request(request) if to == 0 && request.operations.each().eq([b"censored"])),
    );
    (1..4).for_each(|id| cluster.send_request(id, &victim).unwrap());
    for number in 0..21 {
        cluster.submit_as(favoured, [0, 3], &format!("{number}"));
        cluster.run(50);
    }
    assert!(cluster.views().iter().all(|view| *view >= 1), "within the patience: {}", cluster.describe());
    cluster.run(1_500);
    assert!(cluster.nodes[1].executor.requests.iter().any(|(client, _)| *client == victim.client), "{}", cluster.describe());
    assert!(cluster.views().iter().all(|view| *view >= 1));
}

#[test]
fn r02_a_replica_alone_in_a_view_that_it_would_lead_relays_requests() {
    let mut cluster = Cluster::new(5);
    for from in [0, 3, 4] {
        cluster.inject(from, 2, wish(2));
    }
    cluster.run_until(500, |cluster| cluster.replica(2).view() == View(2) && !cluster.replica(2).is_active());
    // The first relay is lost.
    cluster.drop_messages(|from, _, message| from == 2 && matches!(message, Message::Request(_)));
    let request = cluster.request(0, "a");
    cluster.send_request(2, &request).unwrap();
    cluster.run(20);
    assert_eq!(cluster.requests_executed(0), 0);
    cluster.clear_filter();
    // Only a timer repeats the relay, so a client's retransmissions cannot make the replica flood its peers.
    for _ in 0..100 {
        cluster.send_request(2, &request).unwrap();
    }
    cluster.run(20);
    assert_eq!(cluster.requests_executed(0), 0);
    cluster.run_until(2_000, |cluster| cluster.all_executed(1));
}

#[test]
fn r10_no_replica_moves_on_alone_from_a_view_that_it_could_not_enter() {
    let mut cluster = Cluster::new(4);
    cluster.crash(0);
    // Only replica 3 sees a quorum for view 1.
    cluster.cut.extend([(1, 2), (2, 1)]);
    cluster.submit_to_all("a");
    cluster.run(5_000);
    assert_eq!(cluster.views(), [0, 0, 1]);
    cluster.cut.clear();
    cluster.run_until(250, |cluster| cluster.all_executed(1));
    assert_eq!(cluster.views(), [1; 3]);
}

#[test]
fn r10_views_converge_after_a_total_partition_heals() {
    let mut cluster = Cluster::new(4);
    (0..4).for_each(|id| cluster.isolate(id, true));
    cluster.submit_to_all("a");
    cluster.run(20_000);
    (0..4).for_each(|id| cluster.isolate(id, false));
    cluster.run_until(10_000, |cluster| cluster.all_executed(1));
}

#[test]
fn r11_a_prepared_batch_survives_into_the_next_view() {
    for n in [4, 5, 6, 7, 10] {
        let mut cluster = Cluster::new(n);
        // Commits are dropped, so the batch prepares everywhere and commits nowhere.
        cluster.drop_messages(|_, _, message| matches!(message, Message::Commit(_)));
        cluster.submit(0, "prepared").unwrap();
        cluster.run(20);
        let digest = cluster.nodes[1].driver.journal.iter().find_map(|record| match record {
            Record::Prepared(certificate) => Some(certificate.digest),
            _ => None,
        });
        cluster.crash(0);
        cluster.clear_filter();
        cluster.run_until(3_000, |cluster| cluster.all_executed(1));
        assert_eq!(cluster.nodes[1].executor.executed[0], digest.unwrap(), "n = {n}: the same batch at the same number");
    }
}

/// The first proposal reaches nobody, the second prepares everywhere but does not commit; then the primary dies.
fn leave_a_gap(cluster: &mut Cluster) {
    cluster.filter = Box::new(|_, _, message| match &message {
        Message::PrePrepare { header, .. } if header.view == View(0) && header.sequence == SequenceNumber(1) => vec![],
        Message::Commit(_) => vec![],
        _ => vec![message],
    });
    cluster.submit(0, "lost").unwrap();
    cluster.submit(0, "prepared").unwrap();
    cluster.run(20);
    cluster.crash(0);
    cluster.clear_filter();
}

#[test]
fn r23_a_lagging_replica_catches_up_on_null_requests_too() {
    let mut cluster = Cluster::new(7);
    cluster.isolate(6, true);
    leave_a_gap(&mut cluster);
    cluster.run_until(3_000, |cluster| (1..6).all(|id| cluster.replica(id).executed() == SequenceNumber(2)));
    // Replica 6 receives no COMMIT messages, so it can only learn from commit certificates.
    cluster.drop_messages(|_, to, message| to == 6 && matches!(message, Message::Commit(_)));
    cluster.isolate(6, false);
    cluster.run_until(1_000, |cluster| cluster.replica(6).executed() == SequenceNumber(2));
    assert_eq!(cluster.nodes[6].executor.executed[0], NULL_DIGEST);
    assert!(cluster.transfers.is_empty());
}

#[test]
fn r23_lost_votes_for_a_reproposed_batch_are_retransmitted() {
    let mut cluster = Cluster::new(4);
    cluster.prevent_fast_commits();
    cluster.drop_messages(|_, _, message| matches!(message, Message::Commit(_)));
    cluster.submit(0, "prepared").unwrap();
    cluster.run(20);
    cluster.crash(0);
    // In view 1, replica 3 is needed for a quorum but receives no prepares at first.
    cluster.filter = Box::new(|_, to, message| match &message {
        Message::Commit(commit) if commit.view == View(0) => vec![],
        Message::Prepare { .. } if to == 3 => vec![],
        _ => vec![message],
    });
    cluster.run_until(3_000, |cluster| cluster.entered([3], 1));
    cluster.run(50);
    assert!(!cluster.all_executed(1));
    cluster.drop_messages(|_, _, message| matches!(message, Message::Commit(commit) if commit.view == View(0)));
    cluster.run_until(300, |cluster| cluster.all_executed(1));
    assert_eq!(cluster.views(), [1, 1, 1]);
}

#[test]
fn r03_a_reproposed_batch_is_not_parked_for_its_time() {
    let mut cluster = Cluster::new(4);
    let drift = i64::try_from(cluster.config.timing.clock_drift.as_micros()).unwrap();
    // The proposed time is too far ahead for replica 3, but the others prepare the batch.
    (0..3).for_each(|id| cluster.nodes[id].wall_offset = drift + 5_000_000);
    cluster.drop_messages(|_, _, message| matches!(message, Message::Commit(_)));
    cluster.submit(0, "prepared").unwrap();
    cluster.run(20);
    cluster.crash(0);
    cluster.clear_filter();
    cluster.run_until(2_000, |cluster| cluster.entered([3], 1));
    assert_eq!(cluster.requests_executed(3), 0);
    cluster.run_until(20, |cluster| cluster.all_executed(1));
}

#[test]
fn r13_a_batch_that_was_executed_is_not_executed_again_in_the_new_view() {
    let mut cluster = Cluster::new(4);
    cluster.submit_spaced(3, 20, "");
    cluster.crash(0);
    cluster.submit_to_all("after");
    cluster.run_until(2_000, |cluster| cluster.all_executed(4));
    assert_eq!(cluster.nodes[1].executor.requests.len(), 4);
}

#[test]
fn r13_a_replayed_new_view_of_a_lower_view_changes_nothing() {
    let mut cluster = Cluster::new(7);
    cluster.crash(0);
    cluster.run_until(3_000, |cluster| cluster.entered(cluster.alive(), 1));
    let old = cluster.sent.iter().find_map(|(_, _, message)| match message {
        Message::NewView(new_view) => Some(Message::NewView(new_view.clone())),
        _ => None,
    });
    cluster.crash(1);
    cluster.run_until(3_000, |cluster| cluster.views().iter().all(|view| *view == 2) && cluster.replica(2).is_active());
    cluster.run(100);
    cluster.rejections.clear();
    cluster.events.clear();
    for id in 3..7 {
        cluster.inject(2, id, old.clone().unwrap());
    }
    cluster.run(50);
    assert!(cluster.views().iter().all(|view| *view == 2));
    assert_eq!(cluster.rejections, [3, 4, 5, 6].map(|id| (id, Rejection::Stale)));
    assert!(
        !cluster.events.iter().any(|(_, event)| matches!(event, Event::ViewEntered { .. })),
        "no view is entered, even briefly"
    );
}

#[test]
fn r13_a_lagging_replica_in_a_lower_view_gets_the_new_view_from_a_peer() {
    let mut cluster = Cluster::new(7);
    cluster.isolate(6, true);
    cluster.crash(0);
    cluster.submit_to_all("a");
    cluster.run_until(3_000, |cluster| (1..6).all(|id| cluster.requests_executed(id) == 1));
    cluster.isolate(6, false);
    cluster.run_until(2_000, |cluster| cluster.entered([6], 1) && cluster.requests_executed(6) == 1);
}

/// The evidence arrives before the accused replica's view starts.
#[test]
fn r10_a_primary_with_evidence_against_it_is_suspected_as_soon_as_its_view_starts() {
    let mut cluster = Cluster::new(4);
    let other = signed::proposal(&mut cluster, 1, "a").0;
    let [one, another] = [other, signed::other_digest()].map(|digest| signed::header(&cluster, 1, signed::ONE, digest));
    let evidence = Evidence::PrePrepares(one, another);
    // Keep replica 3 from forwarding the evidence.
    cluster.cut.extend((0..3).map(|to| (3, to)));
    cluster.inject(0, 3, Message::Evidence(evidence));
    cluster.run(20);
    assert_eq!(cluster.evidence(3), [(1, EvidenceKind::TwoPrePrepares)]);
    cluster.cut.clear();
    let is_wish = |message: &Message| matches!(message, Message::Pace(Pace { wish: Some(View(2)), suspects: true, .. }));
    let suspects = |cluster: &Cluster| cluster.count_sent(|from, _, message| from == 3 && is_wish(message));
    cluster.crash(0);
    cluster.run_until(3_000, |cluster| cluster.entered([3], 1));
    cluster.run(5);
    assert!(suspects(&cluster) > 0, "{}", cluster.describe());
}

#[test]
fn r17_double_votes_are_caught() {
    let mut cluster = Cluster::new(4);
    let faulty = cluster.signer(3);
    let other = pbft_crypto::Digest::of("another", &[]);
    cluster.filter = Box::new(move |from, _, message| match message {
        Message::Prepare { prepare, pre_prepare } if from == 3 => {
            let second = faulty.sign(Prepare { digest: other, ..*prepare }).into_inner();
            vec![Message::Prepare { prepare, pre_prepare }, Message::Prepare { prepare: second, pre_prepare }]
        }
        Message::Commit(commit) if from == 3 => {
            let second = faulty.sign(Commit { digest: other, ..*commit }).into_inner();
            vec![Message::Commit(commit), Message::Commit(second)]
        }
        message => vec![message],
    });
    cluster.submit(0, "a").unwrap();
    cluster.run(100);
    for id in 0..3 {
        assert_eq!(cluster.requests_executed(id), 1);
        let evidence = cluster.evidence(id);
        assert!(evidence.contains(&(3, EvidenceKind::TwoPrepares)), "{evidence:?}");
        assert!(evidence.contains(&(3, EvidenceKind::TwoCommits)), "{evidence:?}");
        assert_eq!(cluster.replica(id).view(), View(0), "a lying backup changes no view");
    }
}

/// The new view re-proposes null requests, so no request timer is running.
#[test]
fn r10_a_view_that_never_commits_its_reproposals_is_left() {
    let mut cluster = Cluster::new(4).without_fast_path();
    cluster.submit(0, "a").unwrap();
    cluster.run(20);
    cluster.drop_messages(|_, _, message| matches!(message, Message::Commit(_)));
    // Long enough for the primary to fill the log to the next checkpoint.
    cluster.run(700);
    cluster.hand_over(0);
    cluster.run_until(300, |cluster| cluster.entered(0..4, 1));
    assert_eq!((cluster.replica(1).executed(), cluster.replica(1).progress().watched_since), (SequenceNumber(1), None));
    assert_eq!(cluster.millis_until(7_000, |cluster| cluster.views() == [2; 4]) / 100, 59, "it lasts for six patiences");
}

#[test]
fn r09_a_new_primary_without_work_fills_the_log_to_the_next_checkpoint() {
    let mut cluster = Cluster::new(4);
    cluster.submit(0, "a").unwrap();
    cluster.run(20);
    cluster.crash(0);
    cluster.run_until(3_000, |cluster| cluster.views() == [1, 1, 1] && cluster.replica(1).is_active());
    cluster.run(700);
    assert!((1..4).all(|id| cluster.replica(id).low_watermark() == SequenceNumber(4)), "{}", cluster.describe());
}

#[test]
fn r13_a_view_that_reproposes_committed_batches_is_not_left() {
    let mut cluster = Cluster::new(4);
    cluster.config.timing.idle_checkpoint = std::time::Duration::from_secs(60);
    (0..4).for_each(|id| cluster.crash(id));
    (0..4).for_each(|id| cluster.restart(id));
    cluster.run(1_000);
    cluster.submit_to_all("a");
    cluster.run_until(2_000, |cluster| cluster.all_executed(1));
    let view = cluster.views()[1];
    cluster.hand_over(u32::try_from(view % 4).unwrap());
    cluster.run(4_000);
    assert_eq!(cluster.views(), [view + 1; 4], "{}", cluster.describe());
    assert!(cluster.events.iter().all(|(_, event)| !matches!(event, Event::Alarm(_))));
}

#[test]
fn r10_a_view_without_reproposals_does_not_await_those_of_the_previous_view() {
    let mut cluster = Cluster::new(4).with_protocol_version(2);
    (0..3).for_each(|id| cluster.crash(id));
    let prepared = signed::prepared(&cluster, 0, signed::other_digest(), &[1, 2]);
    let mut suspicion_in = |view: u64, prepared: Vec<PreparedCertificate>| {
        let changes = (0..3).map(|from| signed::view_change(&cluster, view, prepared.clone(), from)).collect();
        let new_view = signed::new_view(&cluster, view, changes);
        let primary = new_view.replica.0;
        cluster.inject(primary, 3, Message::NewView(new_view));
        for counter in 0..70 {
            cluster.inject(primary, 3, Message::Heartbeat { view: View(view), counter });
            cluster.run(100);
        }
        cluster.replica(3).progress().suspicion
    };
    assert_eq!([suspicion_in(1, vec![prepared]), suspicion_in(2, vec![])], [Some(Reason::SlowPrimary), None]);
}
