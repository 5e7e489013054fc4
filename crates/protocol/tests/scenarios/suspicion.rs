//! Tests of when a replica suspects the primary, when it holds back, and when it joins a view change (R10).

use crate::cluster::pace::{is_suspicion, wish};
use crate::cluster::{Cluster, MS, signed};
use pbft_message::*;
use pbft_protocol::agreement::*;

#[test]
fn r10_one_replica_that_cannot_hear_the_primary_changes_no_view() {
    let mut cluster = Cluster::new(4);
    cluster.cut.insert((0, 3));
    cluster.submit_spaced_to_all(20, 200);
    assert_eq!(cluster.views(), [0, 0, 0, 0], "{}", cluster.describe());
    assert!(cluster.all_executed(20));
}

#[test]
fn r10_one_replica_that_claims_to_be_far_ahead_delays_no_suspicion() {
    let replaced = |is_faulty: bool| {
        let mut cluster = Cluster::new(4);
        cluster.filter = Box::new(move |from, _, message| match message {
            Message::Status(status) if is_faulty && from == 3 => {
                vec![Message::Status(Status { low_watermark: SequenceNumber(1 << 40), ..status })]
            }
            other => vec![other],
        });
        cluster.submit_to_all("before");
        // Let all replicas exchange their status.
        cluster.run(3_000);
        cluster.crash(0);
        cluster.run_until(5_000, |cluster| [1, 2].iter().all(|id| cluster.replica(*id).view() == View(1)));
        cluster.now
    };
    assert_eq!(replaced(true), replaced(false));
}

#[test]
fn r10_a_replica_that_fetches_a_state_catches_up_before_it_suspects() {
    let mut cluster = Cluster::new(4);
    cluster.nodes[3].executor.stalled = true;
    cluster.isolate(3, true);
    let old = cluster.request(1, "old");
    (0..3).for_each(|id| cluster.send_request(id, &old).unwrap());
    cluster.submit_spaced(40, 4, "");
    cluster.isolate(3, false);
    cluster.run_until(3_000, |cluster| !cluster.transfers.is_empty());
    cluster.send_request(3, &old).unwrap();
    // The patience is 1 s.
    cluster.run(1_400);
    let suspects = |cluster: &Cluster| cluster.count_sent(|from, _, message| from == 3 && is_suspicion(message));
    assert_eq!(suspects(&cluster), 0, "{}", cluster.describe());
    // It does not suspect while the others make progress either.
    for number in 0..30 {
        cluster.submit(0, &format!("more {number}")).unwrap();
        cluster.run(100);
    }
    assert_eq!(cluster.replica(3).progress().suspicion, None, "{}", cluster.describe());
}

#[test]
fn r10_a_replica_that_lacks_only_a_stable_certificate_still_suspects() {
    let mut cluster = Cluster::new(4);
    // Two backups never learn of a stable checkpoint, and the primary omits a request.
    cluster.filter = Box::new(|_, to, message| match message.name() {
        "checkpoint" | "stable" if to == 1 || to == 3 => vec![],
        "request" if to == 0 => vec![],
        _ => vec![message],
    });
    cluster.submit_batches(4);
    cluster.run(200);
    let left_out = cluster.request(1, "left out");
    (1..4).for_each(|id| cluster.send_request(id, &left_out).unwrap());
    for number in 0..10 {
        let _ = cluster.submit(0, &format!("others go on {number}"));
        cluster.run(250);
    }
    let executed = &cluster.nodes[2].executor.requests;
    assert!(executed.iter().any(|(client, _)| *client == left_out.client), "{}", cluster.describe());
}

/// A cluster in which replica 3 knows from status messages that the others have a checkpoint, but has none of the batches.
fn behind() -> Cluster {
    let mut cluster = Cluster::new(4);
    fall_behind(&mut cluster, 0);
    cluster
}

fn fall_behind(cluster: &mut Cluster, primary: u32) {
    cluster.drop_messages(|_, to, message| to == 3 && !matches!(message.name(), "status" | "pace"));
    for number in 0..4 {
        cluster.submit(primary, &format!("{number}")).unwrap();
        cluster.run(10);
    }
    cluster.run(100);
}

#[test]
fn r10_a_lagging_replica_catches_up_before_it_suspects() {
    let mut cluster = behind();
    cluster.submit(3, "b").unwrap();
    cluster.run(1_300);
    assert_eq!((cluster.requests_executed(1), cluster.replica(3).progress().suspicion), (5, None), "{}", cluster.describe());
    cluster.run(4_000);
    assert_eq!(cluster.replica(3).progress().suspicion, None, "it is still behind");
}

