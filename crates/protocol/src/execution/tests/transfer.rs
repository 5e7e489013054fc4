//! Tests of the fetching side of state transfer (R14), with correct, slow and Byzantine peers.

mod long_answers;
mod newer_target;
mod paged_outline;

use super::fixture::*;
use crate::execution::client_entry::CLIENT_CHUNKS;
use crate::execution::*;
use pbft_crypto::Digest;
use pbft_message::*;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

const NOW: Duration = Duration::from_secs(100);

fn peers(count: u32) -> Vec<ReplicaId> {
    (1..=count).map(ReplicaId).collect()
}

/// Drives a transfer and records its requests and the contents of the replies.
struct Fetcher {
    transfer: Transfer,
    now: Duration,
    asked: Vec<(ReplicaId, FetchState)>,
    fetched: Vec<(StatePart, u32)>,
    poisons: Vec<(ReplicaId, Poison)>,
    /// The stored chunks, by digest.
    kept: BTreeMap<Digest, Vec<u8>>,
}

impl Fetcher {
    fn new(transfer: Transfer) -> Self {
        Self { transfer, now: NOW, asked: vec![], fetched: vec![], poisons: vec![], kept: BTreeMap::new() }
    }

    /// A transfer from `count` peers to a replica in the genesis state.
    fn of(certificate: &Verified<StableCertificate>, count: u32) -> Self {
        Self::new(Transfer::new(certificate.clone(), peers(count), Fixture::new().executor.local(), BTreeSet::new()))
    }

    /// Drains the requests that are ready to send.
    fn requests(&mut self) -> Vec<(ReplicaId, FetchState)> {
        let requests: Vec<_> = std::iter::from_fn(|| self.transfer.poll(self.now)).collect();
        self.asked.extend_from_slice(&requests);
        requests
    }

    fn take(&mut self, peer: ReplicaId, reply: StateReply) {
        if let StateReply::Chunks { part, pieces, .. } = &reply {
            self.fetched.extend(pieces.iter().map(|piece| (*part, piece.index)));
        }
        let taken = self.transfer.handle(self.now, peer, reply);
        self.poisons.extend(taken.poison.map(|what| (peer, what)));
        self.kept.extend(taken.chunks);
    }

    fn finish(&mut self) -> Option<InstalledState> {
        self.transfer.finish(|digest| Ok::<_, Infallible>(self.kept.get(digest).cloned())).unwrap()
    }

    /// Runs the transfer to completion. `answer` may alter each peer's reply, or drop it by returning `None`.
    fn run(
        &mut self,
        server: &mut BatchExecutor<Map>,
        mut answer: impl FnMut(ReplicaId, StateReply) -> Option<StateReply>,
    ) -> InstalledState {
        for _ in 0..10_000 {
            if let Some(installed) = self.finish() {
                return installed;
            }
            let requests = self.requests();
            if requests.is_empty() {
                let wakes_at = self.transfer.poll_timeout().expect("waits for something");
                assert!(wakes_at > self.now, "the timeout must be in the future");
                self.now = wakes_at;
            }
            for (peer, request) in requests {
                let Some(reply) = answer(peer, server.serve(&request)) else { continue };
                self.take(peer, reply);
            }
        }
        panic!("the transfer does not end");
    }

    /// Runs the transfer to completion while `tamper` alters the chunks that replica 2 sends.
    fn run_tampered(&mut self, server: &mut BatchExecutor<Map>, tamper: impl Fn(&mut [ChunkPiece])) -> InstalledState {
        self.run(server, |peer, mut reply| {
            if let (StateReply::Chunks { pieces, .. }, ReplicaId(2)) = (&mut reply, peer) {
                tamper(pieces.as_mut_slice());
            }
            Some(reply)
        })
    }

    /// Delivers the correct reply to each request.
    fn answer(&mut self, server: &mut BatchExecutor<Map>, requests: &[(ReplicaId, FetchState)]) {
        for (peer, request) in requests {
            self.take(*peer, server.serve(request));
        }
    }

    /// Runs one round of correct replies.
    fn step(&mut self, server: &mut BatchExecutor<Map>) {
        let requests = self.requests();
        self.answer(server, &requests);
        assert_eq!(self.poisons, []);
    }
}

