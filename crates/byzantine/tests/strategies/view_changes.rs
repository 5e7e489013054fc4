//! Tests of strategies that attack view changes.

use crate::world::{Liar, World, digest, id, setup, status};
use pbft_byzantine::Strategy;
use pbft_message::*;
use std::collections::BTreeSet;
use std::slice;
use std::time::Duration;

/// The primary of view 1.
const OWN: ReplicaId = ReplicaId(1);

fn sent_change(liar: &mut Liar, change: &Signed<ViewChange>) -> Signed<ViewChange> {
    match &liar.sends_to(id(2), &Message::ViewChange(change.clone()))[..] {
        [Message::ViewChange(sent)] => sent.clone(),
        other => panic!("{other:?} is not one view-change"),
    }
}

fn sent_new_view(liar: &mut Liar, to: ReplicaId, new_view: &Message) -> Signed<NewView> {
    match &liar.sends_to(to, new_view)[..] {
        [Message::NewView(sent)] => sent.clone(),
        other => panic!("{other:?} is not one new-view"),
    }
}

fn is_valid(world: &World, new_view: &Signed<NewView>) -> bool {
    world.verify(OWN, &Message::NewView(new_view.clone())).is_ok()
}

#[test]
fn a_view_change_liar_under_reports_in_valid_messages() {
    let world = World::of(4);
    let honest = world.view_change(1, Some(8), &[9, 10, 20, 24], OWN);
    let mut reports = BTreeSet::new();
    for seed in 0..32 {
        let mut liar = Liar::with_seed(&world, Strategy::ViewChangeLiar, OWN, seed);
        for sequence in [4, 8] {
            for replica in (0..4).map(id) {
                let checkpoint = world.checkpoint(sequence, digest("state"), replica);
                if replica == OWN {
                    liar.sends_to(id(0), &checkpoint);
                } else {
                    liar.receives(replica, &checkpoint);
                }
            }
        }
        let lie = sent_change(&mut liar, &honest);
        assert_eq!(sent_change(&mut liar, &honest), lie, "it does not contradict itself");
        assert!(world.verify(OWN, &Message::ViewChange(lie.clone())).is_ok());
        reports.insert((lie.low_watermark().0, lie.prepared.iter().map(|entry| entry.sequence.0).collect::<Vec<_>>()));
    }
    let expected = [(0, vec![9, 10]), (4, vec![9, 10, 20]), (8, vec![]), (8, vec![9, 10])];
    assert_eq!(reports, BTreeSet::from(expected));
}

#[test]
fn a_view_change_liar_also_hides_prepared_batches_in_its_new_view() {
    let world = World::of(4);
    let honest = world.view_change(1, None, &[1, 2], OWN);
    let others = [0, 2].map(|replica| world.view_change(1, None, &[], id(replica)));
    let new_view = world.new_view(1, [vec![honest.clone()], others.to_vec()].concat());
    let mut hidden = BTreeSet::new();
    for seed in 0..32 {
        let mut liar = Liar::with_seed(&world, Strategy::ViewChangeLiar, OWN, seed);
        let change = sent_change(&mut liar, &honest);
        let sent = sent_new_view(&mut liar, id(2), &new_view);
        assert!(is_valid(&world, &sent) && sent.follows() == Ok(true));
        assert!(sent.view_changes.contains(&change));
        hidden.insert(sent.pre_prepares.len());
    }
    assert_eq!(hidden, BTreeSet::from([0, 1, 2]));
}