/// The replica has the stable certificate but not the batches below it.
#[test]
fn r10_a_replica_below_its_low_watermark_catches_up_before_it_suspects() {
    let mut cluster = Cluster::new(4);
    cluster.drop_messages(|_, to, message| to == 3 && !matches!(message.name(), "stable" | "status" | "pace"));
    cluster.submit_batches(10);
    cluster.run_until(1_000, |cluster| cluster.replica(3).low_watermark() == SequenceNumber(8));
    cluster.submit(3, "b").unwrap();
    cluster.run(1_100);
    assert_eq!((cluster.requests_executed(3), cluster.replica(3).progress().suspicion), (0, None), "{}", cluster.describe());
}

#[test]
fn r10_a_lagging_replica_suspects_a_dead_primary_in_time() {
    let mut cluster = behind();
    // No request is pending: only the primary's heartbeats are missing.
    cluster.crash(0);
    cluster.run(510);
    assert_eq!(cluster.departures(3), [(1, Reason::NoHeartbeat)]);
}

/// A cluster in which replicas 1 and 2 cannot hear the primary and start a view change. Replica 3 hears the primary, and misses
/// the wishes of `lost_wishes` and the VIEW-CHANGE messages from `lost_view_changes`.
fn left_behind(lost_wishes: &'static [u32], lost_view_changes: &'static [u32]) -> Cluster {
    let mut cluster = Cluster::new(4);
    cluster.cut.extend([(0, 1), (0, 2)]);
    cluster.filter = Box::new(move |from, to, message| match &message {
        Message::Pace(Pace { wish: Some(_), .. }) if to == 3 && lost_wishes.contains(&from) => vec![],
        Message::ViewChange(_) if to == 3 && lost_view_changes.contains(&from) => vec![],
        _ => vec![message],
    });
    cluster.run_until(1_000, |cluster| cluster.replica(0).view() == View(1));
    cluster.cut.clear();
    cluster.run(300);
    cluster
}

#[test]
fn r10_a_weak_quorum_of_view_changes_is_joined_without_any_suspicion() {
    assert_eq!(left_behind(&[0, 1, 2], &[0]).views(), [1, 1, 1, 1]);
}

#[test]
fn r10_a_suspicion_of_one_and_a_view_change_of_another_are_a_weak_quorum() {
    assert_eq!(left_behind(&[0, 2], &[0, 1]).views(), [1, 1, 1, 1]);
}

#[test]
fn r10_a_primary_without_votes_does_not_suspect_itself() {
    let mut cluster = Cluster::new(4);
    cluster.cut.extend([(1, 0), (2, 0), (3, 0)]);
    cluster.submit(0, "a").unwrap();
    cluster.run(2_000);
    assert_eq!((cluster.requests_executed(0), cluster.replica(0).progress().suspicion), (0, None));
    assert_eq!(cluster.count_sent(|from, _, message| from == 0 && is_suspicion(message)), 0);
}

#[test]
fn r10_a_suspicion_is_repeated_while_it_lasts_and_withdrawn_when_it_ends() {
    let mut cluster = Cluster::new(4);
    cluster.cut.insert((0, 3));
    let suspicions = |cluster: &Cluster| cluster.count_sent(|from, to, message| (from, to) == (3, 1) && is_suspicion(message));
    cluster.run_until(1_000, |cluster| suspicions(cluster) == 1);
    cluster.run_until(300, |cluster| suspicions(cluster) == 2);
    cluster.run_until(300, |cluster| suspicions(cluster) == 3);
    assert!(cluster.replica(3).progress().suspicion.is_some());
    cluster.cut.clear();
    cluster.run(500);
    assert_eq!((suspicions(&cluster), cluster.replica(3).progress().suspicion), (3, None));
    assert_eq!(cluster.views(), [0, 0, 0, 0]);
}

#[test]
fn r10_a_primary_that_never_started_is_replaced() {
    let mut cluster = Cluster::new(4);
    (0..4).for_each(|id| cluster.crash(id));
    (1..4).for_each(|id| cluster.restart(id));
    cluster.run_until(3_000, |cluster| cluster.views() == [1, 1, 1] && cluster.replica(1).is_active());
}