/// A stable state in which most chunks differ from the genesis.
fn source() -> (Fixture, Verified<StableCertificate>) {
    let mut fixture = Fixture::new();
    for round in 0..3 {
        let operations: Vec<String> = ('a'..='z').map(|key| format!("append {key} {round}")).collect();
        let operations: Vec<&str> = operations.iter().map(String::as_str).collect();
        fixture.run(&operations);
    }
    let certificate = fixture.reach_stable();
    (fixture, certificate)
}

/// A new replica with this state installed.
fn install(state: InstalledState) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.executor.install(state).unwrap();
    fixture
}

/// A piece of `bytes` zeros from a chunk that claims the maximum size.
fn huge_chunk_piece(index: u32, offset: u64, bytes: usize) -> ChunkPiece {
    ChunkPiece { index, offset, size: MAX_CHUNK_BYTES, bytes: Blob::from(vec![0; bytes]) }
}

fn honest(_: ReplicaId, reply: StateReply) -> Option<StateReply> {
    Some(reply)
}

#[test]
fn r14_a_state_moves_from_one_executor_to_another() {
    let (mut source, certificate) = source();
    let mut fetcher = Fetcher::of(&certificate, 3);
    let installed = fetcher.run(&mut source.executor, honest);
    assert_eq!((installed.certificate(), &fetcher.poisons), (&certificate, &vec![]));
    let mut target = install(installed);
    assert_eq!(target.executor.executed(), certificate.sequence);
    assert_eq!(target.executor.servable(), [certificate.sequence]);
    assert_eq!(target.executor.windows(), source.executor.windows());
    assert_eq!(target.value("q"), source.value("q"));
    for fixture in [&mut source, &mut target] {
        fixture.run(&["append a y"]);
    }
    assert_eq!(source.reach_checkpoint(), target.reach_checkpoint());
}

/// The primary that proposes the next batch has a clock that is behind.
#[test]
fn r03_the_time_continues_from_an_installed_or_restored_state() {
    let mut source = Fixture::new();
    let ahead = source.ordered(1_000_000, vec![source.request(0, 1, &["time"])]);
    source.executor.execute(&ahead).unwrap();
    let mut restored = source.restored();
    let certificate = source.certificate(source.executor.executed(), source.executor.local().state.digest());
    let mut installed = install(Fetcher::of(&certificate, 3).run(&mut source.executor, honest));
    for fixture in [&mut source, &mut installed, &mut restored] {
        let behind = fixture.ordered(5, vec![fixture.request(0, 2, &["time"])]);
        assert_eq!(fixture.executor.execute(&behind).unwrap().replies[0].outcome, executed(&["1000001"]));
    }
}

#[test]
fn r14_only_what_differs_is_fetched() {
    let (mut source, _) = source();
    let (mut behind, _) = self::source();
    source.run(&["append a y", "append b z"]);
    let certificate = source.reach_stable();
    let mut fetcher = Fetcher::new(Transfer::new(certificate, peers(3), behind.executor.local(), BTreeSet::new()));
    let installed = fetcher.run(&mut source.executor, honest);
    let bucket = (0..CLIENT_CHUNKS)
        .find(|index| source.executor.local().clients.chunk(*index) != behind.executor.local().clients.chunk(*index));
    let mut expected = vec![(StatePart::Service, chunk_of("a")), (StatePart::Service, chunk_of("b"))];
    expected.push((StatePart::Clients, bucket.unwrap()));
    fetcher.fetched.sort_unstable();
    assert_eq!(fetcher.fetched, expected);
    behind.executor.install(installed).unwrap();
    assert_eq!(behind.executor.local().state, source.executor.local().state);
    assert_eq!(behind.value("a").as_deref(), Some("012y"));
}

#[test]
fn r14_equal_chunks_are_fetched_once() {
    let (mut source, certificate) = source();
    let mut fetcher = Fetcher::of(&certificate, 1);
    fetcher.run(&mut source.executor, honest);
    let clients = fetcher.fetched.iter().filter(|(part, _)| *part == StatePart::Clients).count();
    assert!(clients <= 5, "four clients and the empty bucket, not 1024: {clients}");
}

#[test]
fn r14_a_chunk_larger_than_an_answer_comes_in_pieces() {
    let mut source = Fixture::new();
    let operation = format!("append a {}", "x".repeat(2_000_000));
    for _ in 0..3 {
        source.run(&[&operation]);
    }
    let certificate = source.reach_stable();
    let mut fetcher = Fetcher::of(&certificate, 2);
    let target = install(fetcher.run(&mut source.executor, honest));
    assert_eq!(fetcher.fetched.iter().filter(|chunk| **chunk == (StatePart::Service, chunk_of("a"))).count(), 6);
    assert_eq!(target.executor.local().state, source.executor.local().state);
    assert_eq!(fetcher.poisons, []);
}