#[test]
fn r11_no_forgery_of_a_view_change_forger_is_valid() {
    let world = World::of(4);
    for (stable, prepared) in [(Some(4), &[5, 6][..]), (None, &[])] {
        let mut liar = Liar::with_seed(&world, Strategy::ViewChangeForger, OWN, 0);
        let honest = world.view_change(1, stable, prepared, OWN);
        assert!(world.verify(OWN, &Message::ViewChange(honest.clone())).is_ok());
        let refusals: Vec<_> =
            (0..8).map(|_| world.verify(OWN, &Message::ViewChange(sent_change(&mut liar, &honest))).unwrap_err()).collect();
        let expected = [
            Invalid::BadCertificate,
            Invalid::BadViewChange("a prepared certificate of the new view or a later one"),
            Invalid::BadSignature,
            Invalid::BadCertificate,
            Invalid::UnknownReplica,
            Invalid::BadSignature,
            Invalid::BadCertificate,
            Invalid::BadCertificate,
        ];
        assert_eq!(refusals, expected);
    }
}

#[test]
fn r05_a_view_change_forger_that_was_primary_adds_its_own_prepare() {
    let world = World::of(4);
    let primary = id(0);
    let mut liar = Liar::new(&world, Strategy::ViewChangeForger, primary);
    let honest = world.view_change(1, None, &[1], primary);
    let forged: Vec<_> = (0..8).map(|_| sent_change(&mut liar, &honest)).collect();
    let own = |change: &&Signed<ViewChange>| {
        change.prepared.iter().flat_map(|entry| &entry.prepares).any(|(signer, _)| *signer == primary)
    };
    let own: Vec<_> = forged.iter().filter(own).collect();
    assert_eq!(own.len(), 1);
    assert_eq!(world.verify(primary, &Message::ViewChange(own[0].clone())), Err(Invalid::WrongRole));
}

#[test]
fn r13_a_new_view_liar_is_refuted_by_its_own_view_changes() {
    let world = World::of(4);
    let changes = [0, 1, 2].map(|replica| world.view_change(1, Some(4), &[5, 7], id(replica)));
    let new_view = world.new_view(1, changes.to_vec());
    let mut lies = BTreeSet::new();
    for seed in 0..32 {
        let mut liar = Liar::with_seed(&world, Strategy::NewViewLiar, OWN, seed);
        let sent = sent_new_view(&mut liar, id(2), &new_view);
        assert_eq!(sent_new_view(&mut liar, id(3), &new_view), sent);
        assert!(is_valid(&world, &sent), "only the core checks that the pre-prepares follow");
        assert_eq!(sent.follows(), Ok(false));
        let nulls = sent.pre_prepares.iter().filter(|header| header.digest == NULL_DIGEST).count();
        lies.insert((sent.pre_prepares.len(), nulls));
    }
    // The honest new-view has three entries, one of them null. The lies: another digest, an extra null, too short, too long.
    assert_eq!(lies, BTreeSet::from([(3, 1), (3, 2), (2, 1), (4, 2)]));
    let empty = world.new_view(1, [0, 1, 2].map(|replica| world.view_change(1, None, &[], id(replica))).to_vec());
    let sent = sent_new_view(&mut Liar::new(&world, Strategy::NewViewLiar, OWN), id(2), &empty);
    assert_eq!((is_valid(&world, &sent), sent.follows()), (true, Ok(false)));
}

#[test]
fn a_new_view_splitter_sends_a_conflicting_proposal_before_the_view_starts() {
    let (world, mut liar) = setup(4, Strategy::NewViewSplitter, OWN);
    let batch = world.batch(&[0, 1]);
    liar.receives(id(0), &world.pre_prepare(0, 3, &batch));
    let change = Message::ViewChange(world.view_change(1, None, &[], OWN));
    assert_eq!(liar.sends_to(id(2), &change), slice::from_ref(&change));
    let sent = liar.sends_to(id(3), &change);
    let Ok(VerifiedMessage::PrePrepare { header, body: Proposal::Valid(other) }) = world.verify(OWN, &sent[0]) else { panic!() };
    assert_eq!((header.view, header.sequence), (View(1), SequenceNumber(3)));
    assert!(other.requests().eq(batch.requests()));
    assert!(other.digest() != batch.digest() && sent[1..] == [change]);
}

