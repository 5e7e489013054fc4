//! Tests that replicas on overloaded processors do not add to the load with statuses and retransmissions (R23).

use crate::cluster::{Cluster, MS};
use pbft_message::{Message, Parameters, SequenceNumber, Status};

/// Stalls in milliseconds. The long one gives a pause of 250 ms, which is half of the timeout.
const SHORT_STALL: u32 = 5;
const LONG_STALL: u32 = 40;
/// This stall gives a pause that is longer than the status period of an idle replica.
const EXTREME_STALL: u32 = 500;

fn set_average_stall(cluster: &mut Cluster, id: u32, stall: u32) {
    for _ in 0..50 {
        cluster.with_replica(id, |replica, now| replica.handle_stall(now, MS * stall));
    }
}

fn overloaded() -> Cluster {
    let mut cluster = Cluster::new(4);
    for id in 0..4 {
        set_average_stall(&mut cluster, id, LONG_STALL);
    }
    cluster
}

fn copies(cluster: &Cluster, kind: &str) -> usize {
    cluster.count_sent(|from, to, message| from == 2 && to == 3 && message.name() == kind)
}

/// Gives replica 2 the same status of replica 3 every 30 ms, and returns the times at which it answers with a message of `kind`.
fn answer_times(cluster: &mut Cluster, status: &Status, kind: &str) -> Vec<u64> {
    // Other statuses, and the batches that pad an idle log, would cause further answers.
    cluster.drop_messages(|_, to, _| to == 2);
    // A replica does not repeat a message that may still be in transit, so let that time pass.
    cluster.run(300);
    let mut times = Vec::new();
    for time in (0..700).step_by(30) {
        cluster.sent.clear();
        cluster.inject(3, 2, Message::Status(status.clone()));
        cluster.run(30);
        if copies(cluster, kind) > 0 {
            times.push(time);
        }
    }
    times
}

#[test]
fn r23_a_replica_sends_fewer_statuses_while_it_is_overloaded() {
    let mut cluster = Cluster::new(4);
    // Without a quorum, the request keeps the replicas from being idle.
    cluster.crash(0);
    cluster.crash(1);
    cluster.submit(2, "waiting").unwrap();
    let statuses_in_a_second = |stall| {
        set_average_stall(&mut cluster, 2, stall);
        cluster.run(500);
        cluster.sent.clear();
        cluster.run(1_000);
        copies(&cluster, "status")
    };
    assert_eq!([SHORT_STALL, LONG_STALL, SHORT_STALL, EXTREME_STALL].map(statuses_in_a_second), [10, 4, 10, 2]);
}

#[test]
fn r23_an_overloaded_replica_does_not_repeat_a_vote_that_may_be_queued() {
    let prepares = |stall| {
        let mut cluster = Cluster::new(4);
        // The peer is not overloaded, so its statuses keep showing that it lacks the vote.
        set_average_stall(&mut cluster, 2, stall);
        cluster.delay = Box::new(|_, _, message| if message.name() == "prepare" { MS * 230 } else { MS });
        cluster.submit_to_all("queued");
        cluster.run_until(400, |cluster| cluster.all_executed(1));
        copies(&cluster, "prepare")
    };
    assert_eq!([SHORT_STALL, LONG_STALL].map(prepares), [3, 1]);
}

#[test]
fn r23_overloaded_replicas_do_not_repeat_the_messages_of_a_view_change_that_may_be_queued() {
    let mut cluster = overloaded();
    cluster.delay = Box::new(|_, to, message| match message.name() {
        "view-change" => MS * 300,
        "new-view" if to == 3 => MS * 120,
        _ => MS,
    });
    cluster.crash(0);
    cluster.run_until(2_000, |cluster| cluster.entered(1..4, 1));
    assert_eq!([copies(&cluster, "view-change"), copies(&cluster, "new-view")], [1, 0]);
}

#[test]
fn r23_an_overloaded_replica_pauses_between_copies_of_a_new_view() {
    let mut cluster = overloaded();
    let in_old_view = cluster.replica(3).status();
    cluster.crash(0);
    cluster.run_until(2_000, |cluster| cluster.entered(1..4, 1));
    assert_eq!(answer_times(&mut cluster, &in_old_view, "new-view"), [0, 270, 540]);
}

