//! The pool of requests waiting to be ordered: admission limits, round-robin batching and request timers.

mod invariants;

use super::delays::{NotCompared, RequestDelays};
use super::waits::Waits;
use super::withheld::Withheld;
use crate::execution::{Admission, RequestWindow};
use pbft_crypto::Digest;
use pbft_invariant::deduct;
use pbft_message::{
    Batch, ClientId, Domain, Genesis, LARGE_BODY_BYTES, Parameters, Request, RequestRefusal, Signed, Timestamp, Verified,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Time that a client should wait before retrying a busy replica, in milliseconds.
pub(super) const RETRY_AFTER_MS: u64 = 100;

/// The room in a batch that is kept for its header.
const BATCH_HEADER_BYTES: usize = 64;

/// Maximum requests resent to the primary at a time.
const MAX_REMINDERS: usize = 256;

/// The limits on a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchLimits {
    pub max_requests: usize,
    pub max_bytes: usize,
    /// A batch that has this many operations, or `full_bytes`, gives no client a second turn (R19).
    pub full_operations: usize,
    pub full_bytes: usize,
}

/// The requests waiting to be ordered, and each client's ordered timestamps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RequestPool {
    /// The authorised clients, each with its timestamps in committed batches (R8).
    windows: BTreeMap<ClientId, RequestWindow>,
    waiting: BTreeMap<ClientId, ClientQueue>,
    /// The clients with unproposed requests, in the round-robin order in which the primary serves them (R18).
    round_robin: VecDeque<ClientId>,
    /// The total number of unproposed requests.
    unproposed: usize,
    waits: Waits,
    /// Clients that had a direct request removed. Their next one may need to be broadcast (R2).
    advanced: BTreeSet<ClientId>,
    pub(super) withheld: Withheld,
    /// The large relayed requests that a turn has made their clients' lowest.
    next_large: BTreeMap<ClientId, Timestamp>,
    count: usize,
    bytes: usize,
    limits: PoolLimits,
    delays: NotCompared<RequestDelays>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct PoolLimits {
    per_client: usize,
    count: usize,
    bytes: usize,
}

/// One client's requests waiting to be ordered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ClientQueue {
    requests: BTreeMap<Timestamp, Pending>,
    unproposed: BTreeSet<Timestamp>,
    /// The watched requests that came directly from the client, and whether each has been broadcast.
    direct: BTreeMap<Timestamp, bool>,
    /// The watched request last resent to the primary, and the time of that.
    reminded: Option<(Timestamp, Duration)>,
    /// The time at which the client began to wait, or at which one of its requests was last ordered.
    unserved_since: Duration,
}

impl ClientQueue {
    fn lowest_watched(&self) -> Option<&Pending> {
        self.requests.values().find(|pending| pending.watched)
    }

    /// Whether the client is at its limit. It may have `max` requests in flight, plus as many proposed ones, which other replicas
    /// may have answered before they are committed here.
    fn is_full(&self, max: usize) -> bool {
        self.unproposed.len() >= max || self.requests.len() >= max.saturating_mul(2)
    }

    /// The request in the client's reserved entry, which a proposal vacates. After a view change there may be several.
    fn reserved(&self) -> Option<Timestamp> {
        self.unproposed.iter().rev().copied().find(|timestamp| self.requests.get(timestamp).is_some_and(|pending| pending.reserved))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Pending {
    request: Verified<Signed<Request>>,
    digest: Digest,
    /// The time of arrival.
    since: Duration,
    watched: bool,
    /// Whether it was admitted to a full pool or queue, through the client's reserved entry.
    reserved: bool,
}

/// The way in which a request has reached this replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Client,
    /// Another replica has relayed or proposed it.
    Relay,
}

/// The outcome of adding an acceptable request to the pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admitted {
    /// The request is waiting to be ordered, and has just become watched.
    Watched,
    /// The request is waiting to be ordered.
    Waiting,
    /// The request is already ordered. The executor has the reply, or will have it.
    Ordered,
}

