//! Tests that a replica which sends contradictory messages to one correct replica is caught (R17), in either order and wherever
//! the first message is held: in the log, a certificate, a VIEW-CHANGE or a NEW-VIEW, also after a view change or restart.

use crate::cluster::signed::*;
use crate::cluster::*;
use pbft_crypto::Digest;
use pbft_message::*;
use pbft_protocol::agreement::Record;

/// The replica that receives both messages. The others get the evidence from it.
const OBSERVER: u32 = 2;

/// A cluster that has executed one batch, at sequence number 1 in view 0. Its certificates name replicas 0, 1 and 2.
fn one_executed() -> (Cluster, Digest) {
    let mut cluster = Cluster::new(4);
    cluster.prevent_fast_commits();
    cluster.submit(0, "a").unwrap();
    cluster.run(50);
    assert!(cluster.all_executed(1));
    let digest = cluster.nodes[2].executor.executed[0];
    (cluster, digest)
}

/// Like `one_executed`, followed by a change to view 1 because the primary crashed and restarted.
fn one_executed_and_a_view_change() -> (Cluster, Digest) {
    let (mut cluster, digest) = one_executed();
    cluster.crash(0);
    cluster.submit_to_all("b");
    cluster.run_until(3_000, |cluster| cluster.all_executed(2));
    cluster.restart(0);
    cluster.run(300);
    assert!(cluster.alive().iter().all(|id| cluster.replica(*id).view() == View(1) && cluster.evidence(*id).is_empty()));
    (cluster, digest)
}

fn restart(cluster: &mut Cluster, id: u32) {
    cluster.reboot(id);
    cluster.run(100);
}

/// Restarts the observer and gives it a quorum of empty recovery responses, and nothing else.
fn restart_alone(cluster: &mut Cluster) {
    cluster.reboot(OBSERVER);
    let asked = cluster.replica(OBSERVER).status().asks.unwrap();
    for from in [0, 1] {
        deliver(cluster, from, Message::Witness(Box::new(RecoveryResponse { asked, votes: Votes::default() })));
    }
}

/// Makes the observer leave `view`, by giving it a weak quorum of suspicions.
fn leave_view(cluster: &mut Cluster, view: u64) {
    cluster.with_replica(OBSERVER, |replica, now| {
        for from in [0, 1] {
            replica.handle_message(now, ReplicaId(from), VerifiedMessage::Suspect { view: View(view) }).unwrap();
        }
    });
}

/// A backup other than the observer whose commit is in the observer's commit certificate.
fn certified_committer(cluster: &Cluster) -> u32 {
    let journal = &cluster.nodes[OBSERVER as usize].driver.journal;
    let found = journal.iter().find_map(|record| match record {
        Record::Committed(certificate) => Some(&certificate.commits),
        _ => None,
    });
    found.unwrap().iter().map(|(signer, _)| signer.0).find(|signer| *signer != OBSERVER && *signer != 0).unwrap()
}

fn deliver(cluster: &mut Cluster, from: u32, message: Message) {
    cluster.inject(from, OBSERVER, message);
    cluster.run(5);
}

/// Asserts that the observer holds exactly this evidence, journaled it once and sent it once to each peer, and that all peers
/// hold it. Repeating the second message must change nothing.
fn assert_caught(mut cluster: Cluster, faulty: u32, kind: EvidenceKind, second: (u32, Message), case: &str) {
    cluster.run(20);
    assert_eq!(cluster.evidence(OBSERVER), [(faulty, kind)], "{case}");
    let (from, message) = second;
    deliver(&mut cluster, from, message);
    cluster.run(20);
    assert_eq!(cluster.evidence(OBSERVER), [(faulty, kind)], "{case}");
    let journal = &cluster.nodes[OBSERVER as usize].driver.journal;
    assert_eq!(journal.iter().filter(|record| matches!(record, Record::Evidence(_))).count(), 1, "{case}");
    for id in (0..4).filter(|id| *id != OBSERVER) {
        assert!(cluster.evidence(id).contains(&(faulty, kind)), "{case}: {id} did not get the evidence");
        let copies =
            cluster.count_sent(|from, to, message| (from, to) == (OBSERVER, id) && matches!(message, Message::Evidence(_)));
        assert_eq!(copies, 1, "{case}");
    }
    let authenticator = cluster.config.authenticator.clone();
    for piece in cluster.replica(OBSERVER).evidence() {
        let file = codec::encode(&**piece);
        authenticator.verify_evidence(codec::decode(&file).unwrap()).unwrap();
    }
}