/// The replica leaves the view after casting its PREPARE but before that is durable.
#[test]
fn r10_a_replica_sends_no_commit_in_a_view_that_it_has_left() {
    let mut cluster = Cluster::new(4);
    cluster.isolate(3, true);
    let (digest, proposal) = signed::proposal(&mut cluster, 0, "a");
    // Replica 3's own prepare will be the second one, which completes the certificate.
    let prepare = signed::prepare_message(&cluster, 0, digest, 1);
    cluster.inject(1, 3, prepare);
    cluster.run(2);
    cluster.inject(0, 3, proposal);
    for from in [1, 2] {
        cluster.inject(from, 3, wish(1));
    }
    cluster.run(5);
    assert_eq!((cluster.replica(3).view(), cluster.replica(3).is_active()), (View(1), false));
    let count =
        |name: &str| cluster.nodes[3].driver.journal.iter().filter(|record| format!("{record:?}").starts_with(name)).count();
    assert_eq!((count("Prepare("), count("Commit("), count("ViewChange(")), (1, 0, 1));
}

/// The proposal is parked because its time is too far ahead, and falls due after the replica has left the view.
#[test]
fn r10_a_replica_accepts_no_proposal_in_a_view_that_it_has_left() {
    let accepted = |leaves: bool| {
        let mut cluster = Cluster::new(4);
        cluster.isolate(3, true);
        let drift = cluster.config.timing.clock_drift + MS * 20;
        let batch = Batch::of_verified(cluster.wall() + u64::try_from(drift.as_micros()).unwrap(), vec![cluster.request(0, "a")]);
        let header = signed::header(&cluster, 0, signed::ONE, batch.digest());
        cluster.inject(0, 3, Message::PrePrepare { header, body: batch.bytes().clone() });
        cluster.run(2);
        for from in [1, 2].into_iter().filter(|_| leaves) {
            cluster.inject(from, 3, wish(1));
        }
        cluster.run(50);
        assert_eq!(cluster.replica(3).view(), View(u64::from(leaves)));
        cluster.nodes[3].driver.journal.iter().any(|record| matches!(record, Record::Prepare(_) | Record::PrePrepare(_)))
    };
    assert_eq!((accepted(false), accepted(true)), (true, false));
}

/// Backups recheck parked proposals as soon as the earliest one is due.
#[test]
fn r03_a_proposal_from_the_far_future_delays_no_other() {
    let mut cluster = Cluster::new(4);
    let drift = cluster.config.timing.clock_drift;
    let batch = Batch::of_verified(cluster.wall() * 2, vec![cluster.request(0, "far")]);
    let header = PrePrepare { view: View(0), sequence: SequenceNumber(1), digest: batch.digest(), replica: ReplicaId(0) };
    let header = cluster.signer(0).sign(header).into_inner();
    for to in [2, 3] {
        cluster.inject(0, to, Message::PrePrepare { header: header.clone(), body: batch.bytes().clone() });
    }
    cluster.run(5);
    cluster.crash(0);
    cluster.run_until(1_000, |cluster| cluster.views() == [1, 1, 1] && [1, 2, 3].iter().all(|id| cluster.replica(*id).is_active()));
    cluster.nodes[1].wall_offset = i64::try_from(drift.as_micros()).unwrap() + 50_000;
    cluster.submit(1, "near").unwrap();
    cluster.run_until(100, |cluster| cluster.all_executed(1));
}

#[test]
fn r03_a_primary_whose_clock_was_corrected_can_lead_a_later_view() {
    // In this version its first view does not get it skipped.
    let mut cluster = Cluster::new(4).with_protocol_version(2);
    let hour = 3_600_000_000;
    cluster.nodes[0].wall_offset = hour;
    cluster.submit_to_all("far");
    cluster.run_until(5_000, |cluster| cluster.all_executed(1));
    cluster.nodes[0].wall_offset = 0;
    for view in 1..4 {
        cluster.hand_over(view);
        let next = View(u64::from(view) + 1);
        cluster.run_until(2_000, |cluster| (0..4).all(|id| cluster.replica(id).view() == next && cluster.replica(id).is_active()));
    }
    cluster.submit(0, "near").unwrap();
    cluster.run_until(100, |cluster| cluster.all_executed(2));
}

/// This can happen after a power cut, if all clocks were set from one wrong source.
#[test]
fn r03_correcting_clocks_that_were_all_ahead_causes_no_delay() {
    let mut cluster = Cluster::new(4);
    cluster.nodes.iter_mut().for_each(|node| node.wall_offset = 3_600_000_000);
    cluster.submit_to_all("far");
    cluster.run_until(100, |cluster| cluster.all_executed(1));
    cluster.nodes.iter_mut().for_each(|node| node.wall_offset = 0);
    cluster.submit_to_all("near");
    cluster.run_until(100, |cluster| cluster.all_executed(2));
}