impl RequestPool {
    /// The number of requests waiting to be ordered.
    pub fn count(&self) -> usize {
        self.count
    }

    pub fn new(members: &Genesis, count: usize, bytes: usize) -> Self {
        let per_client = members.parameters.requests_in_flight;
        let clients = members.clients.iter().chain(&members.operators);
        let windows = clients.map(|client| (client.signing_key, RequestWindow::new(per_client))).collect();
        Self {
            windows,
            waiting: BTreeMap::new(),
            round_robin: VecDeque::new(),
            unproposed: 0,
            waits: Waits::default(),
            advanced: BTreeSet::new(),
            withheld: Withheld::default(),
            next_large: BTreeMap::new(),
            count: 0,
            bytes: 0,
            limits: PoolLimits { per_client, count, bytes },
            delays: NotCompared::default(),
        }
    }

    /// The total size of the requests waiting to be ordered, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The bound on `count`: the limit, as many again that were proposed from reserved entries, and each client's reserved entry.
    pub fn max_count(&self) -> usize {
        self.limits.count.saturating_mul(2).saturating_add(self.windows.len())
    }

    /// The ordered timestamps of each authorised client.
    pub fn windows(&self) -> &BTreeMap<ClientId, RequestWindow> {
        &self.windows
    }

    /// The histograms of waiting times (R18).
    pub fn delays(&self) -> &RequestDelays {
        &self.delays.0
    }

    /// Adds a request. With `watch`, its timer runs from `now` (R18). A request relayed by a replica may use its client's one
    /// reserved entry, which is available until the pool reaches twice its limits (R19). It displaces a higher timestamp there:
    /// backups time the lowest, so refusing it would let the client depose the primary.
    pub fn add(
        &mut self,
        request: Verified<Signed<Request>>,
        domain: &Domain,
        now: Duration,
        watch: bool,
        source: Source,
    ) -> Result<Admitted, RequestRefusal> {
        let (client, timestamp) = (request.client, request.timestamp);
        let window = self.windows.get(&client).ok_or(RequestRefusal::UnknownClient)?;
        match window.admits(timestamp) {
            Admission::Ordered => return Ok(Admitted::Ordered),
            Admission::TooOld => return Err(RequestRefusal::TooOld),
            Admission::New => {}
        }
        let digest = request.digest(domain);
        let is_large = request.size() >= LARGE_BODY_BYTES;
        if let Some(known) = self.waiting.get_mut(&client).and_then(|waiting| waiting.requests.get_mut(&timestamp)) {
            if known.digest != digest {
                // Either request may still be executed, so only the client table can refuse one for good (R8).
                return Err(RequestRefusal::Busy { retry_after_ms: RETRY_AFTER_MS });
            }
            let newly_watched = watch && !known.watched;
            known.watched |= newly_watched;
            if newly_watched {
                self.watch(client, timestamp, is_large, now);
                return Ok(Admitted::Watched);
            }
            return Ok(Admitted::Waiting);
        }
        let relayed = source == Source::Relay;
        let bytes = self.bytes.saturating_add(request.size());
        let full = self.count >= self.limits.count || bytes > self.limits.bytes;
        let waiting = self.waiting.get(&client);
        let is_busy = full || waiting.is_some_and(|waiting| waiting.is_full(self.limits.per_client));
        // A client with no waiting request may use it too, so that a few clients cannot fill the pool and lock out the rest.
        let may_be_reserved = relayed || waiting.is_none();
        let displaced = waiting.filter(|_| is_busy && relayed).and_then(ClientQueue::reserved);
        let has_entry = displaced.map_or(self.count < self.max_count(), |occupant| timestamp < occupant);
        let is_reserved = may_be_reserved && has_entry && bytes <= self.limits.bytes.saturating_mul(2);
        if is_busy && !is_reserved {
            return Err(RequestRefusal::Busy { retry_after_ms: RETRY_AFTER_MS });
        }
        let waiting = self.waiting.entry(client).or_insert_with(|| ClientQueue { unserved_since: now, ..ClientQueue::default() });
        self.count = self.count.saturating_add(1);
        self.bytes = bytes;
        if waiting.unproposed.is_empty() {
            self.round_robin.push_back(client);
        }
        waiting.unproposed.insert(timestamp);
        self.unproposed = self.unproposed.saturating_add(1);
        waiting.requests.insert(timestamp, Pending { request, digest, since: now, watched: watch, reserved: is_busy });
        if let Some(displaced) = displaced {
            self.take(client, displaced);
            if !watch {
                self.restart_wait(client, now);
            }
        }
        if watch {
            self.watch(client, timestamp, is_large, now);
            return Ok(Admitted::Watched);
        }
        Ok(Admitted::Waiting)
    }