/// Delivers an offending message from the faulty replica, and asserts that it is caught.
fn offend(mut cluster: Cluster, faulty: u32, kind: EvidenceKind, message: Message, case: &str) {
    deliver(&mut cluster, faulty, message.clone());
    assert_caught(cluster, faulty, kind, (faulty, message), case);
}

#[test]
fn r17_two_pre_prepares_are_caught_wherever_the_first_one_is_held() {
    let kind = EvidenceKind::TwoPrePrepares;
    for (changes_view, restarts) in [(false, false), (false, true), (true, false), (true, true)] {
        // The first is in the log, or in a certificate once the view has changed.
        let (mut cluster, _) = if changes_view { one_executed_and_a_view_change() } else { one_executed() };
        if restarts {
            restart(&mut cluster, OBSERVER);
        }
        let (_, offending) = proposal(&mut cluster, 0, "other");
        offend(cluster, 0, kind, offending, &format!("view change: {changes_view}, restart: {restarts}"));
    }

    let (mut cluster, digest) = one_executed_and_a_view_change();
    let (_, offending) = proposal(&mut cluster, 1, "other");
    deliver(&mut cluster, 1, offending.clone());
    assert!(cluster.replica(OBSERVER).evidence().iter().any(|piece| match &**piece {
        Evidence::PrePrepares(first, _) => first.digest == digest,
        _ => false,
    }));
    assert_caught(cluster, 1, kind, (1, offending), "the first is in O of the new-view");
}

#[test]
fn r17_an_equivocation_is_detected_from_prepares_in_any_order() {
    let kind = EvidenceKind::TwoPrePrepares;
    let quiet = || {
        let mut cluster = Cluster::new(4);
        cluster.isolate(OBSERVER, true);
        cluster
    };
    let proposals = |cluster: &mut Cluster| {
        let (first, proposal) = proposal(cluster, 0, "a");
        let other = prepare_message(cluster, 0, other_digest(), 3);
        (first, proposal, other)
    };
    let join = |cluster: &mut Cluster| {
        cluster.isolate(OBSERVER, false);
        for peer in (0..4).filter(|peer| *peer != OBSERVER) {
            cluster.with_replica(OBSERVER, |replica, now| replica.handle_peer_up(now, ReplicaId(peer)));
        }
    };
    let mut cluster = quiet();
    let (_, proposal, other) = proposals(&mut cluster);
    deliver(&mut cluster, 0, proposal);
    deliver(&mut cluster, 3, other.clone());
    assert_eq!(cluster.evidence(OBSERVER), [(0, kind)], "the pre-prepare, then the prepare");

    let mut cluster = quiet();
    let (_, proposal, other) = proposals(&mut cluster);
    deliver(&mut cluster, 3, other);
    assert_eq!(cluster.evidence(OBSERVER), []);
    deliver(&mut cluster, 0, proposal);
    assert_eq!(cluster.evidence(OBSERVER), [(0, kind)], "the prepare, then the pre-prepare");

    let mut cluster = quiet();
    let (first, _, other) = proposals(&mut cluster);
    let prepare = prepare_message(&cluster, 0, first, 1);
    deliver(&mut cluster, 1, prepare);
    deliver(&mut cluster, 3, other);
    assert_eq!(cluster.evidence(OBSERVER), [(0, kind)], "two prepares, and no pre-prepare");
    join(&mut cluster);
    cluster.run(50);
    assert!((0..4).all(|id| cluster.evidence(id) == [(0, kind)]), "the observer spreads it after reconnecting");

    let mut cluster = quiet();
    let (first, _, _) = proposals(&mut cluster);
    let prepare = prepare_message(&cluster, 0, first, 1);
    let Message::Prepare { prepare: other, .. } = prepare_message(&cluster, 0, other_digest(), 3) else { panic!() };
    let unsigned = prepare_message(&cluster, 0, first, 1);
    let Message::Prepare { pre_prepare: wrong, .. } = unsigned else { panic!() };
    deliver(&mut cluster, 1, prepare);
    deliver(&mut cluster, 3, Message::Prepare { prepare: other, pre_prepare: wrong });
    assert_eq!(cluster.evidence(OBSERVER), [], "a signature that is not the primary's accuses nobody");
}

