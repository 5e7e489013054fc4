//! Tests that a restarted liar is never shown its own lies, which would halt the replica behind the hook (R16).

use crate::world::{digest, id, setup, status};
use pbft_byzantine::Strategy;
use pbft_message::*;

/// A backup of view 0.
const OWN: ReplicaId = ReplicaId(1);
const NONCE: u64 = 7;

/// A status that asks for the sender's earlier votes.
fn question(votes: bool) -> Message {
    let Message::Status(status) = status(0, 0) else { panic!("expected a status") };
    Message::Status(Status { asks: Some(NONCE), votes, ..status })
}

#[test]
fn r16_a_liar_that_votes_does_not_ask_a_peer_that_connects_late() {
    let (_, mut liar) = setup(4, Strategy::Equivocate, OWN);
    assert_eq!(liar.sends_to(id(2), &question(false)), [question(false)]);
    assert_eq!(liar.sends_to(id(3), &question(true)), [status(0, 0)]);
}

#[test]
fn r16_a_liar_sends_no_vote_until_a_quorum_has_reported_its_earlier_ones() {
    let (world, mut liar) = setup(4, Strategy::Equivocate, OWN);
    let own = world.commit(0, 1, digest("one"), OWN);
    let prepare = |sequence| world.prepare(0, sequence, digest("other"), id(2));
    liar.sends_to(id(2), &question(false));
    for (peer, asked) in [(2, NONCE), (2, NONCE), (3, NONCE - 1), (3, NONCE)] {
        assert_eq!(liar.sends_to(id(2), &own), []);
        assert_eq!(liar.receives(id(2), &prepare(2)), []);
        liar.receives(id(peer), &Message::Witness(Box::new(RecoveryResponse { asked, votes: Votes::default() })));
    }
    assert_eq!(liar.receives(id(2), &prepare(3)), []);
    assert_eq!(liar.sends_to(id(2), &own), [own]);
    let echo = [world.prepare(0, 4, digest("other"), OWN), world.commit(0, 4, digest("other"), OWN)];
    assert_eq!(liar.receives(id(2), &prepare(4)), echo.map(|vote| (id(2), vote)));
}