    /// Marks a waiting request as received directly from its client. Returns whether it is the lowest such request.
    pub fn mark_direct(&mut self, client: ClientId, timestamp: Timestamp) -> bool {
        let Some(waiting) = self.waiting.get_mut(&client) else { return false };
        let is_lowest = waiting.direct.range(..timestamp).next().is_none();
        waiting.direct.insert(timestamp, is_lowest);
        is_lowest
    }

    /// Returns the clients that have had a direct request removed since the last call.
    pub fn take_advanced(&mut self) -> BTreeSet<ClientId> {
        std::mem::take(&mut self.advanced)
    }

    /// Returns the client's lowest direct request, but each only once.
    pub fn take_new_lowest(&mut self, client: ClientId) -> Option<Verified<Signed<Request>>> {
        let waiting = self.waiting.get_mut(&client)?;
        let (timestamp, is_broadcast) = waiting.direct.iter_mut().next().filter(|(_, is_broadcast)| !**is_broadcast)?;
        *is_broadcast = true;
        self.withheld.remove(client, *timestamp);
        waiting.requests.get(timestamp).map(|pending| pending.request.clone())
    }

    /// Returns the client's withheld requests that are not proposed yet.
    pub fn take_withheld(&mut self, client: ClientId) -> Vec<Verified<Signed<Request>>> {
        let withheld = self.withheld.take(client);
        let Some(waiting) = self.waiting.get(&client) else { return Vec::new() };
        let pending = withheld.intersection(&waiting.unproposed).filter_map(|timestamp| waiting.requests.get(timestamp));
        pending.map(|pending| pending.request.clone()).collect()
    }

    /// Returns the large relayed requests that have become their client's lowest, each only once.
    pub fn take_next_large(&mut self) -> Vec<Verified<Signed<Request>>> {
        let next = std::mem::take(&mut self.next_large);
        next.into_iter().filter_map(|(client, timestamp)| self.get(client, timestamp).cloned()).collect()
    }

    /// Selects the requests for a batch, round-robin over clients. They stay in the pool until they are ordered. A request that
    /// does not fit, or fails `admits`, goes first in the next batch. The first round continues, so small requests overtake large ones (R24).
    pub fn next_batch(
        &mut self,
        now: Duration,
        limits: BatchLimits,
        admits: impl Fn(&Signed<Request>) -> bool,
    ) -> Vec<Verified<Signed<Request>>> {
        let mut batch = Vec::new();
        let room = limits.max_bytes.saturating_sub(BATCH_HEADER_BYTES);
        let (mut first_round, mut skipped) = (self.round_robin.len(), Vec::new());
        let (mut operations, mut bytes) = (0_usize, 0_usize);
        while batch.len() < limits.max_requests {
            let is_full = !skipped.is_empty() || operations >= limits.full_operations || bytes >= limits.full_bytes;
            if first_round == 0 && is_full {
                break;
            }
            first_round = first_round.saturating_sub(1);
            let Some(client) = self.round_robin.pop_front() else { break };
            let Some(waiting) = self.waiting.get_mut(&client) else { continue };
            let Some(timestamp) = waiting.unproposed.first().copied() else { continue };
            let Some(pending) = waiting.requests.get(&timestamp) else { continue };
            if pending.request.size() > room.saturating_sub(bytes) || !admits(&pending.request) {
                skipped.push(client);
                continue;
            }
            bytes = bytes.saturating_add(pending.request.size());
            operations = operations.saturating_add(pending.request.operations.len());
            batch.push(pending.request.clone());
            self.delays.0.proposed.add(now.saturating_sub(pending.since));
            waiting.unproposed.remove(&timestamp);
            deduct(&mut self.unproposed, 1);
            if !waiting.unproposed.is_empty() {
                self.round_robin.push_back(client);
            }
        }
        skipped.into_iter().rev().for_each(|client| self.round_robin.push_front(client));
        batch
    }