#[test]
fn r17_two_pre_prepares_are_caught_when_a_view_change_or_new_view_brings_the_second() {
    let kind = EvidenceKind::TwoPrePrepares;
    // Replica 3 reports a certificate for another digest, signed by the primary, replica 1 and itself.
    let (mut cluster, _) = one_executed();
    let certificate = prepared(&cluster, 0, other_digest(), &[1, 3]);
    let change = Message::ViewChange(view_change(&cluster, 1, vec![certificate], 3));
    deliver(&mut cluster, 3, change);
    let found = cluster.evidence(OBSERVER);
    assert!(found.contains(&(0, kind)) && found.contains(&(1, EvidenceKind::TwoPrepares)), "{found:?}");

    // A proposal for view 1 arrives before a NEW-VIEW whose pre-prepares contradict it.
    let mut cluster = Cluster::new(4);
    cluster.isolate(OBSERVER, true);
    leave_view(&mut cluster, 0);
    assert_eq!(cluster.replica(OBSERVER).view(), View(1));
    let (_, early) = proposal(&mut cluster, 1, "other");
    deliver(&mut cluster, 1, early);
    let certificate = prepared(&cluster, 0, NULL_DIGEST, &[1, 3]);
    let changes = [0, 1, 3].map(|id| view_change(&cluster, 1, vec![certificate.clone()], id)).to_vec();
    let second = Message::NewView(new_view(&cluster, 1, changes));
    deliver(&mut cluster, 1, second);
    assert_eq!(cluster.evidence(OBSERVER), [(1, kind)]);
}

#[test]
fn r17_two_prepares_are_caught_wherever_the_first_one_is_held() {
    let kind = EvidenceKind::TwoPrepares;
    let conflicting_vote = |cluster: &Cluster, digest: Digest| Message::Prepare {
        prepare: prepare(cluster, 0, other_digest(), 1),
        pre_prepare: header(cluster, 0, ONE, digest).signature(),
    };
    let (cluster, digest) = one_executed();
    let offending = conflicting_vote(&cluster, digest);
    offend(cluster, 1, kind, offending, "the first is in the log");

    let mut cluster = Cluster::new(4);
    let offending = conflicting_vote(&cluster, Digest::ZERO);
    deliver(&mut cluster, 1, offending.clone());
    cluster.submit(0, "a").unwrap();
    cluster.run(50);
    assert_caught(cluster, 1, kind, (1, offending), "the conflicting vote came first");

    let (mut cluster, digest) = one_executed();
    restart(&mut cluster, OBSERVER);
    let offending = conflicting_vote(&cluster, digest);
    offend(cluster, 1, kind, offending, "the first is in the certificate of the restarted replica");

    let (cluster, digest) = one_executed_and_a_view_change();
    let offending = conflicting_vote(&cluster, digest);
    offend(cluster, 1, kind, offending, "the first is in a view-change, and its view was left");

    let (mut cluster, digest) = one_executed();
    let offending = conflicting_vote(&cluster, digest);
    restart(&mut cluster, OBSERVER);
    let own = prepared(&cluster, 0, digest, &[1, 3]);
    let change = Message::ViewChange(view_change(&cluster, 1, vec![own], 3));
    deliver(&mut cluster, 3, change);
    offend(cluster, 1, kind, offending, "the first is in another replica's view-change");
}

