//! Keeps a bulk load from queueing ahead of other clients' small requests (R19).
//!
//! A request waits for every byte that was proposed before it. While some client sends only small requests, the primary therefore
//! keeps one short batch of large requests unexecuted, and the others wait in the pool. A bulk load that runs alone is not slowed.

use crate::agreement::context::Context;
use crate::agreement::timers::fraction;
use pbft_message::{ClientId, Request, SequenceNumber, Signed, Verified};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The *weight* of a request is its size, plus this for each operation.
pub(super) const OPERATION_WEIGHT: usize = 256;
const MAX_SMALL_WEIGHT: usize = 16 << 10;
/// The weight of the large requests in a short batch.
const SHARE: usize = 256 << 10;
/// The weight per microsecond that a bulk load gets even if batches are slow, as on distant links.
const MIN_RATE: usize = 4;
/// The weight per microsecond on long links without a queue. A batch is unexecuted there mostly because it travels.
const OPEN_RATE: usize = 32;
const MIN_LONG_ROUND_TRIP: Duration = Duration::from_millis(5);
/// A batch that is unexecuted after this many rounds of votes has met a queue.
const ROUNDS_WITHOUT_QUEUE: u32 = 2;
/// The time for which a client's small requests are expected to go on.
const MEMORY: Duration = Duration::from_secs(60);
/// A client whose last large turn is more recent than this is part of the load, also if it sends a small request.
const BULK_MEMORY: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
pub(super) struct BulkPacer {
    /// The time of each client's last batch in which its requests together were not small.
    bulk_clients: BTreeMap<ClientId, Duration>,
    /// The time of the last request of each client that is not part of the load.
    small_clients: BTreeMap<ClientId, Duration>,
    last_bulk: Option<BulkBatch>,
}

/// A batch with a full share of large requests, which was proposed beside small ones.
#[derive(Clone)]
struct BulkBatch {
    sequence: SequenceNumber,
    proposed_at: Duration,
    /// The time at which the next may follow, even if this one is not executed.
    due: Duration,
    rate: usize,
    /// The clients that have had a request in it or since. Another would be unfair to those that wait (R18).
    served: BTreeSet<ClientId>,
}

fn weight(request: &Signed<Request>) -> usize {
    request.operations.len().saturating_mul(OPERATION_WEIGHT).saturating_add(request.size())
}

fn rate(context: &Context, oldest_age: Duration) -> usize {
    let delays = &context.local_delays;
    let has_queue = oldest_age > delays.usual().saturating_mul(ROUNDS_WITHOUT_QUEUE);
    if delays.round_trip >= MIN_LONG_ROUND_TRIP && !has_queue { OPEN_RATE } else { MIN_RATE }
}

fn is_recent(time: Duration, now: Duration) -> bool {
    now.saturating_sub(time) < MEMORY
}

impl BulkPacer {
    fn unexecuted(&self, executed: SequenceNumber) -> Option<&BulkBatch> {
        self.last_bulk.as_ref().filter(|batch| batch.sequence > executed)
    }

    /// The batch for which large requests must wait.
    fn awaited(&self, now: Duration, executed: SequenceNumber) -> Option<&BulkBatch> {
        self.unexecuted(executed).filter(|batch| now < batch.due)
    }

    pub fn admits(&self, request: &Signed<Request>, now: Duration, executed: SequenceNumber) -> bool {
        self.awaited(now, executed)
            .is_none_or(|batch| weight(request) <= MAX_SMALL_WEIGHT && !batch.served.contains(&request.client))
    }

    /// The weight at which the next batch gives no client a second turn.
    pub fn full_weight(&self, now: Duration, executed: SequenceNumber) -> usize {
        if self.last_bulk.as_ref().is_none_or(|batch| !is_recent(batch.proposed_at, now)) {
            return usize::MAX;
        }
        match self.unexecuted(executed) {
            None => SHARE,
            Some(batch) if now < batch.due => 0,
            Some(batch) => (now.saturating_sub(batch.proposed_at).as_micros() as usize).saturating_mul(batch.rate).max(SHARE),
        }
    }

    /// Follows a proposal. `oldest_age` is the time since the oldest unexecuted batch was proposed.
    pub fn record(
        &mut self,
        context: &Context,
        sequence: SequenceNumber,
        executed: SequenceNumber,
        oldest_age: Duration,
        requests: &[Verified<Signed<Request>>],
    ) {
        let now = context.now.monotonic;
        let mut weights: BTreeMap<ClientId, usize> = BTreeMap::new();
        for request in requests {
            let total = weights.entry(request.client).or_default();
            *total = total.saturating_add(weight(request));
        }
        let large_weight: usize = weights.iter().map(|(client, weight)| self.classify(context, *client, *weight)).sum();
        if large_weight >= SHARE {
            self.bulk_clients.retain(|_, last| is_recent(*last, now));
            self.small_clients.retain(|_, last| is_recent(*last, now));
            let rate = rate(context, oldest_age);
            let at_rate = Duration::from_micros(large_weight.div_ceil(rate) as u64);
            let pause = at_rate.min(context.transmission_time(large_weight)).min(fraction(context.config.timing.base_timeout, 2));
            let batch = BulkBatch {
                sequence,
                proposed_at: now,
                due: now.saturating_add(pause),
                rate,
                served: weights.into_keys().collect(),
            };
            self.last_bulk = (!self.small_clients.is_empty()).then_some(batch);
        } else if let Some(batch) = self.last_bulk.as_mut().filter(|batch| batch.sequence > executed) {
            batch.served.extend(weights.into_keys());
        }
    }

    /// Notes the weight of a client's requests in a batch, and returns it unless it is small.
    fn classify(&mut self, context: &Context, client: ClientId, weight: usize) -> usize {
        let now = context.now.monotonic;
        if weight > MAX_SMALL_WEIGHT {
            self.bulk_clients.insert(client, now);
            self.small_clients.remove(&client);
            return weight;
        }
        let is_report = context.members().replicas.iter().any(|replica| replica.signing_key == client.0);
        if !is_report && self.bulk_clients.get(&client).is_none_or(|last| now.saturating_sub(*last) >= BULK_MEMORY) {
            self.small_clients.insert(client, now);
        }
        0
    }
}
