//! Tests of strategies that falsify client replies and state transfer replies.

use crate::world::{Liar, World, digest, id, setup};
use pbft_byzantine::Strategy;
use pbft_message::*;
use pbft_protocol::Outgoing;

fn reply(world: &World, number: u32) -> Reply {
    let request = world.request(0, u64::from(number));
    Reply {
        epoch: Epoch(0),
        view: View(0),
        client: request.client,
        timestamp: request.timestamp,
        request: digest(&number.to_string()),
        sequence: SequenceNumber(u64::from(number)),
        outcome: Outcome::Executed(Blobs::new(&[b"honest"; 2])),
    }
}

fn single_reply(world: &World, strategy: Strategy, liar: u32, reply: &Reply) -> Reply {
    match answer(world, strategy, liar, reply) {
        ReplicaMessage::Replies(replies) if replies.len() == 1 => replies[0].clone(),
        other => panic!("{other:?} is not one reply"),
    }
}

fn answer(world: &World, strategy: Strategy, liar: u32, reply: &Reply) -> ReplicaMessage {
    let mut liar = Liar::new(world, strategy, id(liar));
    let answers = liar.answers(ReplicaMessage::Replies(vec![reply.clone()]));
    // Some strategies also send messages to replicas at this point.
    let to_client = answers.into_iter().filter(|outgoing| matches!(outgoing, Outgoing::Client(_)));
    match &to_client.collect::<Vec<_>>()[..] {
        [Outgoing::Client(answer)] => answer.clone(),
        other => panic!("{other:?} is not one answer"),
    }
}

#[test]
fn wrong_repliers_agree_on_every_kind_of_wrong_answer() {
    let world = World::of(7);
    let mut kinds = [0; 6];
    for honest in (1..=80).map(|number| reply(&world, number)) {
        let sent = answer(&world, Strategy::WrongReplier, 1, &honest);
        assert_eq!(sent, answer(&world, Strategy::WrongReplier, 2, &honest), "all wrong repliers agree");
        let kind = match sent {
            ReplicaMessage::Refused { client, timestamp, .. } => {
                assert_eq!((client, timestamp), (honest.client, honest.timestamp), "the reply names the request");
                4
            }
            ReplicaMessage::Replies(replies) => {
                let wrong = &replies[0];
                assert_eq!((wrong.client, wrong.timestamp), (honest.client, honest.timestamp), "the reply names the request");
                match &wrong.outcome {
                    Outcome::Refused(_) => 0,
                    Outcome::Executed(results) if wrong.outcome != honest.outcome => {
                        assert_eq!(results.len(), 2);
                        1
                    }
                    _ if wrong.sequence != honest.sequence => 2,
                    _ if wrong.view != honest.view => 3,
                    _ if wrong.request != honest.request => 5,
                    _ => panic!("the reply is unchanged"),
                }
            }
            other => panic!("{other:?} is not a reply or refusal"),
        };
        kinds[kind] += 1;
    }
    assert!(kinds.iter().all(|count| *count > 0), "{kinds:?}");
}

#[test]
fn other_strategies_leave_replies_unchanged() {
    let world = World::of(7);
    let honest = reply(&world, 1);
    for strategy in Strategy::ALL {
        if !matches!(strategy, Strategy::Mute | Strategy::WrongReplier) {
            assert_eq!(single_reply(&world, strategy, 1, &honest), honest, "{}", strategy.name());
        }
    }
}

#[test]
fn a_state_transfer_poisoner_sends_every_kind_of_bad_reply_and_some_correct_ones() {
    let (_, mut liar) = setup(4, Strategy::StateTransferPoisoner, id(1));
    let sequence = SequenceNumber(4);
    let chunk = Blob::from(b"the honest bytes".as_slice());
    let piece = ChunkPiece { index: 2, offset: 0, size: chunk.len() as u64, bytes: chunk.clone() };
    let chunks = StateReply::Chunks { sequence, part: StatePart::Service, pieces: vec![piece] };
    let root = digest("root");
    let state = CheckpointState { sequence, epoch: Epoch(0), configuration: root, service_root: root, clients_root: root, time: 9 };
    let outline = StateReply::Outline { state: state.clone(), service: vec![digest("a"), digest("b")], clients: vec![] };
    let (mut silent, mut gone, mut honest, mut bytes, mut sizes, mut tiny, mut states, mut leaves) = (0, 0, 0, 0, 0, 0, 0, 0);
    for reply in [chunks, outline].iter().cycle().take(400) {
        match liar.sends_to(id(3), &Message::State(reply.clone())).pop() {
            None => silent += 1,
            Some(Message::State(sent)) if sent == *reply => honest += 1,
            Some(Message::State(StateReply::Gone { sequence: named, .. })) if named == sequence => gone += 1,
            Some(Message::State(StateReply::Outline { state: sent, .. })) if sent != state => states += 1,
            Some(Message::State(StateReply::Outline { .. })) => leaves += 1,
            Some(Message::State(StateReply::Chunks { pieces, .. })) => match &pieces[..] {
                [piece] if piece.bytes.len() == 1 => tiny += 1,
                [piece] if piece.bytes != chunk => bytes += 1,
                [piece] if piece.size != chunk.len() as u64 => sizes += 1,
                other => panic!("{other:?}"),
            },
            other => panic!("{other:?}"),
        }
    }
    let kinds = [silent, gone, honest, bytes, sizes, tiny, states, leaves];
    assert!(kinds.iter().all(|count| *count > 5), "{kinds:?}");
}
