//! Carries clients' queries to the replicas that they cannot reach, and limits the work that this causes at both ends (R19).

use crate::ingress::context::Context;
use crate::ingress::rate_limit::{ClientRateLimiter, QUERIES_PER_SECOND, transfer_cost};
use crate::shared::refusals::Source;
use pbft_crypto::PublicKey;
use pbft_message::{Relay, RelayedAnswer, RelayedQuery, ReplicaMessage};
use pbft_network::ConnectionId;
use std::collections::BTreeMap;
use std::time::Duration;

/// A replica accepts this many clients' rates from one relay, so that one client cannot shut out the relay's other clients.
const CLIENT_SHARES: u32 = 4;
/// The number of unanswered queries that are remembered. Beyond it the oldest is forgotten, and its client repeats it.
const MAX_OPEN_QUERIES: usize = 16_384;

/// A query that this replica has passed on.
pub struct OpenQuery {
    pub connection: ConnectionId,
    /// The client's transport key.
    pub client: PublicKey,
    /// The client's id for the query.
    pub query: u64,
    /// The transport key of the replica that is asked.
    pub to: PublicKey,
}

/// The state of relaying, both as the relay and as the replica that is asked.
pub struct Relays {
    /// The queries by ticket. A replica can thus send a client nothing through this one, except one answer to each query.
    open: BTreeMap<u64, OpenQuery>,
    next_ticket: u64,
    /// For each other replica, the limit on each client's queries to it. One liar's huge answers thus hold up no query to another.
    client_limiters: BTreeMap<PublicKey, ClientRateLimiter>,
    /// Limits the queries that each other replica brings.
    pub relay_limiter: ClientRateLimiter,
}

impl Default for Relays {
    fn default() -> Self {
        Self {
            open: BTreeMap::new(),
            next_ticket: 0,
            client_limiters: BTreeMap::new(),
            relay_limiter: ClientRateLimiter::new(QUERIES_PER_SECOND.saturating_mul(CLIENT_SHARES)),
        }
    }
}

impl Relays {
    /// Sends a client's query on to the replica that it is for.
    pub fn pass_query(&mut self, context: &Context, open: OpenQuery, query: RelayedQuery, now: Duration) {
        if context.roster().peer_with(&open.to).is_none() {
            return;
        }
        let limiter = self.client_limiters.entry(open.to).or_insert_with(|| ClientRateLimiter::new(QUERIES_PER_SECOND));
        if limiter.admit(open.client, now).is_err() {
            context.refusals.count("throttled", Source::Key(open.client));
            return;
        }
        self.charge(open.client, open.to, query.size(), now);
        let ticket = self.next_ticket;
        self.next_ticket = ticket.wrapping_add(1);
        context.sender.relay(&open.to, Relay::Query { ticket, query });
        self.open.insert(ticket, open);
        if self.open.len() > MAX_OPEN_QUERIES {
            self.open.pop_first();
        }
    }

    /// Sends the answer of the replica `from` to the client that has asked it. Only the client verifies the signature.
    pub fn pass_answer(&mut self, context: &Context, from: PublicKey, ticket: u64, answer: RelayedAnswer, now: Duration) {
        if self.open.get(&ticket).is_some_and(|open| open.to == from)
            && let Some(OpenQuery { connection, client, query, .. }) = self.open.remove(&ticket)
        {
            self.charge(client, from, answer.size(), now);
            context.sender.answer(connection, &ReplicaMessage::Relayed { query, from, answer });
        }
    }

    pub fn disconnected(&mut self, client: &PublicKey, now: Duration) {
        for limiter in self.client_limiters.values_mut() {
            limiter.disconnected(client, now);
        }
    }

    fn charge(&mut self, client: PublicKey, asked: PublicKey, bytes: usize, now: Duration) {
        if let Some(limiter) = self.client_limiters.get_mut(&asked) {
            limiter.charge(client, transfer_cost(bytes).saturating_mul(CLIENT_SHARES), now);
        }
    }
}
