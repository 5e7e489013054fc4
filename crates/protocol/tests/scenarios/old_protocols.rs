//! Tests of the pacemaker in protocol versions 1 and 2, where a peer may be a release that knows neither PACE nor terms (R10).
//!
//! Such a peer leaves a view once f + 1 replicas suspect its primary, with or without a SUSPECT of its own, and forgets a suspicion
//! that is not repeated. `delay_bound.rs` has the limits on a lying primary.

use crate::cluster::{Cluster, signed};
use pbft_message::*;
use pbft_protocol::agreement::*;

fn clusters() -> [Cluster; 2] {
    [1, 2].map(|version| Cluster::new(4).with_protocol_version(version))
}

/// Plays replica 3 as a release that leaves view 0, and tells only `to`.
fn old_peer_leaves(cluster: &mut Cluster, to: &[u32]) {
    let change = signed::view_change(cluster, 1, vec![], 3);
    to.iter().for_each(|to| cluster.inject(3, *to, Message::ViewChange(change.clone())));
}

fn suspects_to_old_peer(cluster: &Cluster, sender: u32) -> usize {
    cluster.count_sent(|from, to, message| (from, to) == (sender, 3) && *message == Message::Suspect { view: View(0) })
}

#[test]
fn r10_before_version_3_a_busy_primary_stays_and_no_message_is_new() {
    for mut cluster in clusters() {
        cluster.submit_spaced_to_all(60, 250);
        assert!(cluster.entered(0..4, 0), "{}", cluster.describe());
        assert_eq!(cluster.count_sent(|_, to, message| to == 1 && message.name() == "heartbeat"), 151);
        cluster.crash(0);
        cluster.run_until(510, |cluster| cluster.entered(1..4, 1));
        assert_eq!(cluster.count_sent(|_, _, message| matches!(message, Message::Pace(_) | Message::Relay(_))), 0);
    }
}

#[test]
fn r10_before_version_3_a_dead_replicas_view_is_not_skipped_but_left_at_once() {
    for mut cluster in clusters() {
        cluster.crash(1);
        cluster.run(2_000);
        cluster.hand_over(0);
        cluster.run_until(10, |cluster| cluster.entered([0, 2, 3], 2));
        assert!(matches!(cluster.departures(3)[..], [(1, _), (2, Reason::NoHeartbeat)]));
    }
}

#[test]
fn r10_the_view_change_of_an_old_peer_completes_a_quorum_of_wishes() {
    for mut cluster in clusters() {
        cluster.crash(0);
        cluster.crash(3);
        cluster.run(1_000);
        assert_eq!(cluster.views(), [0, 0]);
        assert_eq!([1, 2].map(|id| suspects_to_old_peer(&cluster, id)), [3, 3], "the old peer needs repetitions");
        old_peer_leaves(&mut cluster, &[1, 2]);
        cluster.run_until(10, |cluster| cluster.entered([1, 2], 1));
    }
}

#[test]
fn r10_an_old_peer_that_leaves_on_one_other_suspicion_is_followed_by_all() {
    for mut cluster in clusters() {
        cluster.crash(3);
        cluster.cut.insert((0, 2));
        cluster.run_until(600, |cluster| suspects_to_old_peer(cluster, 2) == 1);
        cluster.cut.clear();
        old_peer_leaves(&mut cluster, &[0, 1, 2]);
        cluster.run_until(10, |cluster| cluster.entered(0..3, 1));
    }
}

#[test]
fn r10_an_old_peer_that_has_left_alone_is_followed_once_its_vote_is_needed() {
    for mut cluster in clusters() {
        cluster.crash(3);
        old_peer_leaves(&mut cluster, &[0, 1, 2]);
        cluster.submit_spaced_to_all(10, 1_000);
        assert!(cluster.entered(0..3, 0), "{}", cluster.describe());
        cluster.crash(2);
        cluster.submit_to_all("needs the old peer");
        assert_eq!(cluster.millis_until(2_000, |cluster| cluster.entered([0, 1], 1)) / 100, 10);
    }
}

#[test]
fn r10_a_wish_that_was_lost_is_sent_again_when_it_has_a_reason_again() {
    for mut cluster in clusters() {
        // Replicas 2 and 3 wish unheard, and then find the primary alive.
        cluster.drop_messages(|from, to, message| message.name() == "suspect" || (from == 0 && to >= 2));
        cluster.run(600);
        cluster.drop_messages(|_, _, message| message.name() == "suspect");
        cluster.run(1_000);
        cluster.clear_filter();
        cluster.crash(0);
        cluster.run_until(510, |cluster| cluster.entered(1..4, 1));
    }
}