#[test]
fn a_new_view_splitter_sends_two_different_valid_new_views() {
    let (world, mut liar) = setup(4, Strategy::NewViewSplitter, OWN);
    let change = |replica: u32, prepared: &[u64]| world.view_change(1, None, prepared, id(replica));
    let (own, first, second, third) = (change(1, &[1, 2]), change(0, &[]), change(2, &[1]), change(3, &[]));
    for late in [&first, &second, &third] {
        assert_eq!(liar.receives(late.replica, &Message::ViewChange(late.clone())), []);
    }
    // A view change that its sender did not sign is ignored.
    liar.receives(id(3), &Message::ViewChange(change(2, &[1, 2])));
    let new_view = world.new_view(1, vec![first, own, second]);
    let even = sent_new_view(&mut liar, id(2), &new_view);
    let odd = sent_new_view(&mut liar, id(3), &new_view);
    assert_eq!(Message::NewView(even.clone()), new_view);
    assert_eq!(sent_new_view(&mut liar, id(3), &new_view), odd);
    for sent in [&even, &odd] {
        assert!(is_valid(&world, sent) && sent.follows() == Ok(true));
    }
    assert_eq!(odd.view_changes.iter().map(|change| change.replica.0).collect::<Vec<_>>(), [0, 1, 3]);
    assert_eq!((even.pre_prepares.len(), odd.pre_prepares.len()), (2, 0));
    let heartbeat = Message::Pace(Pace::default());
    assert_eq!(liar.sends_to(id(3), &heartbeat), [heartbeat]);
    let sent: Vec<_> = (0..80).flat_map(|executed| liar.sends_to(id(3), &status(1, executed))).collect();
    let exposed = sent.iter().filter(|message| **message == new_view).count();
    assert!(sent.len() == 80 + exposed && (3..30).contains(&exposed), "{exposed}");
}

#[test]
fn a_view_change_spammer_reaches_a_million_views_ahead_a_few_messages_at_a_time() {
    let (world, mut liar) = setup(4, Strategy::ViewChangeSpammer, OWN);
    let heartbeat = Message::Heartbeat { view: View(5), counter: 1 };
    let mut views = Vec::new();
    for turn in 0..20 {
        liar.now = Duration::from_millis(10 * turn);
        let sent = liar.sends(id(2), &heartbeat);
        assert_eq!((sent.len(), &sent[0].1), (4, &heartbeat));
        assert_eq!(liar.sends(id(2), &heartbeat).len(), 1, "broadcasts are rate limited");
        let Ok(VerifiedMessage::ViewChange(change)) = world.verify(OWN, &sent[1].1) else { panic!("expected a valid view change") };
        views.push(change.view.0);
    }
    assert_eq!((views[0], views[1], views[13], views[14]), (6, 8, 1_000_005, 6));
}

#[test]
fn a_usurper_opens_views_that_it_does_not_lead() {
    let world = World::of(4);
    let own = id(2);
    let mut liar = Liar::new(&world, Strategy::Usurper, own);
    let change = |replica| world.view_change(1, None, &[1], id(replica));
    liar.sends_to(id(0), &Message::ViewChange(change(2)));
    assert_eq!(liar.receives(id(3), &Message::ViewChange(change(3))), [], "there is no quorum yet");
    let opened = liar.receives(id(0), &Message::ViewChange(change(0)));
    assert_eq!(opened.iter().map(|(to, _)| *to).collect::<Vec<_>>(), [id(0), id(1), id(3)]);
    let Message::NewView(new_view) = &opened[0].1 else { panic!("{opened:?}") };
    assert_eq!((new_view.view, new_view.replica, new_view.view_changes.len()), (View(1), own, 3));
    assert_eq!(world.verify(own, &opened[0].1), Err(Invalid::WrongRole));
    assert_eq!(liar.receives(id(1), &Message::ViewChange(change(1))), [], "it sends one new-view per view");
}

