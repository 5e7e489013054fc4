//! Tests of normal operation: admission, ordering, execution and checkpoints (R2-R10, R15, R19).

use crate::cluster::{Cluster, MS, signed};
use pbft_crypto::Digest;
use pbft_message::*;
use pbft_protocol::agreement::*;

#[test]
fn r06_a_request_to_the_primary_is_executed_by_all_for_every_n() {
    for n in [4, 5, 6, 7, 10] {
        let mut cluster = Cluster::new(n);
        cluster.submit(0, "a").unwrap();
        cluster.run(10);
        assert!(cluster.all_executed(1), "n = {n}: {}", cluster.describe());
        assert!(cluster.alive().iter().all(|id| cluster.replica(*id).view() == View(0)));
    }
}

#[test]
fn r02_a_request_to_a_backup_is_relayed_once_and_executed_by_all() {
    let mut cluster = Cluster::new(4);
    let request = cluster.request(0, "a");
    for _ in 0..2 {
        cluster.send_request(2, &request).unwrap();
    }
    cluster.run(20);
    assert!(cluster.all_executed(1));
    let relays: Vec<(u32, u32)> = cluster
        .sent
        .iter()
        .filter(|(_, _, message)| matches!(message, Message::Request(_)))
        .map(|(from, to, _)| (*from, *to))
        .collect();
    assert_eq!(relays, [(2, 0), (2, 1), (2, 3), (1, 0), (3, 0)]);
}

#[test]
fn r07_with_f_replicas_down_requests_go_on_for_every_n() {
    for (n, f) in [(4, 1), (5, 1), (6, 1), (7, 2), (10, 3)] {
        let mut cluster = Cluster::new(n);
        for id in 0..f {
            cluster.crash(u32::try_from(n - 1 - id).unwrap());
        }
        cluster.submit_spaced(20, 5, "");
        cluster.run(50);
        assert!(cluster.all_executed(20), "n = {n}: {}", cluster.describe());
    }
}

#[test]
fn r07_without_a_quorum_nothing_is_executed() {
    for (n, down) in [(4, 2), (5, 2), (6, 3), (7, 3), (10, 4)] {
        let mut cluster = Cluster::new(n);
        for id in 0..down {
            cluster.crash(u32::try_from(n - 1 - id).unwrap());
        }
        cluster.submit(0, "a").unwrap();
        cluster.run(5_000);
        assert!(cluster.alive().into_iter().all(|id| cluster.requests_executed(id) == 0), "n = {n}");
    }
}

#[test]
fn r09_checkpoints_become_stable_and_the_log_is_freed_for_every_n() {
    for n in [4, 5, 6, 7, 10] {
        let mut cluster = Cluster::new(n);
        cluster.submit_batches(40);
        assert!(cluster.all_executed(40));
        for id in cluster.alive() {
            assert_eq!(cluster.replica(id).low_watermark(), SequenceNumber(40), "n = {n}: {}", cluster.describe());
        }
    }
}

#[test]
fn r09_a_full_log_without_a_stable_checkpoint_raises_one_alarm_and_stops() {
    let mut cluster = Cluster::new(4);
    cluster.drop_messages(|_, _, message| matches!(message, Message::Checkpoint(_)));
    cluster.submit_batches(20);
    cluster.run(10_000);
    assert_eq!(cluster.replica(1).executed(), SequenceNumber(16), "nothing is ordered above H");
    let alarm = Event::Alarm(Alarm::NoStableCheckpoint(SequenceNumber(16)));
    assert_eq!(cluster.count_events(1, |event| *event == alarm), 1);
}

