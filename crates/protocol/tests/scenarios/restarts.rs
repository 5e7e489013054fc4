//! Tests of journal compaction and of restarts from journals and snapshots (R9, R15).

use crate::cluster::{Cluster, MS, save_snapshot, signed};
use pbft_message::*;
use pbft_protocol::Now;
use pbft_protocol::agreement::*;
use std::cell::Cell;
use std::rc::Rc;

/// Orders four batches, which is one checkpoint interval.
fn order_four(cluster: &mut Cluster) {
    cluster.submit_batches(4);
    cluster.run(20);
}

/// The executor reports in one step that a snapshot is durable and that the next one has started.
#[test]
fn r09_a_compaction_point_is_adopted_only_once_its_snapshot_is_durable() {
    let mut cluster = Cluster::new(4);
    order_four(&mut cluster);
    cluster.with_replica(3, |replica, now| replica.handle_snapshot_started(now, SequenceNumber(4)));
    let at_four = cluster.nodes[3].executor.clone();
    order_four(&mut cluster);
    cluster.with_replica(3, |replica, now| {
        replica.handle_snapshot(now, SequenceNumber(4));
        replica.handle_snapshot_started(now, SequenceNumber(8));
    });
    cluster.run(20);
    let committed = |cluster: &Cluster| -> Vec<u64> {
        let records = cluster.nodes[3].driver.journal.iter();
        records
            .filter_map(|record| if let Record::Committed(certificate) = record { Some(certificate.sequence.0) } else { None })
            .collect()
    };
    assert_eq!(committed(&cluster), [5, 6, 7, 8], "the journal holds exactly the batches after the snapshot");
    // The snapshot at 8 is not durable. Restarted in isolation from the one at 4, the replica must replay all that it executed.
    cluster.isolate(3, true);
    cluster.crash(3);
    cluster.restart_from(3, at_four);
    cluster.run(50);
    assert_eq!(cluster.requests_executed(3), 8);
    cluster.isolate(3, false);
    cluster.with_replica(3, |replica, now| replica.handle_snapshot_started(now, SequenceNumber(8)));
    // A durable snapshot that does not belong to the newest compaction point drops no records.
    cluster.with_replica(3, |replica, now| replica.handle_snapshot(now, SequenceNumber(4)));
    cluster.run(20);
    assert!(committed(&cluster).contains(&5));
    cluster.with_replica(3, |replica, now| replica.handle_snapshot(now, SequenceNumber(8)));
    cluster.run(20);
    assert!(!committed(&cluster).contains(&8));
}

/// The primary's NEW-VIEW may be in the part of the journal that compaction drops, and not yet sent.
#[test]
fn r09_compaction_keeps_a_new_view_that_is_not_yet_sent() {
    let mut cluster = Cluster::new(4);
    order_four(&mut cluster);
    cluster.crash(0);
    let remembers = |cluster: &Cluster| {
        let mut replica = cluster.replica(1).clone();
        let now = Now { monotonic: cluster.now, wall: 0 };
        replica.handle_snapshot_started(now, SequenceNumber(4));
        let (_, rest) = replica.poll_effects().split();
        let records = rest.base().unwrap_or_default();
        !replica.is_active() && records.iter().any(|record| matches!(record, Record::NewView(own) if own.view == View(1)))
    };
    cluster.run_until(3_000, remembers);
}

#[test]
fn r09_a_replay_that_gives_another_state_than_was_signed_halts() {
    let mut cluster = Cluster::new(4);
    // No checkpoint becomes stable, so only the replica's own signed CHECKPOINT can reveal the difference.
    cluster.drop_messages(|_, _, message| matches!(message, Message::Checkpoint(_)));
    let mut other = cluster.nodes[3].executor.clone();
    other.state = signed::other_digest();
    cluster.submit_batches(4);
    cluster.crash(3);
    cluster.restart_from(3, other);
    cluster.run(50);
    assert_eq!(cluster.replica(3).halted(), Some(Alarm::ReplayDiffers(SequenceNumber(4))));
}

