//! Signs attestations of executed requests, for the clients that ask for a receipt (R27).

use crate::execution::ExecutionStage;
use crate::waiting::WaitingList;
use pbft_crypto::SecretKey;
use pbft_message::{Attestation, ClientId, Configuration, Outcome, ReplicaMessage, Reply, Signed, Signer, Timestamp, View, codec};
use pbft_protocol::Bucket;
use pbft_protocol::service::Service;
use pbft_storage::Disk;
use std::collections::BTreeMap;
use std::time::Duration;

/// The most queries that wait for their request, in all and per asker. A further one displaces the oldest, whose client asks again.
pub const MAX_WAITING_ATTESTATIONS: usize = 4096;
const MAX_PER_ASKER: usize = 256;
/// A query is dropped after this time. Clients repeat theirs sooner.
const MAX_WAIT: Duration = Duration::from_secs(10);
/// Attestations of earlier requests cost hashing and signing that no request pays for, so their rate is limited (R19).
const LATE_BYTES_PER_MICROSECOND: u64 = 128;
const LATE_BURST: Duration = Duration::from_millis(250);
/// One asker gets at most the rate divided by this.
const LATE_SHARES: u32 = 8;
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
    waiting: WaitingList<A, AttestationQuery<A>>,
    late: Bucket,
    /// The askers whose shares of that budget have not refilled.
    late_shares: Vec<(A, Bucket)>,
}

impl<A: Copy + PartialEq> Attester<A> {
    /// An attester for the replica with this signing key.
    pub fn new(key: SecretKey) -> Self {
        Self {
            key,
            waiting: WaitingList::new(MAX_WAITING_ATTESTATIONS, MAX_PER_ASKER, MAX_WAIT),
            late: Bucket::default(),
            late_shares: Vec::new(),
        }
    }

    /// Answers a query if the results of its request are cached, and keeps it if the request has not run.
    pub fn handle_query<S: Service, D: Disk>(
        &mut self,
        now: Duration,
        query: AttestationQuery<A>,
        execution: &ExecutionStage<S, D>,
    ) -> Option<ReplicaMessage> {
        let (client, timestamp) = query.request;
        let Some(reply) = execution.executor().answer(client, timestamp, View(0)) else {
            self.waiting.push(now, query.asker, execution.executor().account_of(client), query);
            return None;
        };
        let bytes = codec::encoded_size(&reply).saturating_add(SIGNATURE_BYTES) as u64;
        self.charge_late(now, query.asker, Duration::from_micros(bytes / LATE_BYTES_PER_MICROSECOND))?;
        Some(ReplicaMessage::Attestation { query: query.query, attestation: sign(&self.key, &reply, execution.configuration())? })
    }

    /// Returns `None` if the asker's share, or the whole budget, is in debt.
    fn charge_late(&mut self, now: Duration, asker: A, cost: Duration) -> Option<()> {
        self.late_shares.retain(|(_, share)| !share.is_full(now));
        let known = self.late_shares.iter().find(|(other, _)| *other == asker);
        let mut share = known.map(|(_, share)| *share).unwrap_or_default();
        share.take(Duration::ZERO, LATE_BURST, now).and_then(|()| self.late.take(Duration::ZERO, LATE_BURST, now)).ok()?;
        share.charge(cost.saturating_mul(LATE_SHARES), now);
        self.late.charge(cost, now);
        self.late_shares.retain(|(other, _)| *other != asker);
        self.late_shares.push((asker, share));
        Some(())
    }

    /// Answers the queries that wait for these replies. Their results may already have left the cache.
    pub fn handle_replies(&mut self, now: Duration, replies: &[Reply], configuration: &Configuration) -> Vec<(A, ReplicaMessage)> {
        if self.waiting.iter().next().is_none() {
            return Vec::new();
        }
        let is_executed = |reply: &&Reply| matches!(reply.outcome, Outcome::Executed(_));
        let replies: BTreeMap<_, _> =
            replies.iter().filter(is_executed).map(|reply| ((reply.client, reply.timestamp), reply)).collect();
        let (mut answers, mut signed) = (Vec::new(), BTreeMap::new());
        self.waiting.retain(now, |asker, &mut AttestationQuery { query, request, .. }| {
            let Some(reply) = replies.get(&request) else { return true };
            let attestation = signed.entry(request).or_insert_with(|| sign(&self.key, reply, configuration)).clone();
            answers.extend(attestation.map(|attestation| (asker, ReplicaMessage::Attestation { query, attestation })));
            false
        });
        answers
    }
}

/// Returns `None` for a refusal, for evicted results, and if the key is not a member's.
fn sign(key: &SecretKey, reply: &Reply, configuration: &Configuration) -> Option<Signed<Attestation>> {
    let Reply { client, timestamp, request, sequence, outcome: Outcome::Executed(ref results), .. } = *reply else {
        return None;
    };
    let (replica, results) = (configuration.replica_with(key.public())?, Attestation::results_digest(results));
    let signer = Signer::new(replica, *configuration.domain(), key.clone());
    Some(signer.sign(Attestation { client, timestamp, request, sequence, results, replica }).into_inner())
}

#[cfg(test)]
mod tests;