#[test]
fn r14_an_invalid_outline_is_reported_and_fetched_from_another_peer() {
    let (mut source, certificate) = source();
    for (broken, what) in
        [Poison::Outline, Poison::Leaves(StatePart::Service), Poison::Leaves(StatePart::Clients)].iter().enumerate()
    {
        let mut fetcher = Fetcher::of(&certificate, 3);
        let installed = fetcher.run(&mut source.executor, |peer, mut reply| {
            if let (StateReply::Outline { state, service, clients }, ReplicaId(1)) = (&mut reply, peer) {
                match broken {
                    0 => state.time += 1,
                    1 => service.swap(0, 1),
                    _ => drop(clients.pop()),
                }
            }
            Some(reply)
        });
        assert_eq!(fetcher.poisons, [(ReplicaId(1), what.clone())]);
        assert_eq!(*installed.certificate(), certificate);
    }
}

#[test]
fn r14_an_invalid_chunk_is_reported_once_and_the_share_goes_to_others() {
    let (mut source, certificate) = source();
    let mut fetcher = Fetcher::of(&certificate, 3);
    let installed = fetcher.run_tampered(&mut source.executor, |pieces| {
        let mut bytes = pieces[1].bytes.to_vec();
        bytes[0] ^= 1;
        pieces[1].bytes = bytes.into();
    });
    let [(ReplicaId(2), Poison::Chunk { part: StatePart::Service, index })] = fetcher.poisons[..] else {
        panic!("{:?}", fetcher.poisons)
    };
    let for_chunks = |(peer, request): &&_| *peer == ReplicaId(2) && matches!(request, FetchState::Chunks { .. });
    assert_eq!(fetcher.asked.iter().filter(for_chunks).count(), 1, "the peer is avoided while others are healthy");
    let count = |chunk| fetcher.fetched.iter().filter(|fetched| **fetched == (StatePart::Service, chunk)).count();
    assert_eq!((count(index - 1), count(index)), (1, 2), "valid chunks before the invalid one are kept");
    install(installed);
}

#[test]
fn r14_a_peer_that_sent_invalid_data_is_retried_if_no_other_is_healthy() {
    let (mut source, certificate) = source();
    let mut fetcher = Fetcher::of(&certificate, 2);
    let mut bad_replies = 1;
    fetcher.run(&mut source.executor, |peer, mut reply| match (&mut reply, peer) {
        (_, ReplicaId(2)) => Some(StateReply::Gone { sequence: certificate.sequence, newest: SequenceNumber(0) }),
        (StateReply::Chunks { pieces, .. }, _) if bad_replies > 0 => {
            bad_replies -= 1;
            pieces[0].size = u64::MAX;
            Some(reply)
        }
        _ => Some(reply),
    });
    assert_eq!(fetcher.poisons.len(), 1);
}

#[test]
fn r14_all_peers_are_asked_in_parallel_for_disjoint_chunks() {
    let (mut source, certificate) = source();
    let mut fetcher = Fetcher::of(&certificate, 3);
    fetcher.step(&mut source.executor); // the outline
    let requests = fetcher.requests();
    assert_eq!(fetcher.transfer.poll(fetcher.now), None, "one pending request per peer");
    let mut asked = Vec::new();
    for (_, request) in &requests {
        let FetchState::Chunks { indices, part, .. } = request else { panic!("{request:?}") };
        asked.extend(indices.iter().map(|index| (*part, *index)));
    }
    let all: BTreeSet<_> = asked.iter().collect();
    assert_eq!((requests.len(), all.len()), (3, asked.len()), "no chunk is asked for twice");
    fetcher.answer(&mut source.executor, &requests);
    fetcher.run(&mut source.executor, honest);
    let peers = |id| fetcher.asked.iter().filter(|(peer, _)| *peer == ReplicaId(id)).count();
    assert!((1..=3).all(|id| peers(id) >= 1), "{:?}", fetcher.asked);
    assert_eq!(fetcher.now, NOW, "nobody was waited for");
}

#[test]
fn r14_a_slow_peers_share_goes_to_others() {
    let (mut source, certificate) = source();
    let mut fetcher = Fetcher::of(&certificate, 3);
    fetcher.step(&mut source.executor);
    let installed = fetcher.run(&mut source.executor, |peer, reply| (peer != ReplicaId(3)).then_some(reply));
    assert_eq!(fetcher.now - NOW, Duration::from_secs(1), "the peer times out once");
    install(installed);
}