#[test]
fn r15_a_replica_killed_between_a_certificate_and_its_body_fetches_the_body_after_the_restart() {
    let mut cluster = Cluster::new(4);
    // Replica 3 receives votes but no body.
    cluster.drop_messages(|_, to, message| {
        to == 3 && matches!(message, Message::PrePrepare { .. } | Message::Body(_) | Message::Committed { .. })
    });
    cluster.submit(0, "a").unwrap();
    cluster.run(30);
    assert!(cluster.nodes[3].driver.journal.iter().any(|record| matches!(record, Record::Committed(_))));
    cluster.reboot(3);
    cluster.clear_filter();
    cluster.run_until(300, |cluster| cluster.requests_executed(3) == 1);
}

#[test]
fn r15_executed_batches_replay_without_peers_even_if_the_first_body_came_late() {
    let mut cluster = Cluster::with(4, Parameters { checkpoint_interval: 4, log_window: 8, ..Parameters::default() });
    let late = Rc::new(Cell::new(false));
    let open = late.clone();
    // Until `late` is set, replica 3 sees the commits but neither the first body nor a checkpoint above 8.
    cluster.filter = Box::new(move |_, to, message| match &message {
        Message::PrePrepare { header, .. } if to == 3 && header.sequence.0 == 1 => vec![],
        Message::Body(_) | Message::Committed { .. } | Message::Stable(_) if to == 3 && !open.get() => vec![],
        Message::Checkpoint(checkpoint) if to == 3 && checkpoint.sequence.0 > 8 && !open.get() => vec![],
        _ => vec![message],
    });
    cluster.submit_spaced(16, 6, "");
    let committed =
        |cluster: &Cluster| cluster.nodes[3].driver.journal.iter().filter(|r| matches!(r, Record::Committed(_))).count();
    assert_eq!((committed(&cluster), cluster.requests_executed(3)), (16, 0), "{}", cluster.describe());
    let first = cluster.sent.iter().find_map(|(_, _, message)| match message {
        Message::PrePrepare { header, body } if header.sequence.0 == 1 => Some(body.clone()),
        _ => None,
    });
    cluster.inject(0, 3, Message::Body(first.unwrap()));
    cluster.run(10);
    assert_eq!((cluster.requests_executed(3), cluster.replica(3).low_watermark().0), (16, 8), "{}", cluster.describe());
    late.set(true);
    cluster.run_until(2_000, |cluster| cluster.replica(3).low_watermark().0 == 16);
    assert_eq!(cluster.transfers, [], "it needed no state transfer");
    cluster.run(5);
    cluster.crash(3);
    cluster.isolate(3, true);
    cluster.restart(3);
    cluster.run(5);
    assert_eq!(cluster.requests_executed(3), 16);
}

#[test]
fn r15_a_replica_killed_during_a_view_change_resends_the_same_message() {
    let mut cluster = Cluster::new(4);
    cluster.drop_messages(|_, _, message| matches!(message, Message::NewView(_)));
    cluster.crash(0);
    cluster.run_until(2_000, |cluster| cluster.replica(2).view() == View(1));
    cluster.run(5);
    let wanted = |cluster: &Cluster| {
        cluster.nodes[2].driver.journal.iter().rev().find_map(|record| match record {
            Record::ViewChange(change) => Some(change.clone()),
            _ => None,
        })
    };
    let before = wanted(&cluster).unwrap();
    cluster.crash(2);
    cluster.sent.clear();
    cluster.restart(2);
    // Wait for the recovery responses.
    cluster.run(200);
    let again = cluster.sent.iter().find_map(|(from, _, message)| match message {
        Message::ViewChange(change) if *from == 2 => Some(change.clone()),
        _ => None,
    });
    assert_eq!(again, Some(before));
}

