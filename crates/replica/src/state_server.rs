//! The serving side of state transfer: queues peers' requests and answers them at a limited rate (R14).

use crate::rate_limiter::RateLimiter;
use pbft_chunkmap::Chunk;
use pbft_crypto::Digest;
use pbft_message::{FetchState, ReplicaId, SequenceNumber, StateReply};
use pbft_protocol::execution::BatchExecutor;
use pbft_protocol::service::Service;
use std::collections::BTreeMap;
use std::time::Duration;

/// A state stays pinned for this long after a peer's last request for it.
const PIN_TIMEOUT: Duration = Duration::from_secs(30);

/// Serialising this many bytes of a chunk counts as much as sending one byte.
const SERIALISE_COST_DIVISOR: u64 = 8;

/// A peer may fetch a state and single files at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Asker {
    peer: ReplicaId,
    wants_file: bool,
}

/// Answers state requests in order of arrival.
///
/// The state that a peer is fetching stays pinned until the peer requests another or times out, so that a long transfer need not
/// restart at each new checkpoint. Each peer pins at most one state.
#[derive(Debug)]
pub struct StateServer {
    rate_limiter: RateLimiter,
    /// The pending request of each asker, with its arrival number.
    waiting: BTreeMap<Asker, (u64, FetchState)>,
    arrivals: u64,
    /// The sequence number that each peer last requested, and the time of that request.
    fetching: BTreeMap<ReplicaId, (SequenceNumber, Duration)>,
}

impl StateServer {
    pub const fn new(bytes_per_second: u64) -> Self {
        Self { rate_limiter: RateLimiter::new(bytes_per_second), waiting: BTreeMap::new(), arrivals: 0, fetching: BTreeMap::new() }
    }

    /// Queues a request, replacing the peer's pending one.
    pub fn enqueue<S: Service>(&mut self, now: Duration, from: ReplicaId, request: FetchState, executor: &mut BatchExecutor<S>) {
        let asker = Asker { peer: from, wants_file: matches!(request, FetchState::File { .. }) };
        if !asker.wants_file {
            self.fetching.insert(from, (request.sequence(), now));
        }
        self.prune(now, executor);
        self.arrivals = self.arrivals.saturating_add(1);
        self.waiting.insert(asker, (self.arrivals, request));
    }

    /// Drops the pending requests, because a new epoch gives their senders' ids another meaning.
    pub fn forget_requests(&mut self) {
        self.waiting.clear();
    }

    /// Unpins the states that no peer has requested recently.
    pub fn prune<S: Service>(&mut self, now: Duration, executor: &mut BatchExecutor<S>) {
        self.fetching.retain(|_, (_, at)| now.saturating_sub(*at) < PIN_TIMEOUT);
        executor.pin(self.fetching.values().map(|(sequence, _)| *sequence).collect());
    }

    /// The next reply and its recipient, if the rate limit allows one now.
    pub fn next_reply<S: Service>(
        &mut self,
        now: Duration,
        executor: &mut BatchExecutor<S>,
        file: impl Fn(&Digest) -> Option<Chunk>,
    ) -> Option<(ReplicaId, StateReply)> {
        let first = self.waiting.iter().min_by_key(|(_, (arrival, _))| *arrival).map(|(from, _)| *from)?;
        if self.rate_limiter.free_at() > now {
            return None;
        }
        let (_, request) = self.waiting.remove(&first)?;
        let reply = match request {
            FetchState::File { digest, offset } => executor.serve_file(digest, offset, file(&digest)),
            _ => executor.serve(&request),
        };
        // Serialising a chunk has a cost even if only a small part of it is sent.
        let serialise_cost = executor.made_bytes() as u64 / SERIALISE_COST_DIVISOR;
        self.rate_limiter.spend(now, approximate_size(&reply).max(serialise_cost));
        Some((first.peer, reply))
    }

    /// The time at which the next reply is due.
    pub fn poll_timeout(&self) -> Option<Duration> {
        (!self.waiting.is_empty()).then(|| self.rate_limiter.free_at())
    }
}

/// The approximate encoded size of a reply in bytes.
fn approximate_size(reply: &StateReply) -> u64 {
    let bytes = match reply {
        StateReply::Outline { service, clients, .. } => service.len().saturating_add(clients.len()).saturating_mul(32),
        StateReply::OutlinePage(page) => page.service.len().saturating_add(page.clients.len()).saturating_mul(32),
        StateReply::Chunks { pieces, .. } => pieces.iter().map(|piece| piece.bytes.len().saturating_add(28)).sum(),
        StateReply::Gone { .. } => 0,
        StateReply::File { piece, .. } => piece.as_ref().map_or(0, |piece| piece.bytes.len()),
    };
    (bytes as u64).saturating_add(128)
}
