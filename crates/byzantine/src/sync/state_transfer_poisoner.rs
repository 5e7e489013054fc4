//! The `state-transfer-poisoner` strategy: corrupts its state transfer replies.
//!
//! It sends false chunks and outlines, chunks that never end, no reply, or `Gone` for a state that it has. Some replies are
//! correct, so that peers keep asking it.

use crate::support::{Context, rewriting};
use pbft_crypto::seeded::Rng;
use pbft_message::{Blob, ChunkPiece, Message, SequenceNumber, StateReply};
use pbft_protocol::Outbound;
use pbft_protocol::execution::root_of;

pub fn outbound(context: &Context) -> Outbound {
    let mut rng = Rng::new(context.seed);
    rewriting(move |_, _, message| match message {
        Message::State(reply) => poison(&mut rng, reply).map(Message::State).into_iter().collect(),
        other => vec![other],
    })
}

fn poison(rng: &mut Rng, reply: StateReply) -> Option<StateReply> {
    match (rng.below(8), reply) {
        (0, _) => None,
        (1, StateReply::Outline { state, .. }) => Some(gone(state.sequence)),
        (1, StateReply::Chunks { sequence, .. }) => Some(gone(sequence)),
        (2, StateReply::Outline { mut state, service, clients }) => {
            state.time = state.time.saturating_add(1);
            Some(StateReply::Outline { state, service, clients })
        }
        // Either the chunk digests do not match the root, or they do and the root is not the certified one.
        (kind @ (3 | 4), StateReply::Outline { mut state, mut service, clients }) => {
            service.reverse();
            state.service_root = if kind == 3 { root_of(&service) } else { state.service_root };
            Some(StateReply::Outline { state, service, clients })
        }
        (kind @ (5 | 6), StateReply::Outline { mut state, service, mut clients }) => {
            clients.reverse();
            state.clients_root = if kind == 5 { root_of(&clients) } else { state.clients_root };
            Some(StateReply::Outline { state, service, clients })
        }
        (kind @ 2..=6, StateReply::Chunks { sequence, part, mut pieces }) => {
            pieces.iter_mut().for_each(|piece| corrupt(kind, piece));
            Some(StateReply::Chunks { sequence, part, pieces })
        }
        (kind @ 2..=6, StateReply::File { digest, piece: Some(mut piece) }) => {
            corrupt(kind, &mut piece);
            Some(StateReply::File { digest, piece: Some(piece) })
        }
        (_, honest) => Some(honest),
    }
}

fn corrupt(kind: u64, piece: &mut ChunkPiece) {
    match kind {
        2 | 3 => piece.bytes = piece.bytes.iter().map(|byte| !byte).collect::<Vec<u8>>().into(),
        // Zeros stand in for the wrong chunk or an older state.
        4 => piece.bytes = Blob::from(vec![0; piece.bytes.len()]),
        5 => piece.size = u64::MAX,
        // One byte of a supposedly large chunk, so that the peer keeps asking for the rest.
        _ => {
            piece.size = 1 << 20;
            piece.bytes = piece.bytes.get(..1).unwrap_or_default().into();
        }
    }
}

fn gone(sequence: SequenceNumber) -> StateReply {
    StateReply::Gone { sequence, newest: SequenceNumber(u64::MAX) }
}