#[test]
fn r17_two_commits_are_caught_wherever_the_first_one_is_held() {
    let kind = EvidenceKind::TwoCommits;
    let conflicting_vote = |cluster: &Cluster, faulty: u32| Message::Commit(commit(cluster, 0, other_digest(), faulty));
    let (cluster, _) = one_executed();
    let offending = conflicting_vote(&cluster, 3);
    offend(cluster, 3, kind, offending, "the first is in the log");

    let mut cluster = Cluster::new(4);
    let offending = conflicting_vote(&cluster, 3);
    deliver(&mut cluster, 3, offending.clone());
    cluster.submit(0, "a").unwrap();
    cluster.run(50);
    assert_caught(cluster, 3, kind, (3, offending), "the conflicting vote came first");

    let (mut cluster, _) = one_executed();
    restart(&mut cluster, OBSERVER);
    let faulty = certified_committer(&cluster);
    let offending = conflicting_vote(&cluster, faulty);
    offend(cluster, faulty, kind, offending, "the first is in the commit certificate of the restarted replica");

    let (cluster, _) = one_executed_and_a_view_change();
    let faulty = certified_committer(&cluster);
    let offending = conflicting_vote(&cluster, faulty);
    offend(cluster, faulty, kind, offending, "the view was left");

    let mut cluster = Cluster::new(4);
    let offending = conflicting_vote(&cluster, 3);
    deliver(&mut cluster, 3, offending.clone());
    let (digest, proposal) = proposal(&mut cluster, 0, "a");
    let Message::PrePrepare { body, .. } = proposal else { panic!() };
    let certificate = committed(&cluster, 0, digest, &[0, 1, 3]);
    deliver(&mut cluster, 0, Message::Committed { certificate, body });
    assert_caught(cluster, 3, kind, (3, offending), "the second is in a certificate that a peer sends");
}

#[test]
fn r17_two_view_changes_are_caught_wherever_the_first_one_is_held() {
    let kind = EvidenceKind::TwoViewChanges;
    let mut cluster = Cluster::new(4);
    let change =
        |cluster: &Cluster, view: u64, prepared: &[PreparedCertificate], id: u32| view_change(cluster, view, prepared.to_vec(), id);
    let certificate = prepared(&cluster, 0, NULL_DIGEST, &[1, 2]);
    let (with, without) = (change(&cluster, 1, std::slice::from_ref(&certificate), 3), change(&cluster, 1, &[], 3));
    deliver(&mut cluster, 3, Message::ViewChange(with.clone()));
    deliver(&mut cluster, 3, Message::ViewChange(without.clone()));
    assert_caught(cluster, 3, kind, (3, Message::ViewChange(without.clone())), "both arrived directly");

    // One VIEW-CHANGE arrives directly and the other inside a NEW-VIEW: in both orders, then with a restart in between.
    let made = |cluster: &Cluster| {
        let mut changes = vec![change(cluster, 1, &[], 0), change(cluster, 1, &[], 1), without.clone()];
        changes.sort_by_key(|change| change.replica);
        Message::NewView(new_view(cluster, 1, changes))
    };
    let mut cluster = Cluster::new(4);
    deliver(&mut cluster, 3, Message::ViewChange(with.clone()));
    let second = made(&cluster);
    deliver(&mut cluster, 1, second);
    cluster.run(20);
    assert_eq!(cluster.evidence(OBSERVER), [(3, kind)], "the second is in a new-view");

    let mut cluster = Cluster::new(4);
    let first = made(&cluster);
    deliver(&mut cluster, 1, first.clone());
    deliver(&mut cluster, 3, Message::ViewChange(with.clone()));
    assert_eq!(cluster.evidence(OBSERVER), [(3, kind)], "the first is in the new-view");

    let mut cluster = Cluster::new(4);
    deliver(&mut cluster, 1, first);
    cluster.run(5);
    restart_alone(&mut cluster);
    deliver(&mut cluster, 3, Message::ViewChange(with));
    assert_eq!(cluster.evidence(OBSERVER), [(3, kind)], "the first is in the new-view that a restarted replica entered");
}