#[test]
fn r23_an_overloaded_replica_waits_longer_before_it_serves_a_batch_again() {
    let served_at = |stall| {
        let mut cluster = Cluster::new(4);
        let without_batch = cluster.replica(3).status();
        cluster.submit_batches(1);
        set_average_stall(&mut cluster, 2, stall);
        answer_times(&mut cluster, &without_batch, "committed")
    };
    assert_eq!([SHORT_STALL, LONG_STALL].map(served_at), [[0, 420], [0, 660]]);
}

/// Such a replica no longer measures its stalls, so its pause would never end.
#[test]
fn r23_a_replica_that_has_stopped_voting_ignores_its_earlier_overload() {
    let mut cluster = overloaded();
    let without_batch = cluster.replica(3).status();
    cluster.submit_batches(1);
    cluster.with_replica(2, |replica, now| replica.handle_diverged(now, SequenceNumber(1)));
    assert_eq!(answer_times(&mut cluster, &without_batch, "committed"), [0, 420]);
}

#[test]
fn r23_overloaded_replicas_repair_a_lost_vote_in_the_same_view() {
    let mut cluster = overloaded();
    cluster.crash(1);
    let mut is_first = true;
    cluster
        .drop_messages(move |from, to, message| (from, to, message.name()) == (2, 3, "prepare") && std::mem::take(&mut is_first));
    cluster.submit_to_all("lost once");
    cluster.run_until(600, |cluster| cluster.all_executed(1));
    assert!(cluster.entered([0, 2, 3], 0), "{}", cluster.describe());
}

#[test]
fn r10_overload_does_not_let_a_suspicion_expire() {
    let mut cluster = Cluster::new(4);
    set_average_stall(&mut cluster, 2, EXTREME_STALL);
    cluster.drop_messages(|from, to, _| from == 0 && to == 2);
    cluster.run_until(5_000, |cluster| cluster.suspicions() > 0);
    cluster.sent.clear();
    cluster.run(750);
    assert_eq!(copies(&cluster, "pace"), 3);
}

#[test]
fn r23_an_overloaded_replica_that_is_far_behind_keeps_its_status_period() {
    let mut cluster = Cluster::with(4, Parameters { checkpoint_interval: 8, log_window: 16, ..Parameters::default() });
    cluster.drop_messages(|_, to, message| to == 2 && !["status", "stable", "pace"].contains(&message.name()));
    cluster.submit_batches(9);
    set_average_stall(&mut cluster, 2, LONG_STALL);
    cluster.run_until(1_000, |cluster| cluster.replica(2).progress().low_watermark.0 == 8);
    cluster.run(100);
    cluster.sent.clear();
    cluster.run(1_000);
    assert_eq!(copies(&cluster, "status"), 10);
}

fn relays(cluster: &Cluster) -> usize {
    cluster.count_sent(|from, to, message| (from, to, message.name()) == (1, 0, "request"))
}

#[test]
fn r02_a_backup_does_not_relay_the_later_requests_of_an_overdue_client() {
    let mut cluster = Cluster::new(4);
    cluster.delay = Box::new(|_, to, message| if to == 0 && message.name() == "request" { MS * 400 } else { MS });
    let mut relays_of_ten_requests = |pause| {
        cluster.run(pause);
        cluster.sent.clear();
        (0..10).for_each(|_| cluster.submit_as(0, 1..4, "queued"));
        cluster.run(2);
        relays(&cluster)
    };
    assert_eq!([0, 30, 40].map(&mut relays_of_ten_requests), [10, 10, 0]);
}

/// Each millisecond, client 0 sends a request to the backups only. Every fifth, client 1 sends one to the primary.
fn run_with_relayed_load(cluster: &mut Cluster, milliseconds: u64) {
    for step in 0..milliseconds {
        if step % 5 == 0 {
            let direct = cluster.request_of(1, cluster.wall(), &["direct"; 64]);
            cluster.send_request(0, &direct).unwrap();
        }
        cluster.submit_as(0, 1..4, "relayed");
        cluster.run(1);
    }
}

#[test]
fn r02_a_client_that_reaches_only_backups_catches_up_and_stays_punctual() {
    let mut cluster = Cluster::with(4, Parameters { requests_in_flight: 1024, ..Parameters::default() });
    cluster.delay = Box::new(|_, _, _| MS * 4);
    cluster.drop_messages(|_, to, message| to == 0 && message.name() == "request");
    run_with_relayed_load(&mut cluster, 100);
    cluster.clear_filter();
    run_with_relayed_load(&mut cluster, 650);
    cluster.run(40);
    assert_eq!((cluster.views(), cluster.requests_executed(1)), (vec![0; 4], 900));
}