#[test]
fn r10_evidence_against_the_primary_still_causes_suspicion_after_a_restart() {
    let mut cluster = Cluster::new(4);
    let [one, another] = [signed::other_digest(), NULL_DIGEST].map(|digest| signed::header(&cluster, 0, signed::ONE, digest));
    // The other replicas never receive the evidence.
    cluster.drop_messages(|_, _, message| matches!(message, Message::Evidence(_)));
    cluster.inject(0, 3, Message::Evidence(Evidence::PrePrepares(one, another)));
    cluster.run(20);
    cluster.crash(3);
    cluster.sent.clear();
    cluster.restart(3);
    cluster.run(50);
    let suspects = |(from, _, message): &(u32, u32, Message)| *from == 3 && is_suspicion(message);
    assert!(cluster.sent.iter().any(suspects), "{}", cluster.describe());
}

#[test]
fn r10_a_proven_liar_is_replaced_at_once_in_each_of_its_views() {
    let mut cluster = Cluster::new(4);
    cluster.convict(400);
    assert!(cluster.entered(0..4, 1), "{}", cluster.describe());
    for primary in 1..4 {
        cluster.hand_over(primary);
        cluster.run(20);
    }
    assert!(cluster.entered(0..4, 5), "{}", cluster.describe());
    assert_eq!(cluster.replica(1).progress().timeout, MS * 500);
}

#[test]
fn r10_with_more_than_f_proven_liars_a_lie_counts_only_in_its_view_even_if_the_evidence_store_is_full() {
    let mut cluster = Cluster::new(4);
    [5, 4, 8, 12, 16].into_iter().for_each(|view| cluster.convict(view));
    assert_eq!((cluster.replica(1).evidence().len(), cluster.views()), (5, vec![0; 4]));
    for to in 1..4 {
        let (_, message) = signed::proposal(&mut cluster, 0, &format!("to {to}"));
        cluster.inject(0, to, message);
    }
    cluster.run(50);
    assert_eq!(cluster.views(), [1; 4], "{}", cluster.describe());
}

#[test]
fn r10_a_primary_that_dies_right_after_its_new_view_is_left_without_requests() {
    let mut cluster = Cluster::new(4);
    cluster.drop_messages(|from, _, message| from == 1 && matches!(message, Message::Pace(Pace { wish: None, .. })));
    cluster.crash(0);
    cluster.run_until(5_000, |cluster| cluster.views().iter().all(|view| *view >= 2));
}

#[test]
fn r02_backups_get_a_clients_requests_one_at_a_time_and_none_can_be_censored() {
    let mut cluster = Cluster::new(4);
    let requests = [1, 2, 3].map(|timestamp| cluster.request_at(0, timestamp, "to one backup"));
    let timestamp = |message: &Message| if let Message::Request(request) = message { Some(request.timestamp.0) } else { None };
    let relayed = |cluster: &Cluster, receiver| -> Vec<u64> {
        cluster
            .sent
            .iter()
            .filter(|(from, to, _)| (*from, *to) == (2, receiver))
            .filter_map(|(.., message)| timestamp(message))
            .collect()
    };
    cluster.drop_messages(move |_, to, message| to == 0 && timestamp(message) == Some(3));
    for request in requests {
        cluster.send_request(2, &request).unwrap();
    }
    assert_eq!((relayed(&cluster, 0), relayed(&cluster, 3)), (vec![1, 2], vec![1]));
    cluster.run(50);
    assert_eq!(relayed(&cluster, 3), [1, 2, 3]);
    cluster.run(1_000);
    assert!(cluster.all_executed(3), "{}", cluster.describe());
    assert_eq!(cluster.views(), [1; 4]);
}

#[test]
fn r19_a_request_is_relayed_to_all_once_even_if_it_repeatedly_becomes_the_lowest() {
    let mut cluster = Cluster::new(4);
    let is_parked = |message: &Message| matches!(message, Message::Request(request) if request.timestamp == Timestamp(100));
    cluster.drop_messages(move |_, to, message| to == 0 && is_parked(message));
    for timestamp in [100, 1, 2, 3] {
        let request = cluster.request_at(0, timestamp, "to one backup");
        cluster.send_request(2, &request).unwrap();
        cluster.run(20);
    }
    assert!(cluster.all_executed(3));
    assert_eq!(cluster.count_sent(|_, to, message| to == 3 && is_parked(message)), 1);
}
