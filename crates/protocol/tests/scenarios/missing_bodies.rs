//! Tests of view changes in which the new primary lacks the body of a prepared batch (R12).

use crate::cluster::{Cluster, MS, signed};
use pbft_crypto::Digest;
use pbft_message::*;
use pbft_protocol::agreement::*;

/// A prepared certificate of view 0, signed by replicas 2 and 3, for a batch whose body no replica has.
fn certificate_without_body(cluster: &Cluster, number: u8) -> PreparedCertificate {
    let (view, sequence, digest) = (View(0), SequenceNumber(u64::from(number)), Digest::from_bytes([number; 32]));
    let prepare = |id: u32| {
        let vote = Prepare { view, sequence, digest, replica: ReplicaId(id) };
        (ReplicaId(id), cluster.signer(u64::from(id)).sign(vote).signature())
    };
    let pre_prepare = signed::header(cluster, 0, sequence, digest).signature();
    PreparedCertificate { view, sequence, digest, pre_prepare, prepares: vec![prepare(2), prepare(3)] }
}

/// A filter for view 0 under which only replica 3 prepares and replica 1 gets no body.
fn is_lost(to: u32, message: &Message) -> bool {
    match message {
        Message::PrePrepare { header, .. } => header.view == View(0) && to == 1,
        Message::Prepare { prepare, .. } => prepare.view == View(0) && to != 3,
        Message::Commit(commit) => commit.view == View(0),
        _ => false,
    }
}

/// A cluster in which the next primary, replica 1, lacks the body that replica 3 prepared. The first VIEW-CHANGE that it receives
/// is from the faulty replica 0, and reports `gone` other prepared batches whose bodies no replica has.
fn with_unavailable_bodies(gone: u8) -> Cluster {
    let mut cluster = Cluster::with(4, Parameters { checkpoint_interval: 128, log_window: 256, ..Parameters::default() });
    cluster.drop_messages(|_, to, message| is_lost(to, message));
    cluster.submit(0, "prepared").unwrap();
    cluster.run(20);
    cluster.crash(0);
    let certificates = (2..2 + gone).map(|number| certificate_without_body(&cluster, number)).collect();
    let change = signed::view_change(&cluster, 1, certificates, 0);
    cluster.inject(0, 1, Message::ViewChange(change));
    cluster
}

#[test]
fn r12_a_new_primary_uses_other_view_changes_if_a_body_is_unavailable() {
    let mut cluster = with_unavailable_bodies(1);
    cluster.run_until(3_000, |cluster| cluster.all_executed(1));
    assert_eq!(cluster.views(), [1, 1, 1], "{}", cluster.describe());
}

#[test]
fn r12_unavailable_bodies_do_not_block_retries_for_other_bodies() {
    let mut cluster = with_unavailable_bodies(200);
    let mut lost = false;
    cluster.filter = Box::new(move |_, to, message| match &message {
        Message::FetchBody { digest } if !lost && *digest.as_bytes() != [digest.as_bytes()[0]; 32] => {
            lost = true;
            vec![]
        }
        _ if is_lost(to, &message) => vec![],
        _ => vec![message],
    });
    cluster.run_until(3_000, |cluster| cluster.all_executed(1));
    assert_eq!(cluster.views(), [1, 1, 1], "{}", cluster.describe());
}

/// Crashes replica 0, makes the others suspect it at once, and runs until they have entered a new view.
fn leave_view_zero(cluster: &mut Cluster) {
    cluster.crash(0);
    for (from, to) in [(2, 1), (3, 1), (1, 2), (3, 2), (1, 3), (2, 3)] {
        cluster.inject(from, to, Message::Suspect { view: View(0) });
    }
    let begun = |cluster: &Cluster, id| cluster.replica(id).is_active() && cluster.replica(id).view() > View(0);
    cluster.run_until(5_000, |cluster| (1..4).all(|id| begun(cluster, id)));
}

#[test]
fn r12_a_new_primary_needs_no_body_below_its_stable_checkpoint() {
    let parameters = Parameters { checkpoint_interval: 4, log_window: 16, ..Parameters::default() };
    let mut cluster = Cluster::with_limits(4, parameters, Limits { body_bytes: 64 << 10, ..Limits::default() });
    // The checkpoint becomes stable and frees its batches while the VIEW-CHANGE messages are in transit.
    cluster.delay = Box::new(|_, _, message| match message.name() {
        "checkpoint" => MS * 100,
        "view-change" => MS * 150,
        _ => MS,
    });
    cluster.submit_spaced(4, 5, &"x".repeat(6 << 10));
    leave_view_zero(&mut cluster);
    assert_eq!(cluster.views(), [1; 3], "{}", cluster.describe());
}

#[test]
fn r12_a_new_primary_stops_waiting_for_a_body_once_a_checkpoint_covers_it() {
    let mut cluster = Cluster::new(4);
    cluster.drop_messages(|_, to, message| {
        to == 1 && matches!(message.name(), "pre-prepare" | "prepare" | "commit" | "committed" | "body" | "checkpoint")
    });
    cluster.delay = Box::new(|_, _, message| if message.name() == "checkpoint" { MS * 100 } else { MS });
    cluster.submit_spaced(4, 5, "");
    leave_view_zero(&mut cluster);
    assert_eq!(cluster.views(), [1; 3], "{}", cluster.describe());
}
