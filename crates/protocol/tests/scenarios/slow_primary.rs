//! Tests that a primary is replaced if it lets a client wait for the patience, which is 1 s, and not for shorter delays (R18).

use crate::cluster::{Cluster, MS};
use crate::timeouts::report_round_trips;
use pbft_message::*;
use pbft_protocol::agreement::*;

/// Whether no view has ended other than by rotation.
fn is_none_deposed(cluster: &Cluster) -> bool {
    cluster.alive().into_iter().all(|id| cluster.replica(id).view_change_count() == 0)
}

/// Whether at least f + 1 backups left view 0 because a request was late.
fn left_for_slowness(cluster: &Cluster) -> bool {
    let slow = |event: &Event| matches!(event, Event::ViewChange { view: View(1), reason: Reason::LateRequest });
    (1..4).filter(|id| cluster.count_events(*id, slow) == 1).count() >= cluster.genesis.weak_quorum()
}

/// Keeps client 1's request from the primary for a little more than the patience, while client 0 sends it bursts. The backups see
/// client 0's requests if `known` is set.
fn favour_one_client(cluster: &mut Cluster, known: bool, burst: usize) {
    cluster.delay = Box::new(|_, to, message| if to == 0 && matches!(message, Message::Request(_)) { MS * 1_100 } else { MS });
    cluster.submit_as(1, 1..4, "unfavoured");
    for _ in 0..21 {
        (0..burst).for_each(|_| cluster.submit_as(0, if known { 0..4 } else { 0..1 }, "favoured"));
        cluster.run(50);
    }
}

#[test]
fn r18_a_primary_that_holds_its_proposals_stays_for_its_term_or_for_the_patience() {
    let endings = [120, 350, 950, 1_050].map(|held| {
        let mut cluster = Cluster::with_exact_terms(4);
        cluster.hold_proposals(0, held);
        let tenths = cluster.serve_turn();
        cluster.run(100);
        assert!(cluster.all_executed(cluster.requests.len()), "{held} ms: {}", cluster.describe());
        (tenths, cluster.departures(3)[0].1)
    });
    assert_eq!(endings, [(60, Reason::TermOver), (60, Reason::TermOver), (60, Reason::TermOver), (10, Reason::LateRequest)]);
}

#[test]
fn r18_a_large_batch_excuses_no_wait() {
    let mut cluster = Cluster::new(4);
    cluster.hold_proposals(0, 1_050);
    cluster.submit(0, &"x".repeat(512 << 10)).unwrap();
    assert_eq!((cluster.serve_turn(), left_for_slowness(&cluster)), (10, true));
}

#[test]
fn r18_many_operations_of_one_client_are_no_excuse_for_omitting_another() {
    let mut cluster = Cluster::with(4, Parameters::default());
    cluster.drop_messages(|_, to, message| to == 0 && matches!(message, Message::Request(_)));
    cluster.submit_as(1, 1..4, "unfavoured");
    for timestamp in 1..=101 {
        let favoured = cluster.request_of(0, timestamp, &[""; 1024]);
        let _ = cluster.send_request(0, &favoured);
        cluster.run(10);
    }
    assert!(left_for_slowness(&cluster), "{:?}", cluster.events);
}

#[test]
fn r18_a_primary_that_lets_one_client_wait_while_it_serves_another_is_replaced() {
    // The cases vary whether the backups see the favoured client's requests, whether batches are full, and whether the favoured
    // client has a backlog too.
    for (known, batch_requests, burst) in [(false, 100, 4), (true, 100, 4), (false, 4, 12), (true, 4, 26)] {
        let pipeline = if batch_requests > burst { Limits::default().pipeline } else { 1 };
        let limits = Limits { batch_requests, pipeline, ..Limits::default() };
        let parameters = Parameters { checkpoint_interval: 64, log_window: 256, ..Parameters::default() };
        let mut cluster = Cluster::with_limits(4, parameters, limits);
        favour_one_client(&mut cluster, known, burst);
        assert!(left_for_slowness(&cluster), "{known}, {batch_requests}, {burst}: {:?}", cluster.events);
    }
}

