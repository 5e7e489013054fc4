//! Tests of how a replica halts when its state differs from a stable checkpoint, and how it is repaired (R9).

use crate::amnesia::votes_sent_by;
use crate::cluster::{Cluster, save_snapshot};
use pbft_crypto::Digest;
use pbft_message::*;
use pbft_protocol::agreement::*;

/// A cluster in which replica 3 has a corrupt state, and halted when the checkpoint at 4 revealed it.
pub fn diverged() -> Cluster {
    let mut cluster = Cluster::new(4);
    cluster.nodes[3].executor.state = Digest::of("corrupt", &[]);
    cluster.submit_batches(4);
    cluster.run(50);
    assert_eq!(cluster.replica(3).non_voting_reason(), Some(NonVotingReason::Halted(Alarm::Diverged(SequenceNumber(4)))));
    cluster
}

#[test]
fn r09_a_replica_that_stopped_voting_does_not_vote_again_after_a_restart() {
    let mut cluster = diverged();
    cluster.reboot(3);
    assert_eq!(cluster.replica(3).halted(), Some(Alarm::Diverged(SequenceNumber(4))));
}

/// The replica would discard the batches, and may stay halted for days.
#[test]
fn r09_a_diverged_replica_is_rarely_sent_batches() {
    let mut cluster = diverged();
    cluster.submit(0, "more").unwrap();
    cluster.run(2_000);
    cluster.sent.clear();
    cluster.run(60_000);
    let served = cluster.count_sent(|_, to, message| to == 3 && message.name() == "committed");
    assert!((1..50).contains(&served), "{served}");
}

/// A cluster in which replica 3 is being repaired, and has installed the certified state but not yet saved it.
fn installed() -> Cluster {
    let mut cluster = diverged();
    cluster.crash(3);
    cluster.nodes[3].driver.journal.push(Record::Repair);
    cluster.sent.clear();
    cluster.restart(3);
    cluster.run_until(2_000, |cluster| cluster.replica(3).executed() == SequenceNumber(4));
    cluster
}

#[test]
fn r09_a_repaired_replica_votes_again_once_a_certified_state_is_durable() {
    let mut cluster = installed();
    assert_eq!(cluster.replica(3).non_voting_reason(), Some(NonVotingReason::Repairing(Alarm::Diverged(SequenceNumber(4)))));
    assert_eq!(votes_sent_by(&cluster, 3), 0, "the state is not durable yet");
    cluster.with_replica(3, |replica, now| save_snapshot(replica, now, SequenceNumber(4)));
    cluster.run(50);
    assert_eq!(
        (cluster.replica(3).non_voting_reason(), cluster.count_events(3, |event| matches!(event, Event::Repaired { .. }))),
        (None, 1)
    );
    assert!(!cluster.nodes[3].driver.journal.iter().any(|record| matches!(record, Record::Halted(_) | Record::Repair)));
    // Its vote is needed now.
    cluster.crash(2);
    cluster.submit(0, "more").unwrap();
    cluster.run_until(1_000, |cluster| cluster.requests_executed(0) == 5 && cluster.requests_executed(3) == 5);
}

#[test]
fn r09_a_repair_that_is_interrupted_goes_on_after_a_restart() {
    let mut cluster = installed();
    cluster.reboot(3);
    assert_eq!(cluster.replica(3).executed(), SequenceNumber(0), "nothing is replayed onto the old state");
    cluster.run_until(2_000, |cluster| cluster.replica(3).executed() == SequenceNumber(4));
    assert_eq!(cluster.replica(3).non_voting_reason(), Some(NonVotingReason::Repairing(Alarm::Diverged(SequenceNumber(4)))));
}

#[test]
fn r09_a_repair_is_complete_if_its_certified_snapshot_was_durable_before_a_crash() {
    let mut cluster = diverged();
    cluster.crash(3);
    cluster.nodes[3].driver.journal.push(Record::Repair);
    let certified = cluster.nodes[0].executor.clone();
    cluster.restart_from(3, certified);
    cluster.run_until(1_000, |cluster| cluster.replica(3).non_voting_reason().is_none());
    assert_eq!(cluster.count_events(3, |event| matches!(event, Event::Repaired { .. })), 1);
    assert!(cluster.nodes[3].driver.journal.contains(&Record::Repaired));
}

#[test]
fn r09_a_divergence_during_a_repair_halts_again() {
    let mut cluster = installed();
    cluster.with_replica(3, |replica, now| replica.handle_diverged(now, SequenceNumber(8)));
    cluster.with_replica(3, |replica, now| save_snapshot(replica, now, SequenceNumber(4)));
    cluster.run(50);
    assert_eq!(cluster.replica(3).non_voting_reason(), Some(NonVotingReason::Halted(Alarm::Diverged(SequenceNumber(8)))));
}