#[test]
fn r14_chunks_kept_from_before_a_restart_are_not_fetched_and_damaged_ones_are() {
    let (mut source, certificate) = source();
    let mut first = Fetcher::of(&certificate, 3);
    first.run(&mut source.executor, honest);
    let kept = first.kept.keys().copied().collect();
    let mut again = Fetcher::new(Transfer::new(certificate, peers(3), Fixture::new().executor.local(), kept));
    let (damaged, lost) = (chunk_digest(&source.executor.local().service.chunk(1)), *first.kept.keys().next().unwrap());
    again.kept = first.kept.clone();
    again.kept.get_mut(&damaged).unwrap()[0] ^= 1;
    again.kept.remove(&lost);
    again.step(&mut source.executor);
    assert!(again.transfer.is_complete() && again.fetched.is_empty());
    assert_eq!(again.finish(), None);
    let installed = again.run(&mut source.executor, honest);
    assert_eq!(again.fetched.len(), BTreeSet::from([damaged, lost]).len());
    install(installed);
}

#[test]
fn r14_a_local_chunk_that_does_not_match_its_digest_is_fetched() {
    let (mut source, certificate) = source();
    let (mut other, _) = self::source();
    other.run(&["append a rotten"]);
    other.reach_checkpoint();
    let local = FrozenState { service: other.executor.local().service, ..source.executor.local() };
    let mut fetcher = Fetcher::new(Transfer::new(certificate, peers(3), local, BTreeSet::new()));
    fetcher.step(&mut source.executor);
    assert!(fetcher.transfer.is_complete(), "the digests show no missing chunk");
    let installed = fetcher.run(&mut source.executor, honest);
    assert_eq!(fetcher.fetched, [(StatePart::Service, chunk_of("a"))]);
    let target = install(installed);
    assert_eq!(target.value("a").as_deref(), Some("012"));
}

#[test]
fn r14_pieces_with_an_invalid_size_are_reported() {
    let (mut source, certificate) = source();
    let tamperings: [fn(&mut ChunkPiece); 3] = [
        |piece| piece.size = u64::MAX,
        |piece| piece.size = MAX_CHUNK_BYTES + 1,
        |piece| piece.size = piece.bytes.len() as u64 - 1,
    ];
    for tampering in tamperings {
        let mut fetcher = Fetcher::of(&certificate, 3);
        fetcher.run_tampered(&mut source.executor, |pieces| tampering(&mut pieces[0]));
        let [(ReplicaId(2), Poison::Piece { part: StatePart::Service, .. })] = fetcher.poisons[..] else {
            panic!("{:?}", fetcher.poisons)
        };
    }
}

type Tampering = fn(Vec<ChunkPiece>) -> Option<Vec<ChunkPiece>>;

#[test]
fn r14_missing_useless_and_tiny_pieces_only_delay_the_transfer() {
    let (mut source, certificate) = source();
    let tamperings: [Tampering; 5] = [
        |_| None,
        |_| Some(vec![]),
        |mut pieces| {
            pieces.reverse();
            pieces.pop();
            Some(pieces)
        },
        |mut pieces| {
            pieces.iter_mut().for_each(|piece| piece.bytes = Blob::default());
            Some(pieces)
        },
        |mut pieces| {
            pieces.truncate(1);
            if let Some(piece) = pieces.first_mut() {
                (piece.size, piece.bytes) = (MAX_CHUNK_BYTES, Blob::from(vec![0]));
            }
            Some(pieces)
        },
    ];
    for (number, tampering) in tamperings.into_iter().enumerate() {
        let mut fetcher = Fetcher::of(&certificate, 3);
        let installed = fetcher.run(&mut source.executor, |peer, reply| match (peer, reply) {
            (ReplicaId(2), StateReply::Chunks { sequence, part, pieces }) => {
                tampering(pieces).map(|pieces| StateReply::Chunks { sequence, part, pieces })
            }
            (_, reply) => Some(reply),
        });
        install(installed);
        assert!(fetcher.now - NOW <= Duration::from_secs(2), "tampering {number} cost {:?}", fetcher.now - NOW);
    }
}