#[test]
fn r18_a_large_request_in_transit_is_not_blamed_on_the_primary_or_relayed_repeatedly() {
    let mut cluster = Cluster::with(4, Parameters { checkpoint_interval: 64, log_window: 256, ..Parameters::default() });
    let is_large = |message: &Message| matches!(message, Message::Request(request) if request.size() > 1 << 19);
    cluster.delay = Box::new(move |_, to, message| if to == 0 && is_large(message) { MS * 400 } else { MS });
    let large = cluster.request(1, &"large".repeat(200_000));
    (1..4).for_each(|id| cluster.send_request(id, &large).unwrap());
    cluster.submit_batches(38);
    let copies = cluster.count_sent(|_, to, message| to == 0 && is_large(message));
    assert_eq!((cluster.views(), copies), (vec![0; 4], 1), "all backups offer it, and the primary pulls one copy");
}

/// The favoured client sends the backups a decoy with a far higher timestamp, which becomes their oldest pending request.
#[test]
fn r18_a_colluding_client_cannot_hide_that_another_is_delayed() {
    // The backups may or may not see the favoured client's other requests.
    for known in [false, true] {
        let parameters = Parameters { requests_in_flight: 16, checkpoint_interval: 64, log_window: 256, ..Parameters::default() };
        let mut cluster = Cluster::with(4, parameters);
        let decoy = cluster.request_at(0, 1 << 40, "never proposed");
        let never = Message::Request(decoy.clone().into_inner());
        cluster.drop_messages(move |_, to, message| to == 0 && *message == never);
        (1..4).for_each(|id| cluster.send_request(id, &decoy).unwrap());
        favour_one_client(&mut cluster, known, 4);
        assert!(left_for_slowness(&cluster), "{known}: {:?}", cluster.events);
    }
}

/// The primary's queue for this client is full, so it cannot accept the requests that the backups relay.
#[test]
fn r18_a_flooding_client_that_sends_some_requests_only_to_backups_causes_no_view_change() {
    let parameters = Parameters { requests_in_flight: 4, checkpoint_interval: 64, log_window: 256, ..Parameters::default() };
    let mut cluster = Cluster::with(4, parameters);
    for _ in 0..100 {
        cluster.submit_as(0, 1..4, "unfavoured");
        (0..4).for_each(|_| cluster.submit_as(0, [0], "in the way"));
        cluster.run(40);
    }
    assert!(is_none_deposed(&cluster), "{:?}", cluster.events);
}

#[test]
fn r18_occasional_pauses_cause_no_view_change() {
    let mut cluster = Cluster::new(4);
    for round in 0..40 {
        let held = if round % 12 == 0 { 300 } else { 1 };
        cluster.delay = Box::new(move |from, _, _| if from == 0 { MS * held } else { MS });
        cluster.submit_to_all(&format!("{round}"));
        cluster.run(400);
    }
    assert!(cluster.all_executed(40));
    assert!(is_none_deposed(&cluster), "{}", cluster.describe());
}

#[test]
fn r18_a_network_that_is_slow_for_all_is_not_the_primarys_fault() {
    let mut cluster = Cluster::new(4);
    cluster.delay = Box::new(|_, _, _| MS * 60);
    report_round_trips(&mut cluster, MS * 120);
    cluster.submit_spaced_to_all(200, 20);
    cluster.run(1_000);
    assert!(cluster.all_executed(200));
    assert!(is_none_deposed(&cluster), "{}", cluster.describe());
}

#[test]
fn r18_queueing_delay_is_not_the_primarys_fault() {
    let limits = Limits { batch_requests: 2, ..Limits::default() };
    let mut cluster =
        Cluster::with_limits(4, Parameters { checkpoint_interval: 64, log_window: 256, ..Parameters::default() }, limits);
    cluster.delay = Box::new(|_, _, _| MS * 5);
    for _ in 0..30 {
        for client in 0..2 {
            (0..10).for_each(|_| cluster.submit_as(client, 0..4, "one of many"));
        }
        cluster.run(100);
    }
    cluster.run(3_000);
    assert!(cluster.all_executed(600), "{}", cluster.describe());
    assert!(is_none_deposed(&cluster), "{:?}", cluster.events);
}

#[test]
fn r18_a_service_that_is_slow_for_all_is_not_the_primarys_fault() {
    let mut cluster = Cluster::with_limits(4, Parameters::default(), Limits { execution_lag: 4, ..Limits::default() });
    (0..4).for_each(|id| cluster.nodes[id].executor.stalled = true);
    for _ in 0..30 {
        // Four batches are ordered at once; then requests wait for the executors.
        for _ in 0..10 {
            cluster.submit_to_all("a");
            cluster.run(10);
        }
        for id in 0..4 {
            cluster.nodes[id as usize].executor.stalled = false;
            cluster.execute_waiting(id);
            cluster.nodes[id as usize].executor.stalled = true;
        }
    }
    assert!(cluster.requests_executed(0) >= 200, "{}", cluster.describe());
    assert!(is_none_deposed(&cluster), "{:?}", cluster.events);
}

