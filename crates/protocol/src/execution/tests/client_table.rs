//! Tests of exactly-once execution, result eviction and the client table's encoding (R8).

use super::fixture::*;
use crate::execution::client_entry::CLIENT_CHUNKS;
use crate::execution::client_table::ClientTable;
use crate::execution::*;
use pbft_message::*;

#[test]
fn r08_a_duplicate_in_one_batch_and_across_batches_runs_once_and_gets_the_first_reply() {
    let mut fixture = Fixture::new();
    let request = fixture.request(0, 10, &["append a x"]);
    let first = fixture.batch(vec![request.clone(), request.clone()]);
    assert_eq!(outcomes(&first), [executed(&["x"]), executed(&["x"])]);
    assert_eq!(first.replies[0], first.replies[1]);
    let second = fixture.batch(vec![request.clone()]);
    assert_eq!(second.replies, first.replies[..1], "the sequence number is the first one's too");
    assert_eq!(first.replies[0].request, digest(&request));
    assert_eq!((first.replies[0].view, first.replies[0].sequence), (View(7), SequenceNumber(1)));
    fixture.reach_checkpoint();
    assert_eq!(fixture.value("a").as_deref(), Some("x"));
}

#[test]
fn r08_w_requests_in_flight_run_in_any_order() {
    let mut fixture = Fixture::new();
    for timestamp in [40, 10, 30, 20] {
        let replies = fixture.submit(0, timestamp, &[&format!("append a {timestamp}.")]).replies;
        assert!(matches!(replies[0].outcome, Outcome::Executed(_)));
    }
    assert_eq!(fixture.value("a").as_deref(), Some("40.10.30.20."));
}

#[test]
fn r08_a_timestamp_below_a_full_window_is_too_old() {
    let mut fixture = Fixture::new();
    let request = |timestamp| request(0, timestamp, &["append a x"]);
    fixture.batch([20, 30, 40].map(request).into());
    assert_eq!(outcomes(&fixture.batch(vec![request(15)])), [executed(&["xxxx"])], "the window was not full");
    fixture.batch(vec![request(50)]); // forgets 15
    for timestamp in [0, 14, 15, 16, 19] {
        let outcome = &outcomes(&fixture.batch(vec![request(timestamp)]))[0];
        assert_eq!(*outcome, Outcome::Refused(RequestRefusal::TooOld), "{timestamp}");
        assert_eq!(fixture.executor.request_state(client(0), Timestamp(timestamp)), RequestState::TooOld);
    }
    assert_eq!(outcomes(&fixture.batch(vec![request(21)])), [executed(&["xxxxxx"])]);
    assert_eq!(outcomes(&fixture.batch(vec![request(30)])), [executed(&["xx"])], "remembered");
}

#[test]
fn r08_the_timestamp_floor_is_the_highest_plausible_timestamp() {
    let mut fixture = Fixture::new();
    let mut floor_after = |timestamps: &[u64]| {
        fixture.batch(timestamps.iter().map(|timestamp| request(0, *timestamp, &["append a x"])).collect());
        fixture.executor.timestamp_floor(client(0)).0
    };
    assert_eq!(floor_after(&[20, 40, 30]), 40);
    assert_eq!(floor_after(&[u64::MAX]), 40);
    assert_eq!(floor_after(&[u64::MAX - 9, u64::MAX - 8, u64::MAX - 7]), u64::MAX - 9);
    assert_eq!([1, 99].map(|number| fixture.executor.timestamp_floor(client(number))), [Timestamp(0); 2]);
}

#[test]
fn r08_a_timestamp_used_for_another_request_is_refused() {
    let mut fixture = Fixture::new();
    let (first, second) = (fixture.request(0, 5, &["append a x"]), fixture.request(0, 5, &["append a y"]));
    let replies = fixture.batch(vec![first, second.clone()]);
    assert_eq!(outcomes(&replies), [executed(&["x"]), Outcome::Refused(RequestRefusal::TimestampReused)]);
    assert_eq!(replies.replies[1].request, digest(&second));
    assert_eq!(outcomes(&fixture.submit(1, 5, &["append a z"])), [executed(&["xz"])], "timestamps are per client");
}

