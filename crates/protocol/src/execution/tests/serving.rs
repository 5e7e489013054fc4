//! Tests of the serving side of state transfer (R14).

use super::fixture::*;
use crate::execution::client_entry::CLIENT_CHUNKS;
use pbft_message::*;

const S: SequenceNumber = SequenceNumber(K);

/// A stable state whose chunk of "a" has more than 3 MiB, and that of "b" about 1.5 MiB.
fn large() -> Fixture {
    let mut fixture = Fixture::new();
    let piece = "x".repeat(1_600_000);
    fixture.run(&[&format!("append a {piece}")]);
    fixture.run(&[&format!("append a {piece}")]);
    fixture.run(&[&format!("append b {piece}")]);
    fixture.reach_stable();
    fixture
}

fn ask(fixture: &mut Fixture, indices: Vec<u32>, offset: u64) -> Vec<ChunkPiece> {
    let request = FetchState::Chunks { sequence: S, part: StatePart::Service, indices, offset };
    let StateReply::Chunks { sequence: S, part: StatePart::Service, pieces } = fixture.executor.serve(&request) else {
        panic!("not chunks")
    };
    pieces
}

fn shape(pieces: &[ChunkPiece]) -> Vec<(u32, u64, usize)> {
    pieces.iter().map(|piece| (piece.index, piece.offset, piece.bytes.len())).collect()
}

#[test]
fn r14_answers_are_bounded_and_continue_where_the_last_ended() {
    let mut fixture = large();
    let chunk = fixture.executor.local().service.chunk(chunk_of("a"));
    let mut whole = Vec::new();
    let mut answers = 0;
    while whole.len() < chunk.len() {
        let pieces = ask(&mut fixture, vec![chunk_of("a"), chunk_of("b")], whole.len() as u64);
        assert!(pieces.iter().map(|piece| piece.bytes.len()).sum::<usize>() <= 1 << 20);
        assert_eq!((pieces[0].index, pieces[0].size), (chunk_of("a"), chunk.len() as u64));
        whole.extend_from_slice(&pieces[0].bytes);
        answers += 1;
        // An interleaved request for another chunk does not disturb the sequence.
        let other = &ask(&mut fixture, vec![chunk_of("b")], 7)[0];
        assert_eq!((other.offset, other.size), (7, fixture.executor.local().service.chunk(chunk_of("b")).len() as u64));
    }
    assert_eq!((&whole, answers), (&chunk, 4));
    let end = chunk.len() as u64 - 5;
    let last = ask(&mut fixture, vec![3, 4], 3);
    assert_eq!(shape(&last), [(3, 3, 5), (4, 0, 8)], "the offset applies only to the first chunk");
    assert_eq!(ask(&mut fixture, vec![chunk_of("a")], end)[0].bytes, Blob::from(&chunk[chunk.len() - 5..]));
}

#[test]
fn r14_serialised_bytes_are_reported_even_if_not_sent() {
    let mut fixture = large();
    let size = fixture.executor.local().service.chunk(chunk_of("a")).len();
    for (offset, made) in [(u64::MAX, size), (0, size), (1 << 20, 0)] {
        ask(&mut fixture, vec![chunk_of("a")], offset);
        assert_eq!(fixture.executor.made_bytes(), made, "from {offset} on");
    }
    fixture.executor.serve(&FetchState::Outline { sequence: S });
    assert_eq!(fixture.executor.made_bytes(), 0);
}