#[test]
fn r14_a_chunk_that_grows_too_slowly_times_out_whatever_size_it_claims() {
    // Each MiB may take one second, plus two at the start, however often pieces arrive.
    for (piece_bytes, seconds) in [(1, 2..=3), (1 << 20, 11..=12)] {
        let (mut source, certificate) = source();
        let mut fetcher = Fetcher::of(&certificate, 1);
        fetcher.step(&mut source.executor);
        let (faulty_peer, index) = (ReplicaId(1), 0);
        let mut offset = 0;
        while let Some((_, FetchState::Chunks { offset: asked, .. })) = fetcher.requests().pop() {
            assert_eq!(asked, offset);
            // The peer stops replying after 10 MiB.
            if offset < 10 << 20 {
                let pieces = vec![huge_chunk_piece(index, offset, piece_bytes)];
                fetcher.take(faulty_peer, StateReply::Chunks { sequence: SequenceNumber(K), part: StatePart::Service, pieces });
                offset += piece_bytes as u64;
            }
            fetcher.now += Duration::from_secs(1);
        }
        assert!(seconds.contains(&(fetcher.now - NOW).as_secs()), "{piece_bytes}: {:?}", fetcher.now - NOW);
        assert!(!fetcher.transfer.is_served());
        fetcher.now = fetcher.transfer.poll_timeout().unwrap();
        let again = fetcher.requests().pop();
        assert!(matches!(again, Some((_, FetchState::Chunks { offset: 0, .. }))), "the partial chunk is dropped: {again:?}");
    }
}

#[test]
fn r14_a_chunk_that_grows_slowly_is_asked_of_another_peer_too() {
    let (mut source, certificate) = source();
    let mut fetcher = Fetcher::of(&certificate, 4);
    fetcher.step(&mut source.executor);
    let faulty_peers = [ReplicaId(3), ReplicaId(4)];
    while fetcher.finish().is_none() {
        let requests = fetcher.requests();
        fetcher.now += Duration::from_millis(900);
        assert!(fetcher.now - NOW < Duration::from_secs(15), "correct peers deliver the chunk");
        for (peer, request) in requests {
            let reply = match request {
                // The minimum rate that avoids a timeout, for a chunk of the maximum size.
                FetchState::Chunks { sequence, part, indices, offset } if faulty_peers.contains(&peer) => {
                    StateReply::Chunks { sequence, part, pieces: vec![huge_chunk_piece(indices[0], offset, 1 << 20)] }
                }
                request => source.executor.serve(&request),
            };
            fetcher.take(peer, reply);
        }
    }
    assert!(faulty_peers.iter().all(|faulty_peer| fetcher.asked.iter().any(|(peer, _)| peer == faulty_peer)));
}

#[test]
fn r14_a_peer_that_fails_mid_chunk_is_avoided_even_for_a_new_target() {
    let (mut source, certificate) = source();
    let mut fetcher = Fetcher::of(&certificate, 2);
    fetcher.step(&mut source.executor);
    let (faulty_peer, honest) = (ReplicaId(2), ReplicaId(1));
    let requests = fetcher.requests();
    assert_eq!(requests.len(), 2);
    let Some((_, FetchState::Chunks { indices, part, .. })) = requests.into_iter().find(|(peer, _)| *peer == faulty_peer) else {
        panic!()
    };
    let piece = huge_chunk_piece(indices[0], 0, 1);
    fetcher.take(faulty_peer, StateReply::Chunks { sequence: SequenceNumber(K), part, pieces: vec![piece] });
    fetcher.now += Duration::from_secs(3);
    assert_eq!(fetcher.requests(), [], "both peers are in backoff");
    source.run(&["append a z"]);
    let newer = source.reach_stable();
    fetcher.transfer.retarget(newer.clone());
    fetcher.asked.clear();
    fetcher.now += Duration::from_secs(10);
    let installed = fetcher.run(&mut source.executor, self::honest);
    assert_eq!(installed.certificate(), &newer);
    assert!(fetcher.asked.iter().all(|(peer, _)| *peer == honest), "{:?}", fetcher.asked);
}