/// Replica 3 votes for the same batch in the next view before its first COMMIT is durable.
#[test]
fn r15_an_own_commit_counts_only_once_it_is_durable_for_its_view() {
    let mut cluster = Cluster::new(4);
    cluster.isolate(3, true);
    cluster.nodes[3].sync = MS * 100;
    let (digest, proposal) = signed::proposal(&mut cluster, 0, "a");
    cluster.inject(0, 3, proposal);
    for from in [1, 2] {
        cluster.inject(from, 3, signed::prepare_message(&cluster, 0, digest, from));
    }
    cluster.run(50);
    let prepared = signed::prepared(&cluster, 0, digest, &[1, 2]);
    let changes = [0, 1, 2].map(|id| signed::view_change(&cluster, 1, vec![prepared.clone()], id));
    let new_view = signed::new_view(&cluster, 1, changes.to_vec());
    cluster.inject(1, 3, Message::NewView(new_view));
    for from in [0, 2] {
        let votes =
            [signed::prepare_message(&cluster, 1, digest, from), Message::Commit(signed::commit(&cluster, 1, digest, from))];
        votes.into_iter().for_each(|vote| cluster.inject(from, 3, vote));
    }
    let commits =
        |cluster: &Cluster| cluster.nodes[3].driver.journal.iter().filter(|record| matches!(record, Record::Commit(_))).count();
    cluster.run(90);
    assert_eq!((commits(&cluster), cluster.requests_executed(3)), (1, 0));
    cluster.run(20);
    assert_eq!((commits(&cluster), cluster.requests_executed(3)), (2, 1));
}

/// View 1 omits the batch that replica 0 reports as prepared, compaction drops its body, and view 2 proposes it again.
#[test]
fn r15_a_body_dropped_by_compaction_is_journaled_again_before_a_vote() {
    let mut cluster = Cluster::new(4);
    cluster.isolate(3, true);
    let (digest, proposal) = signed::proposal(&mut cluster, 0, "a");
    cluster.inject(0, 3, proposal);
    cluster.run(5);
    let count = |cluster: &Cluster, name| {
        cluster.nodes[3].driver.journal.iter().filter(|record| format!("{record:?}").starts_with(name)).count()
    };
    assert_eq!(["Body(", "Prepare("].map(|name| count(&cluster, name)), [1, 1]);
    let prepared = signed::prepared(&cluster, 0, digest, &[2, 3]);
    let cites = |view| signed::view_change(&cluster, view, vec![prepared.clone()], 0);
    let silent = |view, id| signed::view_change(&cluster, view, vec![], id);
    let [first, second] = [vec![silent(1, 1), silent(1, 2), silent(1, 3)], vec![cites(2), silent(2, 1), silent(2, 2)]];
    let (left_out, views) = (cites(1), [signed::new_view(&cluster, 1, first), signed::new_view(&cluster, 2, second)]);
    cluster.inject(0, 3, Message::ViewChange(left_out));
    let [one, two] = views.map(Message::NewView);
    cluster.inject(1, 3, one);
    cluster.run(5);
    cluster.with_replica(3, |replica, now| save_snapshot(replica, now, SequenceNumber(0)));
    cluster.run(5);
    assert_eq!(["Body(", "Prepare("].map(|name| count(&cluster, name)), [0, 0]);
    cluster.inject(2, 3, two);
    cluster.run(5);
    assert_eq!(["Body(", "Prepare("].map(|name| count(&cluster, name)), [1, 1]);
}

#[test]
fn r15_votes_that_reached_nobody_are_sent_again_after_a_restart() {
    for lost in ["prepare", "commit"] {
        let mut cluster = Cluster::new(4);
        cluster.drop_messages(move |_, _, message| message.name() == lost);
        cluster.submit(0, "a").unwrap();
        cluster.run(20);
        for id in 1..4 {
            cluster.reboot(id);
        }
        cluster.clear_filter();
        cluster.run_until(450, |cluster| cluster.all_executed(1));
        assert_eq!(cluster.views(), [0, 0, 0, 0], "{lost}");
    }
}

/// The records that a replica would write at a compaction point for this snapshot.
fn compaction_records(cluster: &mut Cluster, id: u32, snapshot: u64) -> Vec<Record> {
    let mut replica = cluster.replica(id).clone();
    replica.handle_snapshot_started(Now { monotonic: cluster.now, wall: 0 }, SequenceNumber(snapshot));
    let (_, rest) = replica.poll_effects().split();
    rest.base().unwrap().to_vec()
}