#[test]
fn r10_a_request_that_fell_below_its_clients_window_is_discharged() {
    let mut cluster = Cluster::with(4, Parameters { requests_in_flight: 4, ..Parameters::default() });
    let old = cluster.request(0, "too old");
    // The primary never receives that request, and orders four later ones from the same client.
    cluster.drop_messages(|_, to, message| to == 0 && matches!(message, Message::Request(_)));
    (1..4).for_each(|id| cluster.send_request(id, &old).unwrap());
    for number in 0..4 {
        cluster.submit(0, &format!("{number}")).unwrap();
    }
    cluster.run(5_000);
    assert!(cluster.all_executed(4));
    assert!((0..4).all(|id| cluster.replica(id).view() == View(0)), "it will never be ordered, so nobody waits for it");
    let again = cluster.send_request(1, &old);
    assert_eq!(again, Err(RequestRefusal::TooOld));
}

#[test]
fn r07_a_slow_service_does_not_stall_voting() {
    let mut cluster = Cluster::new(4);
    cluster.nodes[3].executor.stalled = true;
    cluster.submit_batches(12);
    assert_eq!(cluster.replica(3).low_watermark(), SequenceNumber(12), "the low watermark follows certificates, not execution");
    assert_eq!(cluster.replica(3).executed(), SequenceNumber(0));
    cluster.nodes[3].executor.stalled = false;
    cluster.execute_waiting(3);
    cluster.run(50);
    assert_eq!(cluster.requests_executed(3), 12);
}

#[test]
fn r19_the_primary_proposes_no_further_than_its_own_execution_allows() {
    let mut cluster = Cluster::with_limits(4, Parameters::default(), Limits { execution_lag: 8, ..Limits::default() });
    cluster.nodes[0].executor.stalled = true;
    cluster.submit_spaced(200, 10, "");
    let lag = cluster.config.limits.execution_lag;
    assert_eq!(cluster.replica(1).executed(), SequenceNumber(lag));
}

#[test]
fn r19_the_primary_waits_for_a_slow_batch_but_not_until_the_backups_replace_it() {
    let mut cluster = Cluster::with(4, Parameters::default());
    cluster.nodes[0].executor.stalled = true;
    cluster.submit_spaced(10, 20, "");
    assert_eq!(cluster.replica(1).executed(), SequenceNumber(2));
    cluster.run(200);
    assert_eq!((cluster.requests_executed(1), cluster.views()), (10, vec![0; 4]));
}

#[test]
fn r19_after_a_slow_batch_the_primary_keeps_only_two_unexecuted_until_execution_is_fast_again() {
    let mut cluster = Cluster::with(4, Parameters::default());
    // Stalls the primary's executor for `milliseconds`, and returns the number of batches that it proposes meanwhile.
    let proposals_during_stall = |cluster: &mut Cluster, requests: usize, milliseconds: u64| {
        let proposals = |cluster: &Cluster| cluster.count_sent(|_, to, sent| to == 1 && matches!(sent, Message::PrePrepare { .. }));
        let before = proposals(cluster);
        cluster.nodes[0].executor.stalled = true;
        cluster.submit_spaced(requests, milliseconds / requests as u64, "");
        let count = proposals(cluster) - before;
        cluster.nodes[0].executor.stalled = false;
        cluster.execute_waiting(0);
        cluster.run(20);
        count
    };
    assert_eq!(proposals_during_stall(&mut cluster, 4, 20), 4);
    assert_eq!(proposals_during_stall(&mut cluster, 1, 60), 1);
    assert_eq!(proposals_during_stall(&mut cluster, 4, 20), 2);
    cluster.submit_spaced(16, 20, "");
    assert_eq!((proposals_during_stall(&mut cluster, 4, 20), cluster.views()), (4, vec![0; 4]));
}

#[test]
fn r19_a_client_over_its_in_flight_limit_gets_busy() {
    let mut cluster = Cluster::with_limits(4, Parameters::default(), Limits { pipeline: 2, ..Limits::default() });
    (1..4).for_each(|id| cluster.crash(id));
    let limit = cluster.genesis.parameters.requests_in_flight;
    // Two are proposed at once.
    for number in 0..limit + 2 {
        assert_eq!(cluster.submit(0, &format!("{number}")), Ok(()));
    }
    assert!(matches!(cluster.submit(0, "one too many"), Err(RequestRefusal::Busy { .. })));
}