#[test]
fn r14_malformed_requests_are_answered_cheaply() {
    let mut fixture = large();
    assert_eq!(shape(&ask(&mut fixture, vec![], 0)), []);
    assert_eq!(shape(&ask(&mut fixture, vec![], u64::MAX)), []);
    assert_eq!(shape(&ask(&mut fixture, vec![CHUNKS, u32::MAX], 0)), []);
    assert_eq!(shape(&ask(&mut fixture, vec![3], u64::MAX)), []);
    assert_eq!(shape(&ask(&mut fixture, vec![4], 8)), [(4, 8, 0)], "at the very end");
    assert_eq!(shape(&ask(&mut fixture, vec![4; 100_000], 0)), [(4, 0, 8)], "no chunk twice");
    assert_eq!(shape(&ask(&mut fixture, vec![5, 4, 6], 0)), [(5, 0, 8)], "only ascending");
    let gone = StateReply::Gone { sequence: SequenceNumber(3), newest: S };
    assert_eq!(fixture.executor.serve(&FetchState::Outline { sequence: SequenceNumber(3) }), gone);
    let (sequence, part) = (SequenceNumber(u64::MAX), StatePart::Clients);
    let request = FetchState::Chunks { sequence, part, indices: vec![0; 10], offset: 1 };
    assert_eq!(fixture.executor.serve(&request), StateReply::Gone { sequence, newest: S });
}

#[test]
fn r14_an_answer_of_many_empty_chunks_fits_the_smallest_clusters_messages() {
    let mut fixture = Fixture::with(|genesis| {
        genesis.parameters.max_request_bytes = 1024;
        genesis.parameters.max_batch_bytes = 5120;
    });
    fixture.reach_stable();
    let request = FetchState::Chunks { sequence: S, part: StatePart::Clients, indices: (0..CLIENT_CHUNKS).collect(), offset: 0 };
    let StateReply::Chunks { pieces, .. } = fixture.executor.serve(&request) else { panic!("not chunks") };
    assert_eq!(pieces.len(), CLIENT_CHUNKS as usize);
    let answer = StateReply::Chunks { sequence: S, part: StatePart::Clients, pieces };
    assert!(codec::encode(&Message::State(answer)).len() < fixture.genesis.max_message_bytes());
}

#[test]
fn r14_a_cached_chunk_is_not_served_for_another_state() {
    let mut fixture = large();
    fixture.run(&[&format!("set b {}", "y".repeat(1_600_000))]);
    let newer = fixture.reach_stable().sequence;
    let mut first_piece = |sequence| {
        let request = FetchState::Chunks { sequence, part: StatePart::Service, indices: vec![chunk_of("b")], offset: 0 };
        let StateReply::Chunks { mut pieces, .. } = fixture.executor.serve(&request) else { panic!("not chunks") };
        let (frozen, _) = fixture.executor.frozen(sequence).unwrap();
        (pieces.remove(0).bytes, frozen.service.chunk(chunk_of("b")))
    };
    for sequence in [S, newer, S] {
        let (piece, chunk) = first_piece(sequence);
        assert!(piece.len() < chunk.len(), "the chunk spans several replies");
        assert_eq!(*piece, chunk[..piece.len()], "of the state after {sequence}");
    }
}

#[test]
fn r14_a_pinned_state_is_served_for_as_long_as_it_is_pinned() {
    let mut fixture = Fixture::new();
    let [first, second, third] = std::array::from_fn(|_| fixture.reach_stable().sequence);
    assert_eq!(fixture.executor.servable(), [second, third]);
    fixture.executor.pin([second].into());
    let fourth = fixture.reach_stable().sequence;
    let fifth = fixture.reach_stable().sequence;
    assert_eq!(fixture.executor.servable(), [second, fourth, fifth]);
    fixture.executor.pin([first].into());
    assert_eq!(fixture.executor.servable(), [fourth, fifth]);
}

#[test]
fn r14_releasing_older_states_keeps_the_newest_and_the_pinned_ones() {
    let mut fixture = Fixture::new();
    let first = fixture.reach_stable().sequence;
    fixture.executor.pin([first].into());
    let [_, third] = std::array::from_fn(|_| fixture.reach_stable().sequence);
    fixture.executor.release_older_states();
    assert_eq!(fixture.executor.servable(), [first, third]);
    fixture.executor.pin([].into());
    fixture.executor.release_older_states();
    assert_eq!(fixture.executor.servable(), [third]);
}