/// The correct peers are late once, as when the fetching replica's own disk stalls.
#[test]
fn r14_peers_that_were_late_once_are_retried_despite_a_barely_timely_one() {
    let mut source = Fixture::new();
    for key in 'a'..='p' {
        source.run(&[&format!("append {key} {}", "x".repeat(1_500_000))]);
    }
    let certificate = source.reach_stable();
    let mut fetcher = Fetcher::of(&certificate, 3);
    // Fetch the outline, then part of a chunk from each peer.
    fetcher.step(&mut source.executor);
    fetcher.step(&mut source.executor);
    let faulty_peer = ReplicaId(1);
    while fetcher.finish().is_none() {
        let requests = fetcher.requests();
        fetcher.now += Duration::from_millis(900);
        let elapsed = fetcher.now - NOW;
        assert!(elapsed < Duration::from_secs(25), "{} chunks", fetcher.kept.len());
        for (peer, request) in requests {
            let mut reply = source.executor.serve(&request);
            match &mut reply {
                StateReply::Chunks { pieces, .. } if peer == faulty_peer => pieces.truncate(1),
                _ if elapsed < Duration::from_secs(2) => continue,
                _ => {}
            }
            fetcher.take(peer, reply);
        }
    }
}

#[test]
fn r14_a_peer_that_lacks_the_state_is_skipped() {
    let (mut source, certificate) = source();
    let newest = SequenceNumber(5 * K);
    let mut fetcher = Fetcher::of(&certificate, 3);
    fetcher.run(&mut source.executor, |peer, reply| {
        Some(if peer == ReplicaId(1) { StateReply::Gone { sequence: certificate.sequence, newest } } else { reply })
    });
    assert_eq!((fetcher.poisons.len(), fetcher.now), (0, NOW));
}

#[test]
fn r14_one_peer_cannot_hold_the_transfer_to_a_state_that_the_others_have_dropped() {
    let (mut source, certificate) = source();
    let mut fetcher = Fetcher::of(&certificate, 3);
    let gone = StateReply::Gone { sequence: certificate.sequence, newest: SequenceNumber(5 * K) };
    let faulty_peer = ReplicaId(1);
    for _ in 0..2 {
        for (peer, request) in fetcher.requests() {
            let reply = if peer == faulty_peer { source.executor.serve(&request) } else { gone.clone() };
            fetcher.take(peer, reply);
        }
    }
    assert!(!fetcher.transfer.is_served());
    source.run(&["append a z"]);
    fetcher.transfer.retarget(source.reach_stable());
    assert!(fetcher.transfer.is_served());
}

#[test]
fn r14_requests_back_off_when_no_peer_has_the_state() {
    let (_, certificate) = source();
    let mut fetcher = Fetcher::of(&certificate, 3);
    let gone = StateReply::Gone { sequence: certificate.sequence, newest: SequenceNumber(0) };
    let outline = |id| (ReplicaId(id), FetchState::Outline { sequence: certificate.sequence });
    assert_eq!(fetcher.requests(), [outline(1), outline(2)], "f + 1 peers are asked for the outline");
    fetcher.take(ReplicaId(1), gone.clone());
    assert!(fetcher.transfer.is_served());
    assert_eq!(fetcher.requests(), [outline(3)]);
    fetcher.take(ReplicaId(2), gone.clone());
    assert!(fetcher.transfer.is_served(), "these two peers have yet to reach the state");
    fetcher.take(ReplicaId(3), gone);
    assert!(!fetcher.transfer.is_served());
    let second = Duration::from_secs(1);
    assert_eq!((fetcher.requests().len(), fetcher.transfer.poll_timeout()), (0, Some(NOW + second)));
    fetcher.now = NOW + second;
    assert_eq!(fetcher.requests().len(), 2);
    assert_eq!(fetcher.transfer.poll_timeout(), Some(NOW + second + 2 * second), "the timeout doubles with every failure");
    assert_eq!(Fetcher::of(&certificate, 0).requests(), []);
}

#[test]
fn r14_unsolicited_and_late_replies_are_ignored() {
    let (mut source, certificate) = source();
    let mut fetcher = Fetcher::of(&certificate, 3);
    let gone = StateReply::Gone { sequence: certificate.sequence, newest: SequenceNumber(0) };
    fetcher.take(ReplicaId(1), gone.clone());
    let [(peer, request), (ReplicaId(2), _)] = &fetcher.requests()[..] else { panic!("not two requests") };
    assert_eq!(*peer, ReplicaId(1), "nobody has failed");
    fetcher.take(ReplicaId(3), gone);
    fetcher.take(*peer, StateReply::Gone { sequence: SequenceNumber(0), newest: SequenceNumber(0) });
    assert_eq!(fetcher.requests(), [], "still waits for the answer");
    fetcher.now += Duration::from_secs(1);
    assert_eq!(fetcher.requests()[0].0, ReplicaId(3));
    fetcher.take(*peer, source.executor.serve(request));
    assert_eq!(fetcher.requests(), [], "a late answer does not count");
}