#[test]
fn r08_an_unknown_client_has_no_effect_and_a_named_outcome() {
    let mut fixture = Fixture::new();
    let before = (fixture.executor.local().state.service_root, fixture.executor.local().state.clients_root);
    let request = fixture.request(99, 5, &["append a x"]);
    let replies = fixture.batch(vec![request.clone(), request]);
    assert_eq!(outcomes(&replies), vec![Outcome::Refused(RequestRefusal::UnknownClient); 2]);
    assert_eq!(fixture.executor.request_state(client(99), Timestamp(5)), RequestState::UnknownClient);
    assert_eq!(fixture.executor.answer(client(99), Timestamp(5), View(0)), None);
    fixture.reach_checkpoint();
    assert_eq!((fixture.executor.local().state.service_root, fixture.executor.local().state.clients_root), before);
}

#[test]
fn r08_a_huge_timestamp_harms_only_its_sender() {
    let mut fixture = Fixture::new();
    for timestamp in [u64::MAX, u64::MAX - 1, u64::MAX - 2, u64::MAX - 3] {
        fixture.submit(0, timestamp, &["append a x"]);
    }
    let requests = vec![fixture.request(0, 1_000_000, &["append a y"]), fixture.request(1, 1_000_000, &["append a z"])];
    assert_eq!(outcomes(&fixture.batch(requests)), [Outcome::Refused(RequestRefusal::TooOld), executed(&["xxxxz"])]);
}

#[test]
fn r08_results_beyond_the_cap_are_evicted_oldest_first_and_equally_after_a_restore() {
    // A result is charged its size plus 32 bytes, so three results of 10 bytes fit and a fourth does not.
    let mut fixture = Fixture::with(|genesis| genesis.parameters.max_cached_result_bytes = 3 * 42);
    let fill = |fixture: &Fixture, number, timestamp| fixture.request(number, timestamp, &["fill 10"]);
    let batch = vec![fill(&fixture, 1, 9), fill(&fixture, 0, 8), fill(&fixture, 2, 7)];
    fixture.batch(batch);
    let known = |fixture: &Fixture| {
        [(1, 9), (0, 8), (2, 7), (3, 6)].map(|(number, timestamp)| {
            matches!(
                fixture.executor.answer(client(number), Timestamp(timestamp), View(0)),
                Some(Reply { outcome: Outcome::Executed(_), .. })
            )
        })
    };
    assert_eq!(known(&fixture), [true, true, true, false]);
    let (again, last) = (fill(&fixture, 1, 9), fill(&fixture, 3, 6));
    let replies = fixture.batch(vec![last, again]);
    assert_eq!(outcomes(&replies), [executed(&["xxxxxxxxxx"]), Outcome::ExecutedResultGone]);
    assert_eq!((replies.replies[1].sequence, known(&fixture)), (SequenceNumber(1), [false, true, true, true]));

    let mut restored = fixture.restored();
    assert_eq!(known(&restored), [false, true, true, true]);
    let next = fill(&fixture, 1, 10);
    fixture.batch(vec![next.clone()]);
    restored.batch(vec![next]);
    assert_eq!((known(&fixture), known(&restored)), ([false, false, true, true], [false, false, true, true]));
    assert_eq!(fixture.reach_checkpoint(), restored.reach_checkpoint());
}

#[test]
fn r08_a_request_that_leaves_the_window_frees_its_result() {
    let mut fixture = Fixture::with(|genesis| genesis.parameters.max_cached_result_bytes = 5 * 42);
    fixture.submit(1, 1, &["fill 10"]);
    for timestamp in 1..=20 {
        fixture.submit(0, timestamp, &["fill 10"]);
    }
    let reply = fixture.executor.answer(client(1), Timestamp(1), View(3)).unwrap();
    assert_eq!((reply.outcome, reply.view), (executed(&["xxxxxxxxxx"]), View(3)), "W results of client 0 and this one fit");
}

