//! Tests that replicas leave a view together, whatever a liar wishes for (R10).

use crate::cluster::pace::wish;
use crate::cluster::{Cluster, signed};
use pbft_message::*;
use pbft_protocol::agreement::*;

#[test]
fn r10_a_replica_that_wishes_alone_keeps_voting() {
    let mut cluster = Cluster::new(4);
    cluster.cut.insert((0, 3));
    cluster.run(10_000);
    assert_eq!(cluster.replica(3).progress().suspicion, Some(Reason::NoHeartbeat));
    cluster.cut.clear();
    // Its vote is needed now.
    cluster.crash(2);
    cluster.submit_to_all("a");
    cluster.run_until(10, |cluster| cluster.all_executed(1));
    assert!(cluster.entered([0, 1, 3], 0), "{}", cluster.describe());
}

#[test]
fn r10_a_liar_that_seconds_a_wish_at_one_replica_only_strands_nobody() {
    // Replica 2 wishes. If the liar tells only that one, nothing follows. Any other repeats the wish, and so all leave.
    for (told, view) in [(2, 0), (1, 1), (0, 1)] {
        let mut cluster = Cluster::new(4);
        cluster.crash(3);
        cluster.cut.insert((0, 2));
        cluster.run(600);
        cluster.cut.clear();
        cluster.inject(3, told, wish(1));
        cluster.run(10);
        assert!(cluster.entered(0..3, view), "{told}: {}", cluster.describe());
    }
}

#[test]
fn r10_a_replica_repeats_the_wish_of_a_weak_quorum_and_leaves_for_that_of_a_quorum() {
    let mut cluster = Cluster::new(7);
    (0..6).for_each(|id| cluster.crash(id));
    let steps = [(1, 9), (2, 3), (3, 5), (4, 12)].map(|(from, view)| {
        cluster.sent.clear();
        cluster.inject(from, 6, Message::ViewChange(signed::view_change(&cluster, view, vec![], from)));
        cluster.run(2);
        let wished = cluster.sent.iter().find_map(|(.., message)| if let Message::Pace(pace) = message { pace.wish } else { None });
        (wished.map(|view| view.0), cluster.replica(6).view().0)
    });
    assert_eq!(steps, [(None, 0), (None, 0), (Some(3), 0), (Some(5), 3)]);
}

#[test]
fn r10_a_wish_does_not_fall_at_its_receiver() {
    let mut cluster = Cluster::new(4);
    for (from, message) in [(1, wish(2)), (1, wish(1)), (1, Message::Pace(Pace::default())), (2, wish(2))] {
        cluster.inject(from, 3, message);
    }
    cluster.run(1);
    assert_eq!(cluster.departures(3), [(2, Reason::TermOver)]);
}

#[test]
fn r10_a_replica_that_has_left_alone_is_rescued_when_the_others_lack_a_quorum() {
    for version in 1..=3 {
        for is_restarted in [false, true] {
            let mut cluster = Cluster::new(4).with_protocol_version(version);
            // The others learn of its view change only after they have lost their quorum.
            cluster.isolate(3, true);
            cluster.strand(3);
            cluster.run(100);
            if is_restarted {
                cluster.reboot(3);
            }
            cluster.crash(2);
            cluster.isolate(3, false);
            cluster.submit_to_all("a");
            let millis = cluster.millis_until(2_000, |cluster| cluster.all_executed(1));
            assert_eq!((millis / 100, cluster.views()), (10, vec![1; 3]), "{version}, {is_restarted}");
        }
    }
}

#[test]
fn r10_a_replica_that_has_left_alone_votes_again_in_the_next_turn() {
    for (n, id) in [(4, 3), (7, 5)] {
        let mut cluster = Cluster::with_exact_terms(n);
        cluster.strand(id);
        cluster.submit_to_all("a");
        assert_eq!(cluster.millis_until(7_000, |cluster| cluster.entered(cluster.alive(), 1)) / 100, 60);
        // Its vote is needed now.
        [0, 2].into_iter().take(cluster.genesis.max_faulty()).for_each(|id| cluster.crash(id));
        cluster.submit_to_all("b");
        cluster.run_until(100, |cluster| cluster.all_executed(2));
    }
}

#[test]
fn r10_a_liar_that_claims_to_be_stranded_changes_no_view() {
    let choices: [fn(u64) -> Vec<u32>; 3] = [|_| vec![0, 1, 2], |_| vec![1], |round| vec![(round % 3) as u32]];
    for version in [2, 3] {
        for targets in choices {
            let mut cluster = Cluster::new(4).with_protocol_version(version);
            let status = Status { view: View(1), active: false, ..cluster.replica(3).status() };
            let change = signed::view_change(&cluster, 1, vec![], 3);
            cluster.crash(3);
            for round in 0..200 {
                for to in targets(round) {
                    cluster.inject(3, to, Message::ViewChange(change.clone()));
                    cluster.inject(3, to, Message::Status(status.clone()));
                }
                cluster.run(100);
            }
            assert!(cluster.entered(0..3, 0), "{}", cluster.describe());
        }
    }
}

#[test]
fn r10_extreme_values_in_a_liars_pace_cost_only_its_own_turn() {
    let lists = [vec![ReplicaId(1); 1_000], vec![ReplicaId(u32::MAX)], (0..4).map(ReplicaId).collect()];
    for (avoided, wished) in lists.into_iter().zip([u64::MAX, 0, u64::MAX - 1]) {
        let mut cluster = Cluster::with_exact_terms(4);
        let lie = Message::Pace(Pace { wish: Some(View(wished)), avoided, declines: false, suspects: true });
        cluster.filter =
            Box::new(move |from, _, message| vec![if from == 2 && message.name() == "pace" { lie.clone() } else { message }]);
        let third = if wished == 0 { 2 } else { 3 };
        assert_eq!(cluster.turns(), [(0, 60), (1, 60), (third, 60)], "{wished}");
        assert_eq!(cluster.replica(3).view_change_count(), 0);
    }
}

#[test]
fn r10_more_than_f_wishes_for_the_last_view_cause_no_overflow() {
    for version in [2, 3] {
        let mut cluster = Cluster::new(4).with_protocol_version(version);
        for to in [0, 3] {
            cluster.inject(1, to, wish(u64::MAX));
            cluster.inject(2, to, Message::Suspect { view: View(u64::MAX) });
        }
        cluster.submit_spaced_to_all(8, 1_000);
        assert!(cluster.entered(0..4, u64::MAX), "{}", cluster.describe());
    }
}

#[test]
fn r10_a_replica_that_has_left_a_view_without_a_term_is_followed_once_that_view_is_old() {
    for version in [2, 3] {
        let mut cluster = Cluster::new(4).with_protocol_version(version);
        cluster.strand(3);
        assert_eq!(cluster.millis_until(361_000, |cluster| cluster.entered(0..4, 1)) / 1000, 359, "{version}");
    }
}
