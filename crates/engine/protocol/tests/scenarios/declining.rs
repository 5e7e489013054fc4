//! Tests of replicas that decline to lead (R10).

use crate::cluster::Cluster;
use pbft_message::{Message, Status};

fn with_declining(replicas: u64, ids: &[u32]) -> Cluster {
    let mut cluster = Cluster::new(replicas);
    for id in ids {
        cluster.with_replica(*id, |replica, _| replica.decline_to_lead());
    }
    cluster
}

#[test]
fn r10_replicas_that_decline_pass_the_office_on_without_a_timeout() {
    let mut cluster = with_declining(4, &[0, 1]);
    cluster.run_until(50, |cluster| cluster.entered(0..4, 2));
    cluster.submit_spaced_to_all(3, 1_000);
    assert!(cluster.entered(0..4, 2) && cluster.all_executed(3));
    assert_eq!(cluster.replica(3).timeout_report().causes, []);
}

#[test]
fn r10_quick_restarts_do_not_leave_the_office_with_a_replica_that_declines() {
    let mut cluster = with_declining(4, &[0]);
    for id in 1..4 {
        cluster.run_until(1_000, |cluster| cluster.entered(0..4, id.into()));
        cluster.reboot(id);
    }
    cluster.run(3_000);
    assert_eq!(cluster.views(), [5; 4]);
}

#[test]
fn r10_a_replica_that_declines_leads_until_the_others_have_a_quorum_without_it() {
    let mut cluster = with_declining(4, &[1]);
    cluster.crash(0);
    cluster.submit_spaced_to_all(3, 1_000);
    assert!(cluster.entered(1..4, 1) && cluster.all_executed(3), "{}", cluster.describe());
    cluster.restart(0);
    cluster.run_until(1_000, |cluster| cluster.entered(0..4, 2));
}

#[test]
fn r10_if_all_replicas_decline_each_round_of_views_takes_longer_whatever_a_liar_claims() {
    let mut cluster = with_declining(4, &[0, 1, 2, 3]);
    cluster.filter = Box::new(|from, _, message| match message {
        Message::Status(status) if from == 0 => vec![Message::Status(Status { asks: Some(1), ..status })],
        other => vec![other],
    });
    let views = [1_000, 9_000, 20_000].map(|millis| {
        cluster.submit_spaced_to_all(10, millis / 10);
        cluster.views()
    });
    assert_eq!(views, [[4; 4], [8; 4], [9; 4]]);
    assert!(cluster.all_executed(30));
}

#[test]
fn r10_a_replica_that_declines_first_serves_the_clients_that_its_predecessor_left_waiting() {
    let mut cluster = with_declining(4, &[1, 2, 3]);
    cluster.drop_messages(|from, _, message| from == 0 && message.name() == "pre-prepare");
    cluster.submit_to_all("ignored by replica 0");
    cluster.run_until(1_000, |cluster| cluster.replica(1).view().0 == 2);
    assert_eq!(cluster.replica(1).progress().committed.0, 1);
}