#[test]
fn r09_compaction_keeps_all_votes_before_and_after_a_restart() {
    let mut cluster = Cluster::new(4);
    // Leave a checkpoint signed but not stable, and a view change started but not completed.
    cluster.drop_messages(|_, _, message| matches!(message, Message::Checkpoint(_) | Message::NewView(_)));
    order_four(&mut cluster);
    cluster.crash(0);
    cluster.run_until(2_000, |cluster| cluster.replica(2).view() == View(1));
    cluster.run(5);
    for _ in 0..2 {
        let records = compaction_records(&mut cluster, 2, 0);
        let count = |is: fn(&Record) -> bool| records.iter().filter(|record| is(record)).count();
        assert_eq!(count(|record| matches!(record, Record::Checkpoint(own) if own.sequence == SequenceNumber(4))), 1);
        assert_eq!(count(|record| matches!(record, Record::ViewChange(own) if own.view == View(1))), 1);
        assert_eq!(count(|record| matches!(record, Record::Prepared(_))), 4);
        assert_eq!(count(|record| matches!(record, Record::Prepare(_))), 4);
        assert_eq!(count(|record| matches!(record, Record::Commit(_))), 4);
        assert_eq!(count(|record| matches!(record, Record::Body(_))), 4);
        cluster.reboot(2);
    }
}

#[test]
fn r09_the_journal_is_not_compacted_across_a_gap_in_the_log() {
    let mut cluster = Cluster::new(4);
    (0..2).for_each(|_| order_four(&mut cluster));
    cluster.isolate(3, true);
    (0..5).for_each(|_| order_four(&mut cluster));
    cluster.isolate(3, false);
    cluster.drop_messages(|_, to, message| to == 3 && !matches!(message, Message::Stable(_) | Message::Commit(_)));
    cluster.run_until(500, |cluster| cluster.replica(3).low_watermark() == SequenceNumber(28));
    cluster.submit(0, "committed beyond the gap").unwrap();
    cluster.run(10);
    assert_eq!(cluster.requests_executed(3), 8);
    let mut replica = cluster.replica(3).clone();
    replica.handle_snapshot_started(Now { monotonic: cluster.now, wall: 0 }, SequenceNumber(4));
    assert!(replica.poll_effects().split().1.base().is_none(), "a restart would come back at 4");
}

#[test]
fn r09_repeated_failures_to_compact_raise_one_alarm() {
    let mut cluster = Cluster::new(4);
    for _ in 0..8 {
        order_four(&mut cluster);
    }
    let alarms = |cluster: &Cluster| cluster.count_events(3, |event| matches!(event, Event::Alarm(Alarm::NoBase(_))));
    let mut begin = |sequence| {
        cluster.with_replica(3, |replica, now| replica.handle_snapshot_started(now, SequenceNumber(sequence)));
        alarms(&cluster)
    };
    // The snapshot at 4 is too old to replay from. The alarm needs three failures in a row, and the one at 32 resets the count.
    assert_eq!([4, 4, 32, 4, 4, 4, 4].map(&mut begin), [0, 0, 0, 0, 0, 1, 1]);
}

#[test]
fn r09_a_restarted_primary_signs_a_checkpoint_that_it_reached_during_recovery() {
    let mut cluster = Cluster::new(4);
    cluster.crash(3);
    cluster.nodes[0].executor.stalled = true;
    cluster.submit_spaced(4, 5, "");
    cluster.run(20);
    assert_eq!((cluster.requests_executed(0), cluster.requests_executed(1)), (0, 4));
    cluster.reboot(0);
    let stable = |cluster: &Cluster| [0, 1, 2].iter().all(|id| cluster.replica(*id).low_watermark() == SequenceNumber(4));
    cluster.run_until(3_000, stable);
}

#[test]
fn r15_committed_reproposals_are_not_awaited_after_a_restart() {
    let mut cluster = Cluster::new(4);
    cluster.drop_messages(|_, _, message| matches!(message, Message::Commit(commit) if commit.view == View(0)));
    cluster.submit(0, "a").unwrap();
    cluster.run(10);
    cluster.hand_over(0);
    cluster.run(50);
    assert!(cluster.all_executed(1));
    assert_eq!((cluster.views(), cluster.replica(3).low_watermark()), (vec![1; 4], SequenceNumber(0)));
    cluster.reboot(3);
    cluster.run_until(1_000, |cluster| cluster.replica(3).non_voting_reason().is_none());
    assert_eq!(cluster.replica(3).progress().awaited, None);
}
