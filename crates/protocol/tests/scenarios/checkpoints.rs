//! Tests of how a replica handles individual CHECKPOINT messages (R9).

use crate::cluster::{Cluster, signed::other_digest};
use pbft_crypto::Digest;
use pbft_message::*;
use pbft_protocol::agreement::*;

fn checkpoint(cluster: &Cluster, sequence: u64, digest: Digest, replica: u32) -> Message {
    let body = Checkpoint { sequence: SequenceNumber(sequence), digest, replica: ReplicaId(replica) };
    Message::Checkpoint(cluster.signer(u64::from(replica)).sign(body).into_inner())
}

/// Delivers a message to replica 3 and returns its rejection, if any.
fn deliver(cluster: &mut Cluster, message: Message, from: u32) -> Option<Rejection> {
    cluster.rejections.clear();
    cluster.inject(from, 3, message);
    cluster.run(2);
    cluster.rejections.iter().find(|(replica, _)| *replica == 3).map(|(_, rejection)| *rejection)
}

fn with_replica_3_isolated() -> Cluster {
    let mut cluster = Cluster::new(4);
    cluster.isolate(3, true);
    cluster
}

#[test]
fn r17_two_checkpoints_of_one_replica_raise_an_alarm() {
    let mut cluster = with_replica_3_isolated();
    let (one, other) = (Digest::of("one", &[]), other_digest());
    let [first, again] = [one, one].map(|digest| checkpoint(&cluster, 4, digest, 1));
    assert_eq!(deliver(&mut cluster, first, 1), None);
    assert_eq!(deliver(&mut cluster, again, 1), Some(Rejection::Duplicate));
    assert!(!cluster.events.iter().any(|(_, event)| matches!(event, Event::Alarm(_))));
    let second = checkpoint(&cluster, 4, other, 1);
    assert_eq!(deliver(&mut cluster, second, 1), Some(Rejection::ConflictingVote));
    let alarm = Event::Alarm(Alarm::TwoCheckpoints(SequenceNumber(4), ReplicaId(1)));
    assert_eq!(cluster.count_events(3, |event| *event == alarm), 1);
}

#[test]
fn r09_a_checkpoint_must_be_at_a_multiple_of_the_interval_above_the_low_watermark() {
    let mut cluster = Cluster::new(4);
    cluster.submit_batches(4);
    assert_eq!(cluster.replica(3).low_watermark(), SequenceNumber(4));
    cluster.isolate(3, true);
    for (sequence, answer) in [(4, Some(Rejection::Stale)), (6, Some(Rejection::OutsideWatermarks)), (8, None), (20, None)] {
        let message = checkpoint(&cluster, sequence, other_digest(), 1);
        assert_eq!(deliver(&mut cluster, message, 1), answer, "at {sequence}");
    }
}

#[test]
fn r09_a_weak_quorum_beyond_the_log_tells_a_replica_that_it_is_behind() {
    let mut cluster = with_replica_3_isolated();
    cluster.run(1_000);
    let sent_status = |cluster: &Cluster| cluster.sent.iter().any(|(from, _, message)| *from == 3 && message.name() == "status");
    cluster.cut.clear();
    cluster.cut.extend([(0, 3), (1, 3), (2, 3)]);
    cluster.sent.clear();
    let beyond = |cluster: &Cluster, sequence, replica| checkpoint(cluster, sequence, other_digest(), replica);
    // Wait for a periodic status, so that the next one can only have been triggered by the checkpoints.
    cluster.run_until(1_000, sent_status);
    cluster.sent.clear();
    for (sequence, answer) in [(24, None), (24, Some(Rejection::Duplicate)), (20, Some(Rejection::Duplicate)), (28, None)] {
        let message = beyond(&cluster, sequence, 1);
        assert_eq!(deliver(&mut cluster, message, 1), answer, "at {sequence}");
    }
    assert!(!sent_status(&cluster), "a single replica may be faulty");
    let message = beyond(&cluster, 20, 2);
    assert_eq!(deliver(&mut cluster, message, 2), None);
    assert!(sent_status(&cluster));
}

#[test]
fn r09_checkpoints_beyond_the_log_count_once_the_window_reaches_them() {
    let mut cluster = with_replica_3_isolated();
    for replica in [0, 1, 2] {
        let message = checkpoint(&cluster, 20, other_digest(), replica);
        assert_eq!(deliver(&mut cluster, message, replica), None);
    }
    assert_eq!(cluster.replica(3).low_watermark(), SequenceNumber(0));
    for replica in [0, 1, 2] {
        let message = checkpoint(&cluster, 4, other_digest(), replica);
        assert_eq!(deliver(&mut cluster, message, replica), None);
    }
    assert_eq!(cluster.replica(3).low_watermark(), SequenceNumber(20));
    let stable: Vec<u64> = cluster
        .events
        .iter()
        .filter_map(|(id, event)| match event {
            Event::StableCheckpoint { sequence } if *id == 3 => Some(sequence.0),
            _ => None,
        })
        .collect();
    assert_eq!(stable, [4, 20]);
}

#[test]
fn r19_checkpoint_messages_are_freed_once_stable() {
    let mut cluster = Cluster::new(4);
    cluster.submit_batches(8);
    assert_eq!(cluster.replica(3).low_watermark(), SequenceNumber(8));
    assert_eq!([0, 1, 2, 3].map(|id| cluster.replica(id).held().checkpoints), [0; 4]);
}