#[test]
fn r19_batches_that_fill_the_memory_before_a_checkpoint_do_not_stop_the_cluster() {
    let limits = Limits { body_bytes: 64 << 10, ..Limits::default() };
    let mut cluster = Cluster::with_limits(4, Parameters::default(), limits);
    let large = "x".repeat(8 << 10);
    cluster.submit_spaced(60, 10, &large);
    cluster.run(3_000);
    assert!(cluster.all_executed(60), "{}", cluster.describe());
    assert!((0..4).all(|id| cluster.replica(id).view() == View(0)));
}

#[test]
fn r10_a_client_that_sends_ever_lower_timestamps_changes_no_view() {
    let mut cluster = Cluster::new(4);
    for number in 0..250 {
        let request = cluster.request_at(0, 1_000 - number, "lower");
        let earlier = cluster.request_at(0, 999 - number, "lower");
        for id in 0..4 {
            let _ = cluster.send_request(id, &request);
            let _ = cluster.send_request(id, &earlier);
        }
        cluster.run(5);
    }
    assert!((0..4).all(|id| cluster.replica(id).view() == View(0)));
}

#[test]
fn r19_a_primary_is_reminded_of_a_request_until_it_takes_it() {
    let mut cluster = Cluster::new(4);
    let request = cluster.request(0, "lost at first");
    cluster.drop_messages(|_, _, message| matches!(message, Message::Request(_)));
    cluster.send_request(3, &request).unwrap();
    // The reminder at half the timeout is lost too.
    cluster.run(400);
    cluster.clear_filter();
    cluster.run(600);
    assert!(cluster.all_executed(1), "{}", cluster.describe());
    assert!((0..4).all(|id| cluster.replica(id).view() == View(0)));
}

#[test]
fn r19_a_relayed_request_is_not_refused_because_its_client_has_many_in_flight() {
    let mut cluster = Cluster::with(4, Parameters { requests_in_flight: 4, ..Parameters::default() });
    (2..4).for_each(|id| cluster.crash(id));
    // Two are proposed at once.
    for number in 0..4 + 2 {
        cluster.submit(0, &format!("{number}")).unwrap();
    }
    cluster.rejections.clear();
    for text in ["relayed", "one relayed too many"] {
        let relayed = cluster.request(0, text);
        cluster.inject(1, 0, Message::Request((*relayed).clone()));
    }
    cluster.run(5);
    assert_eq!(cluster.rejections, [(0, Rejection::RequestNotTaken)], "exactly one slot is reserved for relays");
}

#[test]
fn r08_an_unauthorised_client_is_refused_at_admission() {
    let mut cluster = Cluster::new(4);
    let request = cluster.request(77, "a");
    let refused = cluster.send_request(0, &request);
    assert_eq!(refused, Err(RequestRefusal::UnknownClient));
}

#[test]
fn r03_a_proposal_from_the_future_waits_and_nobody_is_suspected_for_it() {
    let mut cluster = Cluster::new(4);
    let drift = i64::try_from(cluster.config.timing.clock_drift.as_micros()).unwrap();
    cluster.nodes[0].wall_offset = drift + 300_000;
    cluster.submit(0, "a").unwrap();
    cluster.run(200);
    assert_eq!(cluster.requests_executed(1), 0, "the backups wait until the proposed time is near enough");
    cluster.run(200);
    assert!(cluster.all_executed(1), "{}", cluster.describe());
    assert!((0..4).all(|id| cluster.replica(id).view() == View(0)));
}

#[test]
fn r04_a_header_outside_the_watermarks_is_rejected() {
    let mut cluster = Cluster::new(4);
    let signer = cluster.signer(0);
    for sequence in [0, 17, u64::MAX] {
        let header = PrePrepare { view: View(0), sequence: SequenceNumber(sequence), digest: NULL_DIGEST, replica: ReplicaId(0) };
        let header = signer.sign(header).into_inner();
        cluster.inject(0, 1, Message::PrePrepare { header, body: Blob::default() });
    }
    cluster.run(5);
    let outside = cluster.rejections.iter().filter(|(id, why)| *id == 1 && *why == Rejection::OutsideWatermarks).count();
    assert_eq!(outside, 3);
}