#[test]
fn r17_two_new_views_are_caught_wherever_the_first_one_is_held() {
    let kind = EvidenceKind::TwoNewViews;
    let mut cluster = Cluster::new(4);
    let of = |cluster: &Cluster, view, ids: [u32; 3]| {
        let changes = ids.map(|id| view_change(cluster, view, vec![], id)).to_vec();
        Message::NewView(new_view(cluster, view, changes))
    };
    let (first, second) = (of(&cluster, 1, [0, 1, 2]), of(&cluster, 1, [0, 1, 3]));
    deliver(&mut cluster, 1, first.clone());
    deliver(&mut cluster, 1, second.clone());
    assert_eq!(cluster.evidence(OBSERVER), [(1, kind)], "the first was entered");

    let mut cluster = Cluster::new(4);
    deliver(&mut cluster, 1, first.clone());
    restart_alone(&mut cluster);
    deliver(&mut cluster, 1, second.clone());
    assert_eq!(cluster.evidence(OBSERVER), [(1, kind)], "the first was entered before a restart");

    let mut cluster = Cluster::new(4);
    deliver(&mut cluster, 1, first.clone());
    leave_view(&mut cluster, 1);
    assert!(!cluster.replica(OBSERVER).is_active() && cluster.replica(OBSERVER).view() == View(2));
    deliver(&mut cluster, 1, second.clone());
    assert_eq!(cluster.evidence(OBSERVER), [(1, kind)], "the view of both is left");

    let mut cluster = Cluster::new(4);
    [(1, first.clone()), (3, of(&cluster, 3, [0, 1, 3]))]
        .into_iter()
        .for_each(|(from, opened)| deliver(&mut cluster, from, opened));
    assert!(cluster.entered([OBSERVER], 3));
    deliver(&mut cluster, 1, second.clone());
    assert_eq!(cluster.evidence(OBSERVER), [(1, kind)], "a higher view is entered");

    let mut cluster = Cluster::new(4);
    let changes = (0..3).map(|id| view_change(&cluster, 1, vec![], id)).collect();
    let false_new_view = signed_new_view(&cluster, 1, changes, vec![header(&cluster, 1, ONE, NULL_DIGEST)]);
    deliver(&mut cluster, 1, Message::NewView(false_new_view));
    deliver(&mut cluster, 1, first);
    assert_eq!(cluster.evidence(OBSERVER), [(1, EvidenceKind::FalseNewView), (1, kind)], "the first was refused");
}