#[test]
fn r08_the_table_round_trips_and_malformed_chunks_are_rejected() {
    let mut fixture = Fixture::new();
    for timestamp in 1..=6 {
        let requests = (0..4).map(|number| fixture.request(number, timestamp, &["append a x", "time"])).collect();
        fixture.batch(requests);
    }
    fixture.reach_checkpoint();
    let chunks = client_chunks(&fixture.executor.local());
    let mut restored = ClientTable::restore(&fixture.genesis, &chunks).unwrap();
    let snapshot = restored.snapshot();
    assert_eq!((0..CLIENT_CHUNKS).map(|index| snapshot.chunk(index)).collect::<Vec<_>>(), chunks);
    assert_eq!((restored.windows(), restored.changed_chunks()), (fixture.executor.windows(), vec![]));

    let full = chunks.iter().position(|chunk| !chunk.is_empty()).unwrap();
    let error = |change: &dyn Fn(&mut Vec<Vec<u8>>)| {
        let mut changed = chunks.clone();
        change(&mut changed);
        ClientTable::restore(&fixture.genesis, &changed).err()
    };
    let chunk = full as u32;
    assert_eq!(error(&|chunks| drop(chunks.pop())), Some(ClientTableError::ChunkCount { found: 1023 }));
    assert_eq!(
        error(&|chunks| chunks[full] = chunks[full].split_last().unwrap().1.to_vec()),
        Some(ClientTableError::Truncated { chunk })
    );
    assert_eq!(
        error(&|chunks| chunks[full].extend([0; 8])),
        Some(ClientTableError::Malformed { chunk, error: codec::decode::<(ClientId, u64)>(&[]).unwrap_err() })
    );
    assert_eq!(error(&|chunks| chunks[full][..8].fill(0xff)), Some(ClientTableError::Truncated { chunk }));
    assert_eq!(error(&|chunks| chunks[full] = chunks[full].repeat(2)), Some(ClientTableError::NotInOrder { chunk }));
    let first_two_requests_exchanged = |chunk: &mut Vec<u8>| {
        let end = |start: usize| start + 8 + usize::try_from(u64::from_le_bytes(*chunk[start..].first_chunk().unwrap())).unwrap();
        let (first, second, third) = (end(0), end(end(0)), end(end(end(0))));
        chunk[first..third].rotate_left(second - first);
    };
    assert_eq!(error(&|chunks| first_two_requests_exchanged(&mut chunks[full])), Some(ClientTableError::NotInOrder { chunk }));
    let target = (full + 1) % 1024;
    let moved = error(&|chunks| chunks.swap(full, target));
    assert!(matches!(moved, Some(ClientTableError::WrongChunk { .. })), "{moved:?}");
    // The number of requests follows the frame length, the client id and the client's status.
    let count = 8 + 32 + codec::encode(&restored.status(client(0)).unwrap()).len();
    assert!(matches!(error(&|chunks| chunks[full][count] = 5), Some(ClientTableError::TooManyRequests { .. })));
}

#[test]
fn r08_the_window_agrees_with_the_table() {
    let mut fixture = Fixture::new();
    let mut mirror = RequestWindow::new(W);
    let mut timestamp = 7_u64;
    for _ in 0..200 {
        timestamp = timestamp * 75 % 65_537;
        let wanted = timestamp % 40;
        let before = mirror.admits(Timestamp(wanted));
        let state = fixture.executor.request_state(client(0), Timestamp(wanted));
        let expected = match state {
            RequestState::Executed { .. } => Admission::Ordered,
            RequestState::NotExecuted => Admission::New,
            _ => Admission::TooOld,
        };
        assert_eq!(before, expected);
        mirror.insert(Timestamp(wanted));
        fixture.submit(0, wanted, &["append a x"]);
        assert_eq!(fixture.executor.windows()[&client(0)], mirror);
    }
    assert_eq!(fixture.executor.windows().len(), 4, "clients without requests have a window too");
}