#[test]
fn r15_a_vote_is_not_sent_before_it_is_durable() {
    let mut cluster = Cluster::new(4);
    cluster.nodes[1].sync = MS * 100;
    let prepares = |cluster: &Cluster| cluster.count_sent(|from, _, message| from == 1 && message.name() == "prepare");
    let before = cluster.nodes[1].driver.journal.len();
    cluster.submit(0, "a").unwrap();
    // The proposal arrives after 1 ms.
    cluster.run(100);
    assert_eq!(prepares(&cluster), 0, "a prepare waits for the journal");
    cluster.run(1);
    assert!(matches!(
        cluster.nodes[1].driver.journal[before..],
        [Record::Body(_), Record::PrePrepare(_), Record::FastPath, Record::Prepare(_)]
    ));
    assert!(prepares(&cluster) > 0);
}

#[test]
fn r19_pending_requests_are_limited_both_in_count_and_in_bytes() {
    let bounds = [Limits { pending_requests: 2, ..Limits::default() }, Limits { pending_bytes: 1_000, ..Limits::default() }];
    for limits in bounds {
        let mut cluster = Cluster::with_limits(4, Parameters::default(), limits);
        cluster.isolate(1, true);
        let text = "x".repeat(300);
        cluster.submit(1, &text).unwrap();
        cluster.submit(1, &text).unwrap();
        assert!(matches!(cluster.submit(1, &text), Err(RequestRefusal::Busy { .. })));
        let waiting: usize = cluster.requests.iter().take(2).map(|request| request.size()).sum();
        assert_eq!((cluster.replica(1).held().requests, cluster.replica(1).progress().request_bytes), (2, waiting));
    }
}

#[test]
fn r04_a_proposal_that_is_repeated_is_a_duplicate_and_another_one_a_conflict() {
    let mut cluster = Cluster::new(4);
    cluster.submit(0, "a").unwrap();
    cluster.run(10);
    let is_proposal = |message: &Message| matches!(message, Message::PrePrepare { .. });
    let (_, _, repeated) = cluster.sent.iter().find(|(_, to, message)| *to == 1 && is_proposal(message)).unwrap().clone();
    cluster.inject(0, 1, repeated);
    cluster.run(5);
    assert_eq!(cluster.rejections, [(1, Rejection::Duplicate)]);
    let (_, other) = signed::proposal(&mut cluster, 0, "another");
    cluster.inject(0, 1, other);
    cluster.run(5);
    assert_eq!(cluster.rejections[1], (1, Rejection::ConflictingPrePrepare));
}

#[test]
fn r06_the_own_commit_may_be_the_last_of_a_quorum() {
    let mut cluster = Cluster::new(4);
    cluster.crash(3);
    // Replica 1 prepares last, after the other commits have arrived.
    cluster.delay = Box::new(|from, to, message| match message {
        Message::Prepare { .. } if (from, to) == (2, 1) => MS * 10,
        _ => MS,
    });
    cluster.submit(0, "a").unwrap();
    cluster.run(15);
    assert_eq!([0, 1, 2].map(|id| cluster.requests_executed(id)), [1, 1, 1]);
}