/// Like `installed`, after the recovery responses have arrived.
fn repairing() -> Cluster {
    let mut cluster = installed();
    cluster.run(500);
    cluster
}

#[test]
fn r09_a_repaired_replica_votes_for_proposals_made_during_the_repair() {
    let mut cluster = repairing();
    cluster.crash(2);
    cluster.submit(0, "needs its vote").unwrap();
    cluster.run(50);
    assert_eq!(cluster.requests_executed(0), 4);
    cluster.with_replica(3, |replica, now| save_snapshot(replica, now, SequenceNumber(4)));
    cluster.run_until(10, |cluster| cluster.requests_executed(0) == 5 && cluster.requests_executed(3) == 5);
}

#[test]
fn r09_a_repaired_replica_signs_a_checkpoint_reached_during_the_repair() {
    let mut cluster = repairing();
    cluster.drop_messages(|from, _, message| from == 1 && message.name() == "checkpoint");
    cluster.submit_batches(4);
    assert_eq!((cluster.requests_executed(3), cluster.replica(0).low_watermark()), (8, SequenceNumber(4)));
    cluster.with_replica(3, |replica, now| save_snapshot(replica, now, SequenceNumber(4)));
    cluster.run_until(10, |cluster| cluster.replica(0).low_watermark() == SequenceNumber(8));
}

#[test]
fn r10_a_replica_repaired_between_views_joins_the_view_that_others_asked_for_meanwhile() {
    let mut cluster = diverged();
    cluster.crash(3);
    let stable = cluster.replica(0).stable_certificate().map(|stable| (**stable).clone());
    let change = cluster.signer(3).sign(ViewChange { view: View(1), stable, prepared: vec![], replica: ReplicaId(3) });
    cluster.nodes[3].driver.journal.extend([Record::ViewChange(change.into_inner()), Record::Repair]);
    cluster.restart(3);
    cluster.run_until(2_000, |cluster| cluster.replica(3).executed() == SequenceNumber(4));
    // View 1 fails, and replica 2 crashes after it has wished for view 2, before it can ask for it. That view needs replica 3.
    cluster.drop_messages(|from, _, message| match message {
        Message::NewView(_) => true,
        Message::ViewChange(change) => from == 2 && change.view > View(1),
        _ => false,
    });
    cluster.hand_over(0);
    cluster.run_until(2_000, |cluster| cluster.replica(0).view() == View(2));
    cluster.crash(2);
    cluster.run(5_000);
    assert_eq!(cluster.views(), [2, 2, 1]);
    cluster.clear_filter();
    cluster.with_replica(3, |replica, now| save_snapshot(replica, now, SequenceNumber(4)));
    cluster.submit_to_all("after");
    cluster.run_until(3_000, |cluster| cluster.all_executed(5));
}

#[test]
fn r10_a_repaired_replica_joins_a_view_change_that_began_during_the_repair() {
    let mut cluster = repairing();
    cluster.crash(0);
    cluster.run(2_000);
    assert_eq!(cluster.views(), [0; 3], "two wishes are no quorum");
    cluster.with_replica(3, |replica, now| save_snapshot(replica, now, SequenceNumber(4)));
    // The others repeat their wishes every 200 ms.
    cluster.run_until(250, |cluster| cluster.entered(1..4, 1));
}

/// A halted primary orders nothing, so it must not keep its view alive with heartbeats.
#[test]
fn r09_a_primary_that_halts_is_replaced() {
    let mut cluster = Cluster::new(4);
    cluster.nodes[0].executor.state = Digest::of("corrupt", &[]);
    cluster.submit_batches(4);
    cluster.run_until(200, |cluster| cluster.replica(0).halted().is_some());
    cluster.run_until(1_000, |cluster| cluster.views()[1..] == [1, 1, 1]);
}

#[test]
fn r09_a_journal_with_withdrawn_checkpoints_opens_but_excuses_no_wrong_state() {
    let mut cluster = diverged();
    let mut executor = Cluster::new(4).nodes[3].executor.clone();
    executor.state = Digest::of("still corrupt", &[]);
    let last = cluster.replica(3).executed();
    cluster.crash(3);
    cluster.nodes[3].driver.journal.extend([Record::Withdrawn(last), Record::Repaired]);
    cluster.restart_from(3, executor);
    cluster.run(3_000);
    assert_eq!(cluster.replica(3).halted(), Some(Alarm::Diverged(SequenceNumber(4))));
}