#[test]
fn r12_a_new_view_forger_cycles_through_eight_invalid_new_views() {
    let world = World::of(4);
    let mut liar = Liar::with_seed(&world, Strategy::NewViewForger, OWN, 0);
    let change = |view, replica| world.view_change(view, None, &[1], id(replica));
    // Replica 1 is the primary of every fourth view.
    let shown = [1, 5, 9, 13, 17, 21, 25, 29].map(|view| {
        for replica in [0, 2, 3] {
            liar.receives(id(replica), &Message::ViewChange(change(view, replica)));
        }
        let honest = world.new_view(view, [0, 1, 2].map(|replica| change(view, replica)).to_vec());
        let forged = sent_new_view(&mut liar, id(0), &honest);
        assert_eq!(sent_new_view(&mut liar, id(3), &honest), forged, "the same to all");
        assert!(!is_valid(&world, &forged));
        forged.view_changes.iter().map(|change| (change.view.0, change.replica.0)).collect::<Vec<_>>()
    });
    let whole = |view| vec![(view, 0), (view, 1), (view, 2)];
    let lacking =
        [vec![(1, 1), (1, 2)], vec![(5, 1), (5, 1), (5, 2)], vec![(1, 0), (9, 1), (9, 2)], vec![(13, 0), (13, 2), (13, 3)]];
    let expected: Vec<Vec<(u64, u32)>> = lacking.into_iter().chain([17, 21, 25, 29].map(whole)).collect();
    assert_eq!(shown.to_vec(), expected);
}

#[test]
fn a_deserter_abandons_its_proposal_and_later_reports_it_as_prepared() {
    let (world, mut liar) = setup(4, Strategy::Deserter, id(0));
    let batch = world.batch(&[0]);
    let sent = liar.sends_to(id(2), &world.pre_prepare(0, 1, &batch));
    let [last, Message::ViewChange(left)] = &sent[..] else { panic!("{sent:?}") };
    assert_eq!((last, left.view, left.prepared.len()), (&world.pre_prepare(0, 16, &batch), View(1), 0));
    assert!(world.verify(id(0), &sent[1]).is_ok());

    // One prepare more than a valid certificate holds.
    for backup in [1, 2, 3] {
        liar.receives(id(backup), &world.prepare(0, 16, batch.digest(), id(backup)));
    }
    assert_eq!(sent_change(&mut liar, &world.view_change(1, None, &[], id(0))), *left, "it does not contradict itself");
    let later = sent_change(&mut liar, &world.view_change(2, None, &[], id(0)));
    assert_eq!(later.prepared.iter().map(|entry| entry.digest).collect::<Vec<_>>(), [batch.digest()]);
    assert!(world.verify(id(0), &Message::ViewChange(later)).is_ok());
}

#[test]
fn a_vote_hider_reports_only_its_certificates() {
    let (world, mut liar) = setup(4, Strategy::VoteHider, OWN);
    let certified = world.view_change(1, None, &[1], OWN);
    let mut honest = (*certified).clone();
    honest.prepared.push(PreparedCertificate::reported_vote(View(0), SequenceNumber(2), digest("voted")));
    assert_eq!(sent_change(&mut liar, &world.signer(OWN).sign(honest)), certified);
}

#[test]
fn a_vote_inventor_backs_the_oldest_vote_that_it_saw_and_fills_its_log() {
    let (world, mut liar) = setup(4, Strategy::VoteInventor, OWN);
    liar.receives(id(3), &world.prepare(0, 1, digest("old"), id(3)));
    liar.receives(id(3), &world.prepare(2, 1, digest("new"), id(3)));
    let sent = sent_change(&mut liar, &world.view_change(5, None, &[], OWN));
    assert_eq!(sent.prepared[0], PreparedCertificate::reported_vote(View(4), SequenceNumber(1), digest("old")));
    assert_eq!(sent.votes().count() as u64, world.genesis().parameters.log_window);
}