    /// Returns the request if it is waiting.
    pub fn get(&self, client: ClientId, timestamp: Timestamp) -> Option<&Verified<Signed<Request>>> {
        self.waiting.get(&client)?.requests.get(&timestamp).map(|pending| &pending.request)
    }

    /// Whether a request with this timestamp is ordered, and still in the client's window.
    pub fn is_ordered(&self, client: ClientId, timestamp: Timestamp) -> bool {
        self.windows.get(&client).is_some_and(|window| window.admits(timestamp) == Admission::Ordered)
    }

    /// Whether the client may use this timestamp, and no request with it is waiting.
    pub fn is_new(&self, client: ClientId, timestamp: Timestamp) -> bool {
        let is_usable = self.windows.get(&client).is_some_and(|window| window.admits(timestamp) == Admission::New);
        is_usable && self.get(client, timestamp).is_none()
    }

    pub fn is_direct(&self, client: ClientId, timestamp: Timestamp) -> bool {
        self.waiting.get(&client).is_some_and(|waiting| waiting.direct.contains_key(&timestamp))
    }

    pub fn has_unproposed(&self) -> bool {
        !self.round_robin.is_empty()
    }

    /// The time since which the client that is next in the round-robin order has had no request ordered.
    pub fn next_unserved_since(&self) -> Option<Duration> {
        Some(self.waiting.get(self.round_robin.front()?)?.unserved_since)
    }

    /// The time of arrival of a client's first unproposed request.
    pub fn unproposed_since(&self, client: ClientId) -> Option<Duration> {
        let waiting = self.waiting.get(&client)?;
        Some(waiting.requests.get(waiting.unproposed.first()?)?.since)
    }