#[test]
fn r17_a_view_change_that_hides_a_commit_is_caught_wherever_both_are_held() {
    let kind = EvidenceKind::HiddenPrepared;
    let hiding = |cluster: &Cluster, id: u32| view_change(cluster, 1, vec![], id);
    let (cluster, _) = one_executed();
    let change = Message::ViewChange(hiding(&cluster, 3));
    offend(cluster, 3, kind, change, "the commit is in the log");

    let (mut cluster, _) = one_executed();
    restart(&mut cluster, OBSERVER);
    let faulty = certified_committer(&cluster);
    let change = Message::ViewChange(hiding(&cluster, faulty));
    deliver(&mut cluster, faulty, change.clone());
    cluster.run(20);
    assert_eq!(cluster.evidence(OBSERVER), [(faulty, kind)], "the commit is in the certificate of the restarted replica");

    // Reporting only a certificate from an older view also hides the commit.
    let cluster = Cluster::new(4);
    let digest = other_digest();
    let reports = |view| view_change(&cluster, 3, vec![prepared(&cluster, view, digest, &[1, 2, 3])], 3);
    let committed_in = |view| *commit(&cluster, view, digest, 3);
    assert!(reports(0).hides(&committed_in(1)) && !reports(1).hides(&committed_in(1)) && !reports(1).hides(&committed_in(0)));

    let mut cluster = Cluster::new(4);
    let change = Message::ViewChange(hiding(&cluster, 3));
    deliver(&mut cluster, 3, change);
    cluster.submit(0, "a").unwrap();
    cluster.run(50);
    let late = Message::Commit(commit(&cluster, 0, cluster.nodes[2].executor.executed[0], 3));
    assert_caught(cluster, 3, kind, (3, late), "the view-change came first");

    let mut cluster = Cluster::new(4);
    let change = Message::ViewChange(hiding(&cluster, 3));
    deliver(&mut cluster, 3, change);
    let (digest, proposal) = proposal(&mut cluster, 0, "a");
    let Message::PrePrepare { body, .. } = proposal else { panic!() };
    let certificate = committed(&cluster, 0, digest, &[0, 1, 3]);
    let second = Message::Committed { certificate, body };
    deliver(&mut cluster, 0, second.clone());
    assert_caught(cluster, 3, kind, (0, second), "the view-change came first, the commit in a certificate");

    let (mut cluster, digest) = one_executed();
    let certificate = prepared(&cluster, 0, digest, &[1, 2]);
    let honest = |id: u32| view_change(&cluster, 1, vec![certificate.clone()], id);
    let changes = vec![honest(0), honest(1), hiding(&cluster, 3)];
    let second = Message::NewView(new_view(&cluster, 1, changes));
    deliver(&mut cluster, 1, second);
    assert_eq!(cluster.evidence(OBSERVER), [(3, kind)], "the view-change is in a new-view");
    restart(&mut cluster, OBSERVER);

    let mut cluster = Cluster::new(4);
    let honest = |id: u32| view_change(&cluster, 1, vec![], id);
    let changes = vec![honest(0), honest(1), hiding(&cluster, 3)];
    let first = Message::NewView(new_view(&cluster, 1, changes));
    deliver(&mut cluster, 1, first);
    restart_alone(&mut cluster);
    let second = Message::Commit(commit(&cluster, 0, other_digest(), 3));
    deliver(&mut cluster, 3, second);
    assert_eq!(cluster.evidence(OBSERVER), [(3, kind)], "the view-change is in the new-view of a restarted replica");
}

#[test]
fn r17_an_invalid_batch_is_evidence_in_any_view_and_at_any_sequence_number() {
    let kind = EvidenceKind::InvalidBatch;
    let forged = |cluster: &mut Cluster| {
        let mut bytes = codec::encode(&(0_u64, vec![cluster.request(0, "a").into_inner()]));
        *bytes.last_mut().unwrap() ^= 1;
        Blob::from(bytes)
    };
    let at = |cluster: &mut Cluster, sequence: u64| {
        let body = forged(cluster);
        let header = header(cluster, 0, SequenceNumber(sequence), batch_digest(&body));
        Message::PrePrepare { header, body }
    };
    for (sequence, case) in [(2, "in the window"), (1_000_000, "beyond the window")] {
        let (mut cluster, _) = one_executed();
        let offending = at(&mut cluster, sequence);
        offend(cluster, 0, kind, offending, case);
    }
    let (mut cluster, _) = one_executed_and_a_view_change();
    let offending = at(&mut cluster, 3);
    deliver(&mut cluster, 0, offending.clone());
    assert_eq!(cluster.replica(OBSERVER).view(), View(1), "evidence from an old view causes no view change");
    assert_caught(cluster, 0, kind, (0, offending), "of a view that was left");
}

