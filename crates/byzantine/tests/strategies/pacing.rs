//! Tests of strategies that work against the pacemaker (R10, R18).

use crate::world::{Liar, World, digest, id, setup, status};
use pbft_byzantine::Strategy;
use pbft_message::*;
use std::collections::BTreeSet;
use std::time::Duration;

const PRIMARY: ReplicaId = ReplicaId(0);

fn heartbeat() -> Message {
    Message::Pace(Pace::default())
}

/// Sends a heartbeat at the given time, and returns the proposal that all backups get with it.
fn proposal_at(world: &World, liar: &mut Liar, millis: u64) -> Option<(PrePrepare, Verified<Batch>)> {
    liar.now = Duration::from_millis(millis);
    let sent = liar.sends(id(1), &heartbeat());
    assert_eq!(sent[0], (id(1), heartbeat()));
    (sent.len() > 1).then(|| broadcast_proposal(world, &sent[1..]))
}

fn broadcast_proposal(world: &World, sent: &[(ReplicaId, Message)]) -> (PrePrepare, Verified<Batch>) {
    assert_eq!(sent, [1, 2, 3].map(|backup| (id(backup), sent[0].1.clone())));
    match world.verify(PRIMARY, &sent[0].1).unwrap() {
        VerifiedMessage::PrePrepare { header, body: Proposal::Valid(batch) } => (**header, batch),
        other => panic!("{other:?} is not a valid proposal"),
    }
}

fn distinct<'a>(requests: impl IntoIterator<Item = &'a Signed<Request>>) -> BTreeSet<(ClientId, Timestamp)> {
    requests.into_iter().map(|request| (request.client, request.timestamp)).collect()
}

#[test]
fn r18_a_padder_gives_each_client_one_turn_per_padded_batch_just_in_time() {
    let (world, mut liar) = setup(4, Strategy::Padder, PRIMARY);
    let honest = world.batch(&[0]);
    let (header, first) = broadcast_proposal(&world, &liar.sends(id(1), &world.pre_prepare(0, 1, &honest)));
    assert_eq!((header.sequence, distinct(first.requests())), (SequenceNumber(1), distinct(honest.requests())));
    assert!((LARGE_BODY_BYTES - 512..LARGE_BODY_BYTES).contains(&first.bytes().len()));

    let large = world.request_with(2, 1, &[0; LARGE_BODY_BYTES]);
    for request in [world.request(0, 1), world.request(0, 3), world.request(0, 2), world.request(1, 7), large] {
        assert_eq!(liar.receives(id(2), &Message::Request(request)), []);
    }
    assert!(proposal_at(&world, &mut liar, 299).is_none());
    let (header, second) = proposal_at(&world, &mut liar, 300).unwrap();
    assert_eq!(header.sequence, SequenceNumber(2));
    assert_eq!(distinct(second.requests()), distinct(&[world.request(0, 2), world.request(1, 7)]));
    let (_, third) = proposal_at(&world, &mut liar, 600).unwrap();
    assert_eq!(distinct(third.requests()), distinct(&[world.request(0, 3)]));
    assert!(proposal_at(&world, &mut liar, 900).is_none(), "no backup times the large request");
}

#[test]
fn r24_a_padder_pulls_each_small_request_that_it_lacks() {
    let (world, mut liar) = setup(4, Strategy::Padder, PRIMARY);
    let request = world.request_with(0, 1, &[0; 2048]);
    let item = Item::Request(request.client, request.timestamp);
    let offer = Message::Notice(Notice::Offer(item, Descriptor::of_request(&request)));
    assert_eq!(liar.receives(id(2), &offer), [(id(2), Message::Notice(Notice::Pull(item)))]);
    liar.receives(id(2), &Message::Request(request));
    assert_eq!(liar.receives(id(3), &offer), []);
}

#[test]
fn r17_a_padder_sends_nothing_that_could_become_evidence() {
    let (world, mut liar) = setup(4, Strategy::Padder, PRIMARY);
    let honest = world.batch(&[0]);
    let proposal = world.pre_prepare(0, 1, &honest);
    let (header, _) = broadcast_proposal(&world, &liar.sends(id(1), &proposal));
    for hidden in [proposal, world.prepare(0, 1, honest.digest(), PRIMARY), world.commit(0, 1, honest.digest(), PRIMARY)] {
        assert_eq!(liar.sends(id(2), &hidden), []);
    }
    assert_eq!(liar.receives(id(2), &world.prepare(0, 1, header.digest, id(2))), []);
    liar.sends(id(1), &status(1, 0));
    assert_eq!(liar.sends(id(2), &world.prepare(0, 1, honest.digest(), PRIMARY)), [], "not after its view either");
}

#[test]
fn a_padder_is_honest_as_a_backup_and_in_its_reproposals() {
    let (world, mut liar) = setup(4, Strategy::Padder, PRIMARY);
    let batch = world.batch(&[0]);
    liar.sends(id(1), &world.pre_prepare(0, 1, &batch));
    let changes = (0..3).map(|replica| world.view_change(4, None, &[1, 2], id(replica))).collect();
    for honest in [world.prepare(1, 2, digest("2"), PRIMARY), world.new_view(4, changes), world.pre_prepare(4, 2, &batch)] {
        assert_eq!(liar.sends_to(id(1), &honest), [honest]);
    }
    let (header, _) = broadcast_proposal(&world, &liar.sends(id(1), &world.pre_prepare(4, 3, &world.batch(&[1]))));
    assert_eq!((header.view, header.sequence), (View(4), SequenceNumber(3)));
}

#[test]
fn r10_a_liar_does_not_ask_to_end_its_own_view_for_its_lie() {
    let (_, mut liar) = setup(4, Strategy::Censor, PRIMARY);
    let suspicion = Message::Pace(Pace { wish: Some(View(2)), suspects: true, ..Pace::default() });
    assert_eq!(liar.sends_to(id(1), &suspicion), [heartbeat()]);
    assert_eq!(liar.sends_to(id(1), &Message::Suspect { view: View(0) }), []);
    liar.sends(id(1), &status(1, 0));
    assert_eq!(liar.sends_to(id(1), &suspicion), [suspicion]);
    let before_its_view_change = Message::Pace(Pace { wish: Some(View(5)), suspects: true, ..Pace::default() });
    assert_eq!(liar.sends_to(id(1), &before_its_view_change), [heartbeat()]);
}

#[test]
fn r10_a_status_liar_tells_each_peer_other_wishes_and_avoided_lists() {
    let (world, mut liar) = setup(7, Strategy::StatusLiar, id(1));
    let mut told = Vec::new();
    for _ in 0..20 {
        for to in world.others(id(1)) {
            let sent = liar.sends_to(to, &heartbeat());
            let [message @ Message::Pace(pace)] = &sent[..] else { panic!("{sent:?} is not one PACE") };
            assert!(world.verify(id(1), message).is_ok());
            told.push(pace.clone());
        }
    }
    let wishes: BTreeSet<_> = told.iter().map(|pace| pace.wish).collect();
    assert!([None, Some(View(1)), Some(View(2)), Some(View(u64::MAX))].iter().all(|wish| wishes.contains(wish)), "{wishes:?}");
    assert!(told.chunks(6).all(|round| round.iter().any(|pace| pace.avoided != round[0].avoided)));
    assert!(told.iter().any(|pace| pace.avoided.len() > 2), "some lists are longer than f");
}
