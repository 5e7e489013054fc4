//! Fetches the chunk files that a replica's own snapshot lacks, for when no peer has a complete state to serve (R14).

use super::source::{ChunkSet, Source};
use super::state_transfer::ReplyOutcome;
use crate::Bandwidth;
use pbft_crypto::Digest;
use pbft_message::{ChunkPiece, FetchState, ReplicaId, SequenceNumber, StatePart};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

/// A file is asked for by its digest, and has no position in a state.
const POSITION: (StatePart, u32) = (StatePart::Service, 0);
/// The pause before a peer is asked for the same files again.
const ROUND_PAUSE: Duration = Duration::from_secs(1);

/// Asks every peer for every missing file in turn. No peer waits for another, so a faulty one cannot delay the repair.
#[doc(hidden)]
#[derive(Debug)]
pub struct FileRepair {
    missing: BTreeSet<Digest>,
    peers: BTreeMap<ReplicaId, Peer>,
    wakes_at: Option<Duration>,
}

#[derive(Debug, Default)]
struct Peer {
    source: Source,
    /// The file that it was last asked for in this round.
    asked: Option<Digest>,
    resumes_at: Duration,
}

impl FileRepair {
    pub fn new(missing: BTreeSet<Digest>, peers: &[ReplicaId], bandwidth: Bandwidth) -> Self {
        let mut peers: BTreeMap<ReplicaId, Peer> = peers.iter().map(|id| (*id, Peer::default())).collect();
        peers.values_mut().for_each(|peer| peer.source.bandwidth = bandwidth);
        Self { missing, peers, wakes_at: None }
    }

    pub fn is_complete(&self) -> bool {
        self.missing.is_empty()
    }

    /// Records a chunk that has its file now.
    pub fn record_stored(&mut self, digest: &Digest) {
        self.missing.remove(digest);
    }

    /// Sends no request before this time.
    pub fn pause_until(&mut self, time: Duration) {
        self.peers.values_mut().for_each(|peer| peer.resumes_at = time);
    }

    pub fn is_paused(&self, now: Duration) -> bool {
        self.peers.values().all(|peer| now < peer.resumes_at)
    }

    /// The requests to send now. Call it after every other method that changes the repair.
    pub fn poll(&mut self, now: Duration) -> Vec<(ReplicaId, FetchState)> {
        let requests = self.peers.iter_mut().filter_map(|(id, peer)| Some((*id, peer.next_request(now, &self.missing)?))).collect();
        let times = self.peers.values().flat_map(|peer| [peer.source.deadline(), peer.source.retry_at(), Some(peer.resumes_at)]);
        self.wakes_at = times.flatten().filter(|at| *at > now).min();
        requests
    }

    pub const fn poll_timeout(&self) -> Option<Duration> {
        self.wakes_at
    }

    pub fn handle(&mut self, now: Duration, from: ReplicaId, digest: Digest, piece: Option<ChunkPiece>) -> ReplyOutcome {
        let mut outcome = ReplyOutcome::default();
        let Some(Peer { source, .. }) = self.peers.get_mut(&from).filter(|peer| peer.asked == Some(digest)) else { return outcome };
        if source.take_request(SequenceNumber::GENESIS).is_none() {
            return outcome;
        }
        let offset = source.unfinished().map_or(0, |(.., offset)| offset);
        let Some(piece) = piece.filter(|piece| piece.offset == offset && self.missing.contains(&digest)) else {
            source.cancel(&POSITION);
            return outcome;
        };
        match source.take_piece(now, POSITION, digest, &piece) {
            Ok(chunk) => outcome.chunks.extend(chunk.map(|chunk| (digest, chunk))),
            Err(poison) => {
                source.fail(now);
                outcome.poison = Some(poison);
            }
        }
        outcome
    }
}

impl Peer {
    fn next_request(&mut self, now: Duration, missing: &BTreeSet<Digest>) -> Option<FetchState> {
        if self.source.is_late(now) {
            self.source.fail(now);
        }
        if !self.source.is_idle(now) || now < self.resumes_at {
            return None;
        }
        let offset = self.source.unfinished().map_or(0, |(.., offset)| offset);
        if offset == 0 {
            self.asked = missing.range((self.asked.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)).next().copied();
        }
        let Some(digest) = self.asked else {
            self.resumes_at = now.saturating_add(ROUND_PAUSE);
            return None;
        };
        self.source.ask(now, SequenceNumber::GENESIS, ChunkSet::new());
        Some(FetchState::File { digest, offset })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_chunkmap::chunk_digest;

    #[test]
    fn r14_one_copy_of_each_file_suffices_beside_a_silent_and_a_lying_peer() {
        let files: [&[u8]; 2] = [b"first", b"other"];
        let mut repair = FileRepair::new(files.map(chunk_digest).into(), &[0, 1, 2, 3].map(ReplicaId), Bandwidth::LAN);
        let mut blamed = BTreeSet::new();
        let mut fetched = BTreeSet::new();
        for _ in 0..10 {
            for (peer, request) in repair.poll(Duration::ZERO) {
                let FetchState::File { digest, offset } = request else { panic!("{request:?}") };
                let file = match peer.0 {
                    0 => Some(&b"wrong"[..]),
                    1 => continue,
                    holder => Some(files[holder as usize % 2]).filter(|file| chunk_digest(file) == digest),
                };
                let piece = file.map(|file| ChunkPiece {
                    index: 0,
                    offset,
                    size: 5,
                    bytes: vec![file[usize::try_from(offset).unwrap()]].into(),
                });
                let outcome = repair.handle(Duration::ZERO, peer, digest, piece);
                blamed.extend(outcome.poison.map(|_| peer.0));
                for (digest, chunk) in outcome.chunks {
                    repair.record_stored(&digest);
                    fetched.insert(chunk);
                }
            }
        }
        assert!(repair.is_complete());
        assert_eq!((fetched, blamed), (files.map(Vec::from).into(), [0].into()));
    }
}