#[test]
fn r17_a_false_new_view_is_evidence_in_any_view() {
    let kind = EvidenceKind::FalseNewView;
    let false_new_view = |cluster: &Cluster, view: u64| {
        let changes = (0..3).map(|id| view_change(cluster, view, vec![], id)).collect();
        let invented = vec![header(cluster, view, ONE, other_digest())];
        Message::NewView(signed_new_view(cluster, view, changes, invented))
    };
    // Nothing may be committed, or the empty VIEW-CHANGE messages would be evidence themselves.
    let cluster = Cluster::new(4);
    let offending = false_new_view(&cluster, 5);
    offend(cluster, 1, kind, offending, "for a future view");

    let mut cluster = Cluster::new(4);
    let genuine = Message::NewView(new_view(&cluster, 5, (0..3).map(|id| view_change(&cluster, 5, vec![], id)).collect()));
    deliver(&mut cluster, 1, genuine);
    assert_eq!(cluster.replica(OBSERVER).view(), View(5));
    let offending = false_new_view(&cluster, 1);
    deliver(&mut cluster, 1, offending);
    assert_eq!(cluster.evidence(OBSERVER), [(1, kind)], "of a view that was left");
    assert_eq!(cluster.replica(OBSERVER).view(), View(5));
}

#[test]
fn r17_one_offence_is_stored_once_even_if_each_replica_has_a_different_pair() {
    let (mut cluster, digest) = one_executed();
    let header = header(&cluster, 0, ONE, digest).signature();
    for (to, name) in [(0, "x"), (2, "y"), (3, "z")] {
        let body = Prepare { view: View(0), sequence: ONE, digest: Digest::of(name, &[]), replica: ReplicaId(1) };
        let prepare = cluster.signer(1).sign(body).into_inner();
        cluster.inject(1, to, Message::Prepare { prepare, pre_prepare: header });
    }
    cluster.run(50);
    let offences: Vec<Lie> = [0, 2, 3].iter().flat_map(|id| cluster.replica(*id).evidence()).map(|piece| piece.lie()).collect();
    assert_eq!(offences, [(ReplicaId(1), EvidenceKind::TwoPrepares, View(0)); 3]);
}

#[test]
fn r19_at_most_four_pieces_of_evidence_are_stored_per_replica_and_kind() {
    let mut cluster = Cluster::new(4);
    for view in (0..8).map(|turn| turn * 4) {
        let halves = [other_digest(), Digest::ZERO].map(|digest| header(&cluster, view, ONE, digest));
        let [first, second] = halves;
        deliver(&mut cluster, 1, Message::Evidence(Evidence::PrePrepares(first, second)));
    }
    assert_eq!(cluster.evidence(OBSERVER), [(0, EvidenceKind::TwoPrePrepares); 4]);
}

#[test]
fn r17_forged_evidence_repeated_votes_and_restarts_accuse_nobody() {
    let (mut cluster, digest) = one_executed_and_a_view_change();
    // Repetitions of earlier votes.
    let again = [
        (1, prepare_message(&cluster, 0, digest, 1)),
        (1, Message::Commit(commit(&cluster, 0, digest, 1))),
        (3, Message::Commit(commit(&cluster, 0, digest, 3))),
    ];
    for (from, message) in again {
        deliver(&mut cluster, from, message);
    }
    // A commit forged in replica 3's name.
    let forge = |digest: Digest| {
        let body = Commit { view: View(0), sequence: ONE, digest, replica: ReplicaId(3) };
        cluster.signer(9).sign(body).into_inner()
    };
    let pair = Evidence::Commits(commit(&cluster, 0, digest, 3), forge(other_digest()));
    deliver(&mut cluster, 1, Message::Evidence(pair));
    let same = Evidence::Commits(commit(&cluster, 0, digest, 3), commit(&cluster, 0, digest, 3));
    deliver(&mut cluster, 1, Message::Evidence(same));
    for id in [0, 1, 2, 3] {
        restart(&mut cluster, id);
    }
    cluster.run(2_000);
    assert!((0..4).all(|id| cluster.evidence(id).is_empty()));
}

