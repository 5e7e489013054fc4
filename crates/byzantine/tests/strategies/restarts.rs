//! Tests that a restarted liar is never shown its own lies, which would halt the replica behind the hook (R16).

use crate::world::{digest, id, setup};
use pbft_byzantine::Strategy;
use pbft_message::*;

/// A backup of view 0.
const OWN: ReplicaId = ReplicaId(1);

#[test]
fn r16_a_liar_receives_recovery_responses_without_their_votes() {
    let (world, mut liar) = setup(4, Strategy::Equivocate, OWN);
    let Message::Commit(invented) = world.commit(0, 1, digest("one"), OWN) else { panic!("expected a commit") };
    let response = |votes| Message::Witness(Box::new(RecoveryResponse { asked: 7, votes }));
    let received = liar.receives(id(2), &response(Votes { commit: Some(invented), ..Votes::default() }));
    assert_eq!(received, [(OWN, response(Votes::default()))]);
}