#[test]
fn r06_a_commit_from_a_later_view_replaces_an_earlier_one_but_not_the_reverse() {
    let mut cluster = Cluster::new(4);
    let [early, other] = ["early", "other"].map(|text| Digest::of(text, &[]));
    let commit = |cluster: &Cluster, view, digest| Message::Commit(signed::commit(cluster, view, digest, 1));
    let mut answer = |view, digest| {
        cluster.rejections.clear();
        let message = commit(&cluster, view, digest);
        cluster.inject(1, 3, message);
        cluster.run(2);
        cluster.rejections.first().map(|(_, rejection)| *rejection)
    };
    assert_eq!(answer(1, early), None);
    assert_eq!(answer(1, early), Some(Rejection::Duplicate));
    assert_eq!(answer(2, other), None);
    assert_eq!(answer(1, early), Some(Rejection::Duplicate));
    assert_eq!(answer(2, early), Some(Rejection::ConflictingVote));
    // The commit that counts is the later one.
    for replica in [0, 2] {
        cluster.inject(replica, 3, Message::Commit(signed::commit(&cluster, 2, other, replica)));
    }
    cluster.run(5);
    let committed = |record: &Record| matches!(record, Record::Committed(certificate) if certificate.digest == other);
    assert!(cluster.nodes[3].driver.journal.iter().any(committed));
}

#[test]
fn r07_a_proposal_that_comes_after_its_commits_is_executed_at_once() {
    let mut cluster = Cluster::new(4);
    cluster.delay = Box::new(|_, to, message| match message {
        Message::PrePrepare { .. } if to == 3 => MS * 30,
        _ => MS,
    });
    cluster.drop_messages(|_, _, message| matches!(message, Message::Body(_)));
    cluster.submit(0, "a").unwrap();
    cluster.run(29);
    assert_eq!((cluster.requests_executed(0), cluster.requests_executed(3)), (1, 0));
    cluster.run(2);
    assert_eq!(cluster.requests_executed(3), 1);
}

#[test]
fn r06_a_proposal_that_contradicts_a_committed_batch_raises_an_alarm_and_gets_no_vote() {
    let mut cluster = Cluster::new(4);
    cluster.drop_messages(|_, to, message| to == 3 && matches!(message, Message::PrePrepare { .. } | Message::Body(_)));
    cluster.submit(0, "a").unwrap();
    cluster.run(10);
    let (_, other) = signed::proposal(&mut cluster, 0, "other");
    cluster.inject(0, 3, other);
    cluster.run(10);
    let alarm = Event::Alarm(Alarm::ProposalContradictsCommitted(SequenceNumber(1)));
    assert!(cluster.count_events(3, |event| *event == alarm) > 0);
    assert!(!cluster.sent.iter().any(|(from, _, message)| *from == 3 && matches!(message, Message::Prepare { .. })));
}

/// Makes replica 2 send `to` a batch that view 1 committed at sequence number 1.
fn send_later_commit(cluster: &mut Cluster, to: u32) {
    let batch = Batch::of_verified(7, vec![cluster.request(0, "later")]);
    let certificate = signed::committed(cluster, 1, batch.digest(), &[1, 2, 3]);
    cluster.inject(2, to, Message::Committed { certificate, body: batch.bytes().clone() });
}

#[test]
fn r06_an_old_primary_is_not_blamed_for_a_batch_committed_in_a_later_view() {
    let mut cluster = Cluster::new(4);
    send_later_commit(&mut cluster, 3);
    cluster.run(2);
    assert_eq!(cluster.requests_executed(3), 1);
    let (_, proposal) = signed::proposal(&mut cluster, 0, "early");
    cluster.inject(0, 3, proposal);
    cluster.run(10);
    assert_eq!(cluster.count_events(3, |event| matches!(event, Event::Alarm(_))), 0);
    assert!(!cluster.sent.iter().any(|(from, _, message)| *from == 3 && matches!(message, Message::Prepare { .. })));
}

#[test]
fn r06_an_accepted_proposal_gets_no_commit_once_another_batch_is_known_committed() {
    let mut cluster = Cluster::new(4);
    let (digest, proposal) = signed::proposal(&mut cluster, 0, "early");
    cluster.inject(0, 3, proposal);
    cluster.run(2);
    assert_eq!(cluster.count_events(3, |event| matches!(event, Event::Alarm(_))), 0);
    send_later_commit(&mut cluster, 3);
    for from in [1, 2] {
        cluster.inject(from, 3, signed::prepare_message(&cluster, 0, digest, from));
    }
    cluster.run(10);
    assert_eq!(cluster.requests_executed(3), 1);
    let votes = |of: fn(&Record) -> bool| cluster.nodes[3].driver.journal.iter().filter(|record| of(record)).count();
    assert_eq!(votes(|record| matches!(record, Record::Prepare(_))), 1);
    assert_eq!(votes(|record| matches!(record, Record::Prepared(_) | Record::Commit(_))), 0);
}