    /// The number of unproposed requests, and their estimated size in bytes.
    pub fn size_unproposed(&self) -> (usize, usize) {
        let each = self.bytes.checked_div(self.count).unwrap_or(0);
        (self.unproposed, self.unproposed.saturating_mul(each))
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Marks a batch's requests as ordered and removes them. The batch and all earlier ones must be committed (R18).
    pub fn ordered(&mut self, batch: &Batch, now: Duration) {
        for request in batch.requests() {
            self.mark_ordered(request, now);
        }
    }

    /// Does the same for one request. A replay is no turn for its client.
    fn mark_ordered(&mut self, request: &Request, now: Duration) {
        let is_new = self.windows.get_mut(&request.client).is_some_and(|window| window.insert(request.timestamp));
        if let Some(since) = self.remove(request.client, request.timestamp, now) {
            self.delays.0.committed.add(now.saturating_sub(since));
        } else if is_new {
            self.count_turn(request.client, request.timestamp, now);
        }
        self.forget_too_old(request.client, now);
        self.waiting.entry(request.client).and_modify(|waiting| waiting.unserved_since = now);
    }

    /// Removes the client's requests that have fallen below its window: they can never be executed (R18).
    fn forget_too_old(&mut self, client: ClientId, now: Duration) {
        loop {
            let lowest = self.waiting.get(&client).and_then(|waiting| waiting.requests.keys().next().copied());
            let Some(lowest) = lowest else { return };
            if self.windows.get(&client).is_some_and(|window| window.admits(lowest) == Admission::New) {
                return;
            }
            self.remove(client, lowest, now);
        }
    }

    /// Replaces the clients' windows with those of a fetched or restored state, and removes the requests that they rule out.
    pub fn restore(&mut self, windows: BTreeMap<ClientId, RequestWindow>, now: Duration) {
        self.windows = windows;
        let waiting: Vec<(ClientId, Timestamp)> = self
            .waiting
            .iter()
            .flat_map(|(client, waiting)| waiting.requests.keys().map(|timestamp| (*client, *timestamp)))
            .collect();
        for (client, timestamp) in waiting {
            if self.windows.get(&client).is_none_or(|window| window.admits(timestamp) != Admission::New) {
                self.remove(client, timestamp, now);
            }
        }
    }

    /// Removes the requests that exceed the limits of a new epoch. They would make a batch invalid (R4).
    pub fn retain_within(&mut self, parameters: &Parameters, now: Duration) {
        let requests = self.waiting.values().flat_map(|waiting| waiting.requests.values()).map(|pending| &pending.request);
        let invalid = requests.filter(|request| parameters.check_request(request).is_err());
        for (client, timestamp) in invalid.map(|request| (request.client, request.timestamp)).collect::<Vec<_>>() {
            self.remove(client, timestamp, now);
        }
    }

    /// Removes a request that is ordered or never will be, and returns its time of arrival.
    fn remove(&mut self, client: ClientId, timestamp: Timestamp, now: Duration) -> Option<Duration> {
        let since = self.take(client, timestamp)?;
        self.count_turn(client, timestamp, now);
        Some(since)
    }

    /// Removes a request without ending its client's wait.
    fn take(&mut self, client: ClientId, timestamp: Timestamp) -> Option<Duration> {
        let waiting = self.waiting.get_mut(&client)?;
        let pending = waiting.requests.remove(&timestamp)?;
        deduct(&mut self.count, 1);
        deduct(&mut self.bytes, pending.request.size());
        if waiting.unproposed.remove(&timestamp) {
            deduct(&mut self.unproposed, 1);
            if waiting.unproposed.is_empty() {
                self.round_robin.retain(|other| *other != client);
            }
        }
        if waiting.direct.remove(&timestamp).is_some() {
            self.advanced.insert(client);
            self.withheld.remove(client, timestamp);
        }
        if self.waiting.get(&client).is_some_and(|waiting| waiting.requests.is_empty()) {
            self.waiting.remove(&client);
        }
        Some(pending.since)
    }

    /// Starts the client's wait. A lower request does not restart it, or a faulty replica could gain time by relaying requests in
    /// descending order. It does if either is large, because only a small request has a deadline (R18).
    fn watch(&mut self, client: ClientId, timestamp: Timestamp, is_large: bool, now: Duration) {
        if self.waits.of(client).is_none_or(|wait| (is_large || wait.is_large) && timestamp < wait.timestamp) {
            self.restart_wait(client, now);
        }
    }

    fn count_turn(&mut self, client: ClientId, timestamp: Timestamp, now: Duration) {
        let Some(wait) = self.waits.of(client).filter(|wait| wait.is_ended_by(client, timestamp)) else { return };
        let Some(lowest) = self.waiting.get(&client).and_then(ClientQueue::lowest_watched) else {
            return self.waits.end(client);
        };
        // Ordering a higher request must not restart the time of a lower one that arrived during the wait.
        let start = if lowest.request.timestamp < timestamp { wait.since.max(lowest.since) } else { now };
        self.waits.start(&lowest.request, lowest.since, start);
        if lowest.request.size() >= LARGE_BODY_BYTES && !self.is_direct(client, lowest.request.timestamp) {
            self.next_large.insert(client, lowest.request.timestamp);
        }
    }

    fn restart_wait(&mut self, client: ClientId, now: Duration) {
        match self.waiting.get(&client).and_then(ClientQueue::lowest_watched) {
            Some(lowest) => self.waits.start(&lowest.request, lowest.since, now),
            None => self.waits.end(client),
        }
    }

    pub const fn waits(&self) -> &Waits {
        &self.waits
    }

    /// Returns the lowest watched requests that have waited longer than `interval`, each at most once per `interval`. The primary
    /// may have missed or refused them.
    pub fn reminders(&mut self, now: Duration, interval: Duration) -> Vec<Verified<Signed<Request>>> {
        let since = now.saturating_sub(interval);
        let mut requests = Vec::new();
        for wait in self.waits.iter().filter(|wait| wait.since < since).take(MAX_REMINDERS) {
            let Some(waiting) = self.waiting.get_mut(&wait.client) else { continue };
            let Some(request) = waiting.lowest_watched().map(|lowest| lowest.request.clone()) else { continue };
            if waiting.reminded.is_some_and(|(known, at)| known == request.timestamp && at >= since) {
                continue;
            }
            waiting.reminded = Some((request.timestamp, now));
            requests.push(request);
        }
        requests
    }

    /// The other small requests of the clients with these reminders, as far as the limit on reminders allows. A primary that has
    /// missed one request has probably missed the next, and would otherwise get one of them per reminder.
    pub fn backlog_behind(&self, reminders: &[Verified<Signed<Request>>]) -> Vec<Verified<Signed<Request>>> {
        let mut backlog = Vec::new();
        for lowest in reminders {
            let Some(queue) = self.waiting.get(&lowest.client).filter(|queue| queue.unproposed.contains(&lowest.timestamp)) else {
                continue;
            };
            let room = MAX_REMINDERS.saturating_sub(reminders.len()).saturating_sub(backlog.len());
            let later = queue.unproposed.range(lowest.timestamp..).skip(1).take(room);
            let requests = later.filter_map(|timestamp| queue.requests.get(timestamp)).map(|pending| &pending.request);
            // The primary pulls large requests one at a time (R24).
            backlog.extend(requests.filter(|request| request.size() < LARGE_BODY_BYTES).cloned());
        }
        backlog
    }

    /// The start of the longest wait.
    pub fn watched_since(&self) -> Option<Duration> {
        self.waits.longest().map(|wait| wait.since)
    }

    /// For a new view, marks every waiting request as unproposed and watched, and restarts its timer (R18).
    pub fn requeue(&mut self, now: Duration) {
        // In any fixed order, views that end before their first round would starve the last clients (R18).
        let mut clients: Vec<(Duration, ClientId)> =
            self.waiting.iter().map(|(client, waiting)| (waiting.unserved_since, *client)).collect();
        clients.sort_unstable();
        self.round_robin = clients.into_iter().map(|(_, client)| client).collect();
        self.unproposed = self.count;
        for waiting in self.waiting.values_mut() {
            waiting.unproposed = waiting.requests.keys().copied().collect();
            waiting.requests.values_mut().for_each(|pending| pending.watched = true);
            if let Some(lowest) = waiting.lowest_watched() {
                self.waits.start(&lowest.request, now, now);
            }
            waiting.reminded = None;
        }
    }

    /// Marks a batch's requests as proposed.
    pub fn proposed(&mut self, batch: &Batch, now: Duration) {
        let mut emptied = false;
        for request in batch.requests() {
            let Some(waiting) = self.waiting.get_mut(&request.client) else { continue };
            if !waiting.unproposed.remove(&request.timestamp) {
                continue;
            }
            deduct(&mut self.unproposed, 1);
            if let Some(pending) = waiting.requests.get(&request.timestamp) {
                self.delays.0.proposed.add(now.saturating_sub(pending.since));
            }
            emptied |= waiting.unproposed.is_empty();
        }
        if emptied {
            let waiting = &self.waiting;
            self.round_robin.retain(|client| waiting.get(client).is_some_and(|waiting| !waiting.unproposed.is_empty()));
        }
    }

    /// All unproposed requests, for relaying to a new primary.
    pub fn all_unproposed(&self) -> impl Iterator<Item = &Verified<Signed<Request>>> {
        let unproposed = self.waiting.values().flat_map(|waiting| waiting.unproposed.iter().map(move |one| (waiting, one)));
        unproposed.filter_map(|(waiting, timestamp)| waiting.requests.get(timestamp)).map(|pending| &pending.request)
    }
}

#[cfg(test)]
mod tests;