#[test]
fn r17_two_votes_are_caught_even_if_the_log_does_not_store_the_first() {
    let pairs = |cluster: &Cluster, view: u64, sequence: SequenceNumber| {
        let half = |digest| {
            let body = Commit { view: View(view), sequence, digest, replica: ReplicaId(3) };
            Message::Commit(cluster.signer(3).sign(body).into_inner())
        };
        (half(Digest::of("one", &[])), half(other_digest()))
    };
    let cases = [(0, SequenceNumber(1_000_000), "far outside the window"), (0, ONE, "already committed")];
    for (view, sequence, case) in cases {
        let (mut cluster, _) = one_executed();
        let (first, second) = pairs(&cluster, view, sequence);
        deliver(&mut cluster, 3, first);
        deliver(&mut cluster, 3, second.clone());
        let caught = cluster.evidence(OBSERVER);
        assert!(caught.contains(&(3, EvidenceKind::TwoCommits)), "{case}");
    }

    let (mut cluster, _) = one_executed();
    let half = |cluster: &Cluster, digest| prepare_message(cluster, 5, digest, 3);
    let (first, second) = (half(&cluster, Digest::of("one", &[])), half(&cluster, other_digest()));
    deliver(&mut cluster, 3, first);
    offend(cluster, 3, EvidenceKind::TwoPrepares, second, "both are of a view that nobody is in");

    let (mut cluster, _) = one_executed();
    let (first, second) = (half(&cluster, Digest::of("one", &[])), half(&cluster, other_digest()));
    deliver(&mut cluster, 3, first);
    for sequence in 0..20 {
        let (one, _) = pairs(&cluster, 0, SequenceNumber(1_000_000 + sequence));
        deliver(&mut cluster, 3, one);
    }
    offend(cluster, 3, EvidenceKind::TwoPrepares, second, "many other votes arrived in between");
}

#[test]
fn r17_two_votes_are_caught_during_recovery() {
    let (mut cluster, _) = one_executed();
    cluster.reboot(OBSERVER);
    let (first, second) =
        (prepare_message(&cluster, 0, Digest::of("one", &[]), 3), prepare_message(&cluster, 0, other_digest(), 3));
    deliver(&mut cluster, 3, first);
    deliver(&mut cluster, 3, second);
    // The primary is accused too, because both prepares carry its signature.
    assert_eq!(cluster.evidence(OBSERVER), [(3, EvidenceKind::TwoPrepares), (0, EvidenceKind::TwoPrePrepares)]);
}

#[test]
fn r17_two_view_changes_below_the_highest_are_caught() {
    let (mut cluster, digest) = one_executed();
    let highest = Message::ViewChange(view_change(&cluster, 9, vec![prepared(&cluster, 0, digest, &[1, 2])], 3));
    deliver(&mut cluster, 3, highest);
    let first = Message::ViewChange(view_change(&cluster, 4, vec![prepared(&cluster, 0, digest, &[1, 2])], 3));
    let second = Message::ViewChange(view_change(&cluster, 4, vec![prepared(&cluster, 0, digest, &[2, 3])], 3));
    deliver(&mut cluster, 3, first);
    offend(cluster, 3, EvidenceKind::TwoViewChanges, second, "both are below its highest");
}

#[test]
fn r17_a_prepare_that_contradicts_a_fast_certificate_is_caught_after_a_restart() {
    let mut cluster = Cluster::new(4);
    cluster.submit_batches(1);
    restart(&mut cluster, OBSERVER);
    let prepare = prepare(&cluster, 0, other_digest(), 0);
    let offending = Message::Prepare { pre_prepare: prepare.signature(), prepare };
    offend(cluster, 0, EvidenceKind::TwoPrepares, offending, "only a fast certificate holds the primary's prepare");
}
