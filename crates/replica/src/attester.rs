//! Signs attestations of executed requests, for the clients that ask for a receipt (R27).

use crate::execution::Execution;
use crate::token_bucket::Bucket;
use pbft_crypto::SecretKey;
use pbft_message::{Attestation, ClientId, Configuration, Outcome, ReplicaMessage, Reply, Signed, Signer, Timestamp, View, codec};
use pbft_protocol::service::Service;
use pbft_storage::Disk;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The most queries that wait for their request, in all and per asker. A further one displaces the oldest, whose client asks again.
pub const MAX_WAITING_ATTESTATIONS: usize = 4096;
const MAX_PER_ASKER: usize = 256;
/// A query is dropped after this time. Clients repeat theirs sooner.
const MAX_WAIT: Duration = Duration::from_secs(10);
/// Attestations of earlier requests cost hashing and signing that no request pays for, so their rate is limited (R19).
const LATE_BYTES_PER_MICROSECOND: u64 = 128;
const LATE_BURST: Duration = Duration::from_millis(250);
/// A signature takes about as long as hashing this many bytes.
const SIGNATURE_BYTES: usize = 32 << 10;

/// A client's query for an attestation. `A` identifies its connection.
#[derive(Clone, Copy, Debug)]
pub struct AttestationQuery<A> {
    /// The connection to answer on.
    pub asker: A,
    /// The query id.
    pub query: u64,
    /// The request's client and timestamp.
    pub request: (ClientId, Timestamp),
}

/// A replica's signing key, and the queries whose requests it has yet to execute.
#[derive(Debug)]
pub struct Attester<A> {
    key: SecretKey,
    /// Each query with its time of arrival, oldest first.
    waiting: VecDeque<(Duration, AttestationQuery<A>)>,
    late: Bucket,
}

impl<A: Copy + PartialEq> Attester<A> {
    /// An attester for the replica with this signing key.
    pub fn new(key: SecretKey) -> Self {
        Self { key, waiting: VecDeque::new(), late: Bucket::default() }
    }

    /// Answers a query if the results of its request are cached, and keeps it if the request has not run.
    pub fn handle_query<S: Service, D: Disk>(
        &mut self,
        now: Duration,
        query: AttestationQuery<A>,
        execution: &Execution<S, D>,
    ) -> Option<ReplicaMessage> {
        let (client, timestamp) = query.request;
        let Some(reply) = execution.cached_reply(client, timestamp, View(0)) else {
            self.keep(now, query);
            return None;
        };
        self.late.take(Duration::ZERO, LATE_BURST, now).ok()?;
        let bytes = codec::encoded_size(&reply).saturating_add(SIGNATURE_BYTES) as u64;
        self.late.charge(Duration::from_micros(bytes / LATE_BYTES_PER_MICROSECOND), now);
        Some(ReplicaMessage::Attestation { query: query.query, attestation: self.sign(&reply, execution.configuration())? })
    }

    /// Answers the queries that wait for these replies. Their results may already have left the cache.
    pub fn handle_replies(&mut self, now: Duration, replies: &[Reply], configuration: &Configuration) -> Vec<(A, ReplicaMessage)> {
        if self.waiting.is_empty() {
            return Vec::new();
        }
        let is_executed = |reply: &&Reply| matches!(reply.outcome, Outcome::Executed(_));
        let replies: BTreeMap<_, _> =
            replies.iter().filter(is_executed).map(|reply| ((reply.client, reply.timestamp), reply)).collect();
        let (mut answers, mut signed, mut waiting) = (Vec::new(), BTreeMap::new(), std::mem::take(&mut self.waiting));
        waiting.retain(|&(since, AttestationQuery { asker, query, request })| {
            let Some(reply) = replies.get(&request) else { return now.saturating_sub(since) < MAX_WAIT };
            let attestation = signed.entry(request).or_insert_with(|| self.sign(reply, configuration)).clone();
            answers.extend(attestation.map(|attestation| (asker, ReplicaMessage::Attestation { query, attestation })));
            false
        });
        self.waiting = waiting;
        answers
    }

    fn keep(&mut self, now: Duration, query: AttestationQuery<A>) {
        let is_own = |(_, waiting): &(Duration, AttestationQuery<A>)| waiting.asker == query.asker;
        if self.waiting.iter().filter(|waiting| is_own(waiting)).count() >= MAX_PER_ASKER {
            self.waiting.iter().position(is_own).and_then(|oldest| self.waiting.remove(oldest));
        } else if self.waiting.len() >= MAX_WAITING_ATTESTATIONS {
            self.waiting.pop_front();
        }
        self.waiting.push_back((now, query));
    }

    /// Returns `None` for a refusal, for evicted results, and if the key is not a member's.
    fn sign(&self, reply: &Reply, configuration: &Configuration) -> Option<Signed<Attestation>> {
        let Reply { client, timestamp, request, sequence, outcome: Outcome::Executed(ref results), .. } = *reply else {
            return None;
        };
        let (replica, results) = (configuration.replica_with(self.key.public())?, Attestation::results_digest(results));
        let signer = Signer::new(replica, *configuration.domain(), self.key.clone());
        Some(signer.sign(Attestation { client, timestamp, request, sequence, results, replica }).into_inner())
    }
}

#[cfg(test)]
mod tests;
