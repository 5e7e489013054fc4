//! Tests that a driver which breaks its contract trips the rules' assertions, and that forged certificates do not.

use crate::cluster::{Cluster, signed::*};
use pbft_message::*;
use pbft_protocol::Now;
use pbft_protocol::agreement::Action;

/// Passes replica 1 its own message as if replica 2 had sent it. A real driver cannot, because verification compares the two.
#[cfg(debug_assertions)]
fn misattribute(cluster: &mut Cluster, message: Message) {
    let verified = cluster.config.authenticator.verify_message(ReplicaId(1), message).unwrap();
    cluster.with_replica(1, |replica, now| replica.handle_message(now, ReplicaId(2), verified));
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "a replica's own PREPARE counts only through its journal (R15)")]
fn r15_an_own_prepare_that_bypasses_the_journal_trips_an_assertion() {
    let mut cluster = Cluster::new(4);
    let message = prepare_message(&cluster, 0, other_digest(), 1);
    misattribute(&mut cluster, message);
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "a replica's own VIEW-CHANGE counts only through its journal (R15)")]
fn r15_an_own_view_change_that_bypasses_the_journal_trips_an_assertion() {
    let mut cluster = Cluster::new(4);
    let message = Message::ViewChange(view_change(&cluster, 1, Vec::new(), 1));
    misattribute(&mut cluster, message);
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "no batch is executed twice (R7)")]
fn r07_an_executor_that_reports_a_batch_too_early_trips_an_assertion() {
    let mut cluster = Cluster::new(4);
    let certificate = committed(&cluster, 0, NULL_DIGEST, &[0, 2, 3]);
    let verified = cluster.config.authenticator.verify_message(ReplicaId(2), Message::Certified(certificate)).unwrap();
    cluster.with_replica(1, |replica, now| {
        replica.handle_executed(now, ONE, None);
        replica.handle_message(now, ReplicaId(2), verified)
    });
}

#[test]
fn r09_a_forged_checkpoint_before_the_last_sequence_number_ends_the_proposals() {
    let mut cluster = Cluster::new(4);
    let (sequence, digest) = (SequenceNumber(u64::MAX - 1), other_digest());
    let sign = |id: u32| {
        let replica = ReplicaId(id);
        (replica, cluster.signer(id.into()).sign(Checkpoint { sequence, digest, replica }).signature())
    };
    let certificate = StableCertificate { sequence, digest, checkpoints: (1..4).map(sign).collect() };
    let verified = cluster.config.authenticator.verify_message(ReplicaId(1), Message::Stable(certificate)).unwrap();
    let requests = [cluster.request(0, "one"), cluster.request(1, "another")];
    let now = Now::default();
    cluster.run(10);

    let mut primary = cluster.replica(0).clone();
    primary.handle_message(now, ReplicaId(1), verified).unwrap();
    assert_eq!(primary.low_watermark(), sequence);
    let mut proposed = Vec::new();
    for request in requests {
        primary.handle_request(now, request).unwrap();
        let (actions, _) = primary.poll_effects().split();
        for action in actions {
            if let Action::Broadcast(Message::PrePrepare { header, .. }) = action {
                proposed.push(header.sequence.0);
            }
        }
    }
    assert_eq!(proposed, [0; 0], "a second proposal would get the same number");
}