#[test]
fn r06_a_primary_does_not_propose_at_a_sequence_number_committed_in_a_later_view() {
    let mut cluster = Cluster::new(4);
    send_later_commit(&mut cluster, 0);
    cluster.run(2);
    assert_eq!(cluster.requests_executed(0), 1);
    cluster.submit(0, "another").unwrap();
    cluster.run(10);
    assert!(cluster.entered([0], 0));
    assert!(!cluster.nodes[0].driver.journal.iter().any(|record| matches!(record, Record::PrePrepare(_))));
}

#[test]
fn r19_a_backup_rejects_bodies_beyond_its_limit() {
    let mut cluster = Cluster::with(4, Parameters { checkpoint_interval: 64, ..Parameters::default() });
    cluster.config.limits.body_bytes = 40 << 10;
    cluster.reboot(3);
    cluster.run_until(500, |cluster| cluster.replica(3).non_voting_reason().is_none());
    // Replica 3 receives only proposals, so it commits nothing and frees no body.
    cluster.drop_messages(|_, to, message| to == 3 && matches!(message.name(), "prepare" | "commit" | "committed" | "body"));
    let large = "x".repeat(8 << 10);
    cluster.submit_spaced(12, 10, &large);
    assert_eq!(cluster.requests_executed(0), 12);
    assert_eq!(cluster.replica(3).held().beyond(cluster.replica(3).bounds()), None);
    let full = cluster.rejections.iter().filter(|rejection| **rejection == (3, Rejection::LogFull)).count();
    assert!(full >= 8, "only {full} proposals were rejected");
    assert!(cluster.rejections.iter().all(|(_, rejection)| rejection.is_ordinary()), "nobody misbehaves");
}

#[test]
fn r19_beside_small_requests_a_bulk_load_has_one_unexecuted_batch_and_alone_it_has_more() {
    for (has_neighbour, ordered) in [(false, 4), (true, 1)] {
        let mut cluster = Cluster::with(4, Parameters::default());
        cluster.submit_spaced(has_neighbour.into(), 5, "");
        let before = cluster.requests_executed(1);
        cluster.nodes[0].executor.stalled = true;
        (0..4).for_each(|_| cluster.submit_as(1, [0], &"x".repeat(300_000)));
        cluster.run(10);
        assert_eq!(cluster.requests_executed(1) - before, ordered);
        cluster.submit_spaced(1, 5, "");
        assert_eq!(cluster.requests_executed(1) - before, ordered + 1, "a small request passes the waiting ones");
        cluster.run(400);
        assert_eq!((cluster.requests_executed(1) - before, cluster.views()), (5, vec![0; 4]));
    }
}

#[test]
fn r19_on_long_links_a_bulk_load_need_not_wait_for_a_batch_that_may_still_be_travelling() {
    let ordered = [0, 60].map(|millis| {
        let mut cluster = Cluster::with(4, Parameters::default());
        for peer in 1..4 {
            cluster.with_replica(0, |replica, _| replica.handle_round_trip(ReplicaId(peer), millis * MS));
        }
        cluster.submit_spaced(1, 5, "");
        let before = cluster.requests_executed(1);
        cluster.nodes[0].executor.stalled = true;
        cluster.submit_as(1, [0], &"x".repeat(300_000));
        cluster.run(11);
        cluster.submit_as(1, [0], &"x".repeat(300_000));
        cluster.run(10);
        cluster.requests_executed(1) - before
    });
    assert_eq!(ordered, [1, 2]);
}
