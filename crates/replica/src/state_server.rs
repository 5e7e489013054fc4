use crate::rate_limiter::RateLimiter;
use pbft_message::{FetchState, ReplicaId, SequenceNumber, StateReply};
use pbft_protocol::execution::Executor;
use pbft_protocol::service::Service;
use std::collections::BTreeMap;
use std::time::Duration;

/// So long after its last question a replica's state stays servable.
const PIN_TIMEOUT: Duration = Duration::from_secs(30);

/// So many bytes of a chunk are made in the time in which one is to be sent.
const SERIALISE_COST_DIVISOR: u64 = 8;

/// Serves states to others (R14): one answer after the other, at a bounded rate. A state that a replica asks for stays
/// servable until it asks for another or falls silent, so that a long transfer need not run after the newest: one more
/// state a replica at most.
#[derive(Debug)]
pub struct StateServer {
    rate_limiter: RateLimiter,
    /// Questions that wait for their turn, one a replica, with the order in which they came.
    waiting: BTreeMap<ReplicaId, (u64, FetchState)>,
    arrivals: u64,
    /// The state that each replica last asked for, and when.
    fetching: BTreeMap<ReplicaId, (SequenceNumber, Duration)>,
}

impl StateServer {
    pub const fn new(bytes_per_second: u64) -> Self {
        Self { rate_limiter: RateLimiter::new(bytes_per_second), waiting: BTreeMap::new(), arrivals: 0, fetching: BTreeMap::new() }
    }

    /// A question came. A newer one takes the place of one that waits.
    pub fn ask<S: Service>(&mut self, now: Duration, from: ReplicaId, request: FetchState, executor: &mut Executor<S>) {
        self.fetching.insert(from, (request.sequence(), now));
        self.prune(now, executor);
        self.arrivals = self.arrivals.saturating_add(1);
        self.waiting.insert(from, (self.arrivals, request));
    }

    /// Lets go of states that nobody asks for any longer.
    pub fn prune<S: Service>(&mut self, now: Duration, executor: &mut Executor<S>) {
        self.fetching.retain(|_, (_, at)| now.saturating_sub(*at) < PIN_TIMEOUT);
        executor.pin(self.fetching.values().map(|(sequence, _)| *sequence).collect());
    }

    /// The next answer, if its time has come.
    pub fn next_answer<S: Service>(&mut self, now: Duration, executor: &mut Executor<S>) -> Option<(ReplicaId, StateReply)> {
        let first = self.waiting.iter().min_by_key(|(_, (arrival, _))| *arrival).map(|(from, _)| *from)?;
        if self.rate_limiter.free_at() > now {
            return None;
        }
        let (_, request) = self.waiting.remove(&first)?;
        let reply = executor.serve(&request);
        // A chunk costs something also if little of it is sent.
        let serialise_cost = executor.made_bytes() as u64 / SERIALISE_COST_DIVISOR;
        self.rate_limiter.spend(now, approximate_size(&reply).max(serialise_cost));
        Some((first, reply))
    }

    /// When the next answer is due.
    pub fn poll_timeout(&self) -> Option<Duration> {
        (!self.waiting.is_empty()).then(|| self.rate_limiter.free_at())
    }
}

/// About as many bytes as its encoding has.
fn approximate_size(reply: &StateReply) -> u64 {
    let bytes = match reply {
        StateReply::Outline { service, clients, .. } => service.len().saturating_add(clients.len()).saturating_mul(32),
        StateReply::Chunks { pieces, .. } => pieces.iter().map(|piece| piece.bytes.len().saturating_add(28)).sum(),
        StateReply::Gone { .. } => 0,
    };
    (bytes as u64).saturating_add(128)
}
