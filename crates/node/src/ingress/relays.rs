//! Carries clients' queries to the replicas that they cannot reach, and limits the work that this causes at both ends (R19).

use crate::ingress::context::Context;
use crate::ingress::rate_limit::{ClientRateLimiter, QUERIES_PER_SECOND, transfer_cost};
use crate::shared::refusals::Source;
use pbft_crypto::PublicKey;
use pbft_message::{Relay, RelayedAnswer, RelayedQuery, ReplicaMessage};
use pbft_network::ConnectionId;
use pbft_protocol::Bucket;
use std::collections::BTreeMap;
use std::time::Duration;

/// A replica accepts this many clients' rates from one relay, so that one client cannot shut out the relay's other clients.
const CLIENT_SHARES: u32 = 4;
/// All clients other than operators together get 200 queries a second, which leaves half of a relay's rate to the operators.
const SHARED_INTERVAL: Duration = Duration::from_millis(5);
const SHARED_BURST: Duration = Duration::from_secs(1);
/// The number of unanswered queries that are remembered. Beyond it the oldest is forgotten, and its client repeats it.
const MAX_OPEN_QUERIES: usize = 16_384;
/// A later answer is dropped. Otherwise a liar could hoard tickets, and flood a client through this replica.
const TICKET_LIFETIME: Duration = Duration::from_secs(10);
/// For the same reason, a larger answer passes only while its client is within its rate.
const SMALL_ANSWER_BYTES: usize = 4 << 10;

/// A query that a client wants passed on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenQuery {
    pub connection: ConnectionId,
    /// The client's transport key.
    pub client: PublicKey,
    pub is_operator: bool,
    /// The client's id for the query.
    pub query: u64,
    /// The transport key of the replica that is asked.
    pub to: PublicKey,
    pub arrived_at: Duration,
}

/// The limits on the queries to one other replica. One liar's huge answers thus hold up no query to another.
struct Limits {
    each_client: ClientRateLimiter,
    /// The rate that the clients other than operators share.
    shared: Bucket,
}

impl Limits {
    fn new() -> Self {
        Self { each_client: ClientRateLimiter::new(QUERIES_PER_SECOND), shared: Bucket::default() }
    }

    fn admits(&mut self, open: &OpenQuery, now: Duration) -> bool {
        self.each_client.admit(open.client, now).is_ok()
            && (open.is_operator || self.shared.take(SHARED_INTERVAL, SHARED_BURST, now).is_ok())
    }

    fn charge(&mut self, open: &OpenQuery, bytes: usize, now: Duration) {
        let cost = transfer_cost(bytes).saturating_mul(CLIENT_SHARES);
        self.each_client.charge(open.client, cost, now);
        if !open.is_operator {
            self.shared.charge(cost, now);
        }
    }
}

/// The state of relaying, both as the relay and as the replica that is asked.
pub struct Relays {
    /// The queries by ticket. A replica can thus send a client nothing through this one, except one answer to each query.
    open: BTreeMap<u64, OpenQuery>,
    next_ticket: u64,
    /// The limits by the transport key of the replica that is asked.
    limits: BTreeMap<PublicKey, Limits>,
    /// Limits the queries that each other replica brings.
    pub relay_limiter: ClientRateLimiter,
}

impl Default for Relays {
    fn default() -> Self {
        Self {
            open: BTreeMap::new(),
            next_ticket: 0,
            limits: BTreeMap::new(),
            relay_limiter: ClientRateLimiter::new(QUERIES_PER_SECOND.saturating_mul(CLIENT_SHARES)),
        }
    }
}

impl Relays {
    /// Sends a client's query on to the replica that it is for.
    pub fn pass_query(&mut self, context: &Context, open: OpenQuery, query: RelayedQuery) {
        if context.roster().peer_with(&open.to).is_none() {
            return;
        }
        match self.issue_ticket(open, query.size()) {
            None => context.refusals.count("throttled", Source::Key(open.client)),
            Some(ticket) if query.open().is_some() => context.sender.relay(&open.to, Relay::Query { ticket, query }),
            Some(_) => context.drop_peer(open.connection, "malformed_message", Source::Key(open.client)),
        }
    }

    /// Sends the answer of the replica `from` to the client that has asked it. Only the client verifies the signature.
    pub fn pass_answer(&mut self, context: &Context, from: PublicKey, ticket: u64, answer: RelayedAnswer, now: Duration) {
        if let Some(open) = self.redeem_ticket(from, ticket, answer.size(), now) {
            context.sender.answer(open.connection, &ReplicaMessage::Relayed { query: open.query, from, answer });
        }
    }

    /// Remembers a query of this size, unless a limit is reached.
    pub(super) fn issue_ticket(&mut self, open: OpenQuery, bytes: usize) -> Option<u64> {
        let limits = self.limits.entry(open.to).or_insert_with(Limits::new);
        if !limits.admits(&open, open.arrived_at) {
            return None;
        }
        limits.charge(&open, bytes, open.arrived_at);
        let ticket = self.next_ticket;
        self.next_ticket = ticket.wrapping_add(1);
        self.open.insert(ticket, open);
        if self.open.len() > MAX_OPEN_QUERIES {
            self.open.pop_first();
        }
        Some(ticket)
    }

    /// Forgets a query, and returns it if an answer of this size from the replica `from` may pass.
    pub(super) fn redeem_ticket(&mut self, from: PublicKey, ticket: u64, bytes: usize, now: Duration) -> Option<OpenQuery> {
        let open = self.open.get(&ticket).copied().filter(|open| open.to == from)?;
        self.open.remove(&ticket);
        let limits = self.limits.get_mut(&from)?;
        let is_expired = now.saturating_sub(open.arrived_at) > TICKET_LIFETIME;
        if is_expired || (bytes > SMALL_ANSWER_BYTES && !limits.admits(&open, now)) {
            return None;
        }
        limits.charge(&open, bytes, now);
        Some(open)
    }

    pub fn disconnected(&mut self, client: &PublicKey, now: Duration) {
        for limits in self.limits.values_mut() {
            limits.each_client.disconnected(client, now);
        }
    }
}