#[test]
fn r10_a_service_that_stalls_everywhere_raises_the_patience_and_loses_no_request() {
    let outcomes = [6, 20].map(|count| {
        let mut cluster = Cluster::with_limits(4, Parameters::default(), Limits { execution_lag: 4, ..Limits::default() });
        (0..4).for_each(|id| cluster.nodes[id].executor.stalled = true);
        cluster.submit_spaced_to_all(count, 250);
        for id in 0..4 {
            cluster.nodes[id as usize].executor.stalled = false;
            cluster.execute_waiting(id);
        }
        cluster.run_until(400, |cluster| cluster.all_executed(count));
        (is_none_deposed(&cluster), cluster.replica(3).timeout_report().timeout)
    });
    assert_eq!(outcomes, [(true, 500), (false, 1_000)]);
}

#[test]
fn r10_a_slow_service_does_not_save_a_primary_that_serves_others_meanwhile() {
    // The primary serves others either continuously or just once per timeout.
    for (count, pause) in [(41, 25), (3, 500)] {
        let limits = Limits { execution_lag: 4, batch_requests: 1, ..Limits::default() };
        let mut cluster = Cluster::with_limits(4, Parameters::default(), limits);
        (1..4).for_each(|id| cluster.nodes[id].executor.stalled = true);
        cluster.drop_messages(|_, to, message| to == 0 && message.name() == "request");
        (0..3).for_each(|number| cluster.submit(0, &format!("before {number}")).unwrap());
        let left_out = cluster.request(1, "left out");
        (1..4).for_each(|id| cluster.send_request(id, &left_out).unwrap());
        for number in 0..count {
            // Each executor is always one batch behind.
            for id in 1..4 {
                cluster.nodes[id as usize].executor.stalled = false;
                cluster.execute_waiting(id);
                cluster.nodes[id as usize].executor.stalled = true;
            }
            let _ = cluster.submit(0, &format!("{number}"));
            cluster.run(pause);
        }
        assert!(!is_none_deposed(&cluster), "{count}: {}", cluster.describe());
    }
}

#[test]
fn r10_a_clients_backlog_at_the_primary_causes_no_suspicion() {
    let limits = Limits { batch_requests: 2, pipeline: 1, ..Limits::default() };
    let mut cluster = Cluster::with_limits(4, Parameters::default(), limits);
    cluster.delay = Box::new(|_, _, _| MS * 30);
    // The backups do not see these requests.
    for number in 0..20 {
        cluster.submit(0, &format!("{number}")).unwrap();
    }
    cluster.submit_to_all("last");
    cluster.run(2_000);
    assert!(cluster.all_executed(21) && is_none_deposed(&cluster), "{}", cluster.describe());
}

#[test]
fn r18_a_request_that_the_primary_dropped_is_relayed_again_even_if_execution_lags() {
    let limits = Limits { execution_lag: 4, ..Limits::default() };
    let mut cluster = Cluster::with_limits(4, Parameters::default(), limits);
    cluster.nodes[2].executor.stalled = true;
    for _ in 0..3 {
        // Drop the relay to all three peers and the first repetition to the primary.
        let mut refused = 0;
        cluster.filter = Box::new(move |from, _, message| {
            if from == 2 && message.name() == "request" && refused < 4 {
                refused += 1;
                return vec![];
            }
            vec![message]
        });
        let request = cluster.request(1, "refused");
        cluster.send_request(2, &request).unwrap();
        for _ in 0..40 {
            let _ = cluster.submit(0, "on and on");
            cluster.run(10);
        }
    }
    assert_eq!(cluster.suspicions(), 0, "{}", cluster.describe());
}

#[test]
fn r18_a_suspicion_is_withdrawn_when_nothing_is_overdue() {
    let mut cluster = Cluster::new(4);
    cluster.drop_messages(|from, _, message| from == 3 && message.name() == "request");
    cluster.submit(3, "left out").unwrap();
    cluster.run(1_000);
    assert_eq!(cluster.replica(3).progress().suspicion, Some(Reason::LateRequest));
    cluster.clear_filter();
    cluster.run(400);
    assert_eq!(cluster.replica(3).progress().suspicion, None);
}
