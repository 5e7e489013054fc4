//! The client side of the protocol (R2): sending and retransmitting requests, and accepting their replies.
//!
//! A new request goes to the primary of the presumed view. The first request is broadcast to all replicas because no view is
//! known yet, and so is a periodic *sample*, which lets the backups measure the primary (R18). After a timeout or the first
//! refusal, a request is broadcast repeatedly with backoff. An answer is accepted once `weak_quorum` distinct replicas have
//! sent it, because one of them is correct. Six details:
//!
//! - A request whose predecessors are being answered waits in a queue, and is not lost. It times out only when the answers stop.
//! - Replicas announce each view. Unanswered requests then go to the new primary, and the oldest small one soon goes to all.
//! - `Busy` is not an answer. It only delays retransmission to the replica that sent it, so a faulty replica cannot use it to
//!   keep the request from the others.
//! - `TooLarge` is not an answer while the request is within this session's limits: the replica is in another epoch, or lies.
//! - A correct replica may change its answer, from a refusal to a reply or from results to "no longer kept". Each of a
//!   replica's last few distinct answers therefore counts, but only once.
//! - A large request is not broadcast while it may be in transit, and rarely repeated on the same connection (R24).

mod coalescer;
mod epochs;
mod fetch;
mod outcome;
mod pins;
mod primary;
mod read;
mod receipt;
mod routing;
#[cfg(test)]
mod tests;
mod window;

pub use coalescer::{Coalescer, may_resend_alone};
#[doc(hidden)]
pub use fetch::{FetchPlan, FetchSources, FetchTally, Fetched};
pub use outcome::{Accepted, Completed, RequestError, SubmitError};
pub use read::ReadTally;
pub use receipt::PendingReceipt;

use crate::Bandwidth;
use pbft_crypto::{Digest, SecretKey};
use pbft_invariant::deduct;
use pbft_message::{
    Authenticator, Blob, Blobs, ClientId, ClientMessage, Genesis, LARGE_BODY_BYTES, Outcome, Parameters, ReplicaId, ReplicaMessage,
    Reply, Request, RequestRefusal, Signed, Timestamp, View, codec,
};
use routing::Routing;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use window::Window;

/// The largest request that is broadcast as a sample.
const MAX_SAMPLE_BYTES: usize = 64 << 10;

/// A request that takes this long to transmit counts as large whatever its size, and one that takes twice as long is no sample.
/// At the default bandwidth, these are the limits by size.
const LARGE_TRANSMISSION: Duration = Duration::from_micros(15_625);

/// The number of distinct answers kept per replica and request. The oldest is dropped first.
const MAX_ANSWERS_PER_REPLICA: usize = 4;

/// A request is identified by its client and timestamp, never by its signature (R2).
type RequestId = (ClientId, Timestamp);

/// The minimum delay before the first retransmission. The delay doubles with each attempt.
const RETRY_INITIAL: Duration = Duration::from_millis(300);
/// The limit to which measured latency can raise the delay before the first retransmission.
const MAX_ADAPTIVE_DELAY: Duration = Duration::from_secs(2);
/// The maximum delay before the first retransmission, and the maximum pause after `Busy`. It also limits later delays, unless
/// the requests in flight take longer to transmit.
pub const RETRY_MAX: Duration = Duration::from_secs(4);
/// The minimum time that an unordered read waits for a quorum.
const MIN_READ_TIMEOUT: Duration = Duration::from_millis(100);
/// The minimum pause after `Busy`.
const BUSY_MIN: Duration = Duration::from_millis(20);
/// A large request is broadcast after this many transmission times: to the primary, on to the backups, and one to spare.
const TRANSIT_FACTOR: u32 = 3;
/// A large request is repeated on a connection only after this many transmission times and `RETRY_MAX`, in case its reply was lost.
const REPEAT_FACTOR: u32 = 8;

/// One client's requests in flight.
///
/// To drive a session:
/// 1. call [`submit`](Self::submit), [`resubmit`](Self::resubmit) or [`abandon`](Self::abandon) for the user, and
///    [`handle_message`](Self::handle_message), [`handle_connected`](Self::handle_connected) or
///    [`handle_timeout`](Self::handle_timeout) for network and timer events;
/// 2. after each call, drain [`poll_transmit`](Self::poll_transmit) and [`poll_completed`](Self::poll_completed), then use
///    [`poll_timeout`](Self::poll_timeout) to schedule `handle_timeout`.
///
/// `now` is a reading of any monotonic clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    genesis: Arc<Genesis>,
    authenticator: Authenticator,
    client: ClientId,
    /// `None` if the caller signs the requests.
    key: Option<SecretKey>,
    last_timestamp: Timestamp,
    routing: Routing,
    /// This client's timestamps from the lowest one in flight or pinned upwards. With more than W (`requests_in_flight`) of them, the
    /// lowest could fall out of the replicas' window (R8).
    used_timestamps: BTreeSet<Timestamp>,
    /// The timestamps that must stay in that window, once for each pin: reserved ones, and those that await a receipt (R27).
    pinned: Vec<Timestamp>,
    /// The highest view that each replica reported. A correct replica's view only increases (R13).
    views: BTreeMap<ReplicaId, View>,
    outstanding: BTreeMap<RequestId, Box<Outstanding>>,
    oldest: Option<Oldest>,
    /// A lower bound on the next deadline, cached to avoid scanning all requests on every message.
    wake: Option<Duration>,
    bytes_in_flight: usize,
    bandwidth: Bandwidth,
    /// The replicas that are known to be unreachable.
    disconnected: BTreeSet<ReplicaId>,
    /// The moving average of request latency.
    average_latency: Duration,
    /// The request whose reply was the last to be accepted, and the time of that.
    last_answer: Option<(RequestId, Duration)>,
    window: Window,
    to_send: BTreeSet<(RequestId, ReplicaId)>,
    completed: VecDeque<Completed>,
}

/// The oldest small request in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Oldest {
    id: RequestId,
    broadcast_at: Duration,
}

/// A request without an accepted answer.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Outstanding {
    request: Signed<Request>,
    digest: Digest,
    since: Duration,
    /// The number of requests in flight at that time, including this one.
    in_flight: usize,
    /// The distinct pairs of a replica and the digest of its answer, in order of arrival.
    answers: Vec<(ReplicaId, Digest)>,
    /// The last primary that the request was sent to, or `None` once it has been broadcast.
    primary: Option<ReplicaId>,
    /// The time of the first broadcast.
    broadcast_at: Option<Duration>,
    /// The number of times that the timer was set.
    attempts: u32,
    /// The time of the next broadcast.
    deadline: Duration,
    /// The replicas that answered `Busy`, each with the end of its pause.
    busy: BTreeMap<ReplicaId, Duration>,
    /// For a large request: its transmission time, else zero.
    transit: Duration,
    /// The last time that a large request ahead of it was answered, or else `since`.
    queued_until: Duration,
    /// For a large request: the replicas that it was sent to, and when.
    sent: BTreeMap<ReplicaId, Duration>,
}

impl Session {
    /// Creates a session for the client with this signing key, in the authenticator's cluster and epoch.
    pub fn new(authenticator: Authenticator, key: SecretKey) -> Self {
        let session = Self::without_key(authenticator, ClientId(key.public()));
        Self { key: Some(key), ..session }
    }

    /// Creates a session that cannot sign. The caller signs each request, and passes it to [`resubmit`](Self::resubmit).
    pub fn without_key(authenticator: Authenticator, client: ClientId) -> Self {
        Self {
            genesis: authenticator.genesis().clone(),
            authenticator,
            client,
            key: None,
            last_timestamp: Timestamp(0),
            routing: Routing::default(),
            used_timestamps: BTreeSet::new(),
            pinned: Vec::new(),
            views: BTreeMap::new(),
            outstanding: BTreeMap::new(),
            oldest: None,
            wake: None,
            bytes_in_flight: 0,
            bandwidth: Bandwidth::default(),
            disconnected: BTreeSet::new(),
            average_latency: Duration::ZERO,
            last_answer: None,
            window: Window::OPEN,
            to_send: BTreeSet::new(),
            completed: VecDeque::new(),
        }
    }

    /// Sets the bandwidth from which retransmission delays are computed. The default is [`Bandwidth::LAN`].
    pub const fn set_min_bandwidth(&mut self, bandwidth: Bandwidth) {
        self.bandwidth = bandwidth;
    }

    /// Signs a request with the next timestamp, max(last + 1, wall clock in microseconds since 1970), and starts sending it.
    pub fn submit(&mut self, now: Duration, wall_micros: u64, operations: Vec<Blob>) -> Result<Timestamp, SubmitError> {
        self.check_capacity()?;
        let timestamp = self.next_timestamp(wall_micros).ok_or(SubmitError::NoTimestampLeft)?;
        let request = self.sign(timestamp, operations)?;
        self.genesis.parameters.check_request(&request).map_err(SubmitError::Refused)?;
        let primary = self.primary();
        let is_due = self.routing.is_sample_due(now);
        let is_quick = self.bandwidth.transmission_time(request.size()) <= LARGE_TRANSMISSION.saturating_mul(2);
        let is_sample = is_due && is_quick && request.size() <= MAX_SAMPLE_BYTES;
        let goes_to_all = is_sample || self.disconnected.contains(&primary);
        self.insert(now, request, (!goes_to_all).then_some(primary))?;
        if is_sample {
            self.routing.record_sample(now);
        }
        Ok(timestamp)
    }

    /// The timestamp that [`submit`](Self::submit) would assign, or `None` if timestamps are exhausted.
    pub fn next_timestamp(&self, wall_micros: u64) -> Option<Timestamp> {
        self.last_timestamp.0.checked_add(1).map(|next| Timestamp(next.max(wall_micros)))
    }

    /// Signs a request with a timestamp of the caller's choice, for [`resubmit`](Self::resubmit).
    /// Fails with [`SubmitError::Refused`] if it exceeds the limits of every epoch so far.
    pub fn sign(&self, timestamp: Timestamp, operations: Vec<Blob>) -> Result<Signed<Request>, SubmitError> {
        let key = self.key.as_ref().ok_or(SubmitError::Refused(RequestRefusal::BadSignature))?;
        let request =
            self.authenticator.sign_request(Request { client: self.client, timestamp, operations: Blobs::new(&operations) }, key);
        self.chain().check_request(&request).map_err(SubmitError::Refused)?;
        Ok(request)
    }

    /// Broadcasts a request that is already signed. Replicas that have executed it answer from their reply caches.
    /// The request is not checked, and may belong to any client.
    pub fn resubmit(&mut self, now: Duration, request: Signed<Request>) -> Result<(), SubmitError> {
        if request.client != self.client || !self.is_pinned(request.timestamp) {
            self.check_capacity()?;
        }
        self.insert(now, request, None)
    }

    /// Stops sending a request and forgets it. It may still take effect.
    pub fn abandon(&mut self, client: ClientId, timestamp: Timestamp) {
        self.remove((client, timestamp));
        // The time is unknown here, so the next request's wait runs from its submission.
        self.watch_oldest(Duration::ZERO);
    }

    /// Handles a message from a replica's authenticated connection. Ignores all but replies, refusals and views.
    pub fn handle_message(&mut self, now: Duration, from: ReplicaId, message: ReplicaMessage) {
        if self.genesis.replica(from).is_none() {
            return;
        }
        match message {
            ReplicaMessage::Replies(replies) => replies.into_iter().for_each(|reply| self.on_reply(now, from, reply)),
            ReplicaMessage::Refused { client, timestamp, view, refusal } => {
                self.on_refused(now, from, (client, timestamp), view, refusal);
            }
            ReplicaMessage::View(view) => self.learn_view(now, from, view),
            _ => {}
        }
    }

    /// Handles a new connection to a replica by retransmitting its requests, which may have been lost.
    pub fn handle_connected(&mut self, replica: ReplicaId) {
        self.disconnected.remove(&replica);
        let is_recipient = |outstanding: &Outstanding| outstanding.primary.is_none_or(|primary| primary == replica);
        let ids = self.outstanding.iter().filter(|(_, outstanding)| is_recipient(outstanding)).map(|(id, _)| (*id, replica));
        self.to_send.extend(ids);
    }

    /// Reports that there is no connection to a replica, so that requests go to the others if it is the primary.
    pub fn handle_disconnected(&mut self, replica: ReplicaId) {
        self.disconnected.insert(replica);
    }

    /// Queues the retransmissions that are due.
    pub fn handle_timeout(&mut self, now: Duration) {
        let first = self.first_delay();
        let primary = self.primary();
        // Large requests share the links, so each may have to wait for the largest.
        let longest = self.outstanding.values().map(|outstanding| outstanding.transit).max().unwrap_or_default();
        for (id, outstanding) in &mut self.outstanding {
            let due = outstanding.busy.iter().filter(|(_, until)| **until <= now).map(|(replica, _)| *replica);
            self.to_send.extend(due.map(|replica| (*id, replica)));
            outstanding.busy.retain(|_, until| *until > now);
            if outstanding.deadline > now {
                continue;
            }
            if let Some((answered, at)) = self.last_answer
                && answered < *id
                && outstanding.transit.is_zero()
                && now < at.saturating_add(first.min(RETRY_MAX))
            {
                outstanding.deadline = at.saturating_add(first.min(RETRY_MAX));
                continue;
            }
            let is_reachable = outstanding.primary.is_some_and(|primary| !self.disconnected.contains(&primary));
            if is_reachable && outstanding.is_in_transit(now, longest) {
                outstanding.deadline = now.saturating_add(RETRY_INITIAL);
                continue;
            }
            if is_reachable && outstanding.transit.is_zero() {
                self.routing.record_timeout(outstanding.since, now);
            }
            if outstanding.is_with_other_than(primary) && !self.disconnected.contains(&primary) {
                outstanding.redirect(primary, *id, now, &mut self.to_send);
            } else {
                outstanding.send_to_all(&self.genesis, *id, now, &mut self.to_send);
            }
            outstanding.set_timer(now, first);
        }
        self.broadcast_oldest_if_due(now);
        self.schedule_wake();
    }

    /// The time at which to call [`handle_timeout`](Self::handle_timeout). It may be early if a request has completed since.
    pub const fn poll_timeout(&self) -> Option<Duration> {
        self.wake
    }

    /// The next message to send, with its recipient.
    pub fn poll_transmit(&mut self) -> Option<(ReplicaId, ClientMessage)> {
        loop {
            let (id, replica) = self.to_send.pop_first()?;
            if let Some(outstanding) = self.outstanding.get(&id) {
                return Some((replica, ClientMessage::Request(outstanding.request.clone())));
            }
        }
    }

    /// The next completed request.
    pub fn poll_completed(&mut self) -> Option<Completed> {
        self.completed.pop_front()
    }

    /// The client.
    pub const fn client(&self) -> ClientId {
        self.client
    }

    /// The cluster's parameters, which include the limits on requests.
    pub fn parameters(&self) -> &Parameters {
        &self.genesis.parameters
    }

    /// The moving average of the time from sending a request to accepting its result.
    #[doc(hidden)]
    pub const fn average_latency(&self) -> Duration {
        self.average_latency
    }

    /// The time after which an unordered read is ordered instead (R21). It may have to wait for a batch in flight.
    pub fn read_timeout(&self) -> Duration {
        MIN_READ_TIMEOUT.saturating_add(self.average_latency.saturating_mul(2))
    }

    /// A request that is in flight.
    pub fn request(&self, client: ClientId, timestamp: Timestamp) -> Option<&Signed<Request>> {
        self.outstanding.get(&(client, timestamp)).map(|outstanding| &outstanding.request)
    }

    /// The number of requests without an accepted answer.
    pub fn in_flight(&self) -> usize {
        self.outstanding.len()
    }

    /// Whether another request can be submitted without [`SubmitError::TooManyInFlight`].
    pub fn has_room(&self) -> bool {
        self.outstanding.len().max(self.used_timestamps.len()) < self.genesis.parameters.requests_in_flight
    }

    /// Whether further requests should wait in the client, because the cluster does not answer more in time.
    pub fn is_congested(&self) -> bool {
        self.outstanding.len() >= self.window.max_requests()
    }

    fn check_capacity(&self) -> Result<(), SubmitError> {
        if self.has_room() { Ok(()) } else { Err(SubmitError::TooManyInFlight(self.genesis.parameters.requests_in_flight)) }
    }

    fn insert(&mut self, now: Duration, request: Signed<Request>, primary: Option<ReplicaId>) -> Result<(), SubmitError> {
        let id = (request.client, request.timestamp);
        if self.outstanding.contains_key(&id) {
            return Err(SubmitError::AlreadyInFlight(id.1));
        }
        // The measured latency is stale after an idle period.
        if self.outstanding.is_empty()
            && now.saturating_sub(self.last_answer.map_or(Duration::ZERO, |(_, at)| at)) > MAX_ADAPTIVE_DELAY
        {
            self.average_latency = self.average_latency.min(RETRY_INITIAL);
            self.window = Window::OPEN;
        }
        let digest = request.digest(self.authenticator.request_domain());
        let (answers, busy) = (Vec::new(), BTreeMap::new());
        let time = self.bandwidth.transmission_time(request.size());
        let is_large = request.size() >= LARGE_BODY_BYTES || time >= LARGE_TRANSMISSION;
        let (transit, sent) = (if is_large { time } else { Duration::ZERO }, BTreeMap::new());
        let mut outstanding = Outstanding {
            request,
            digest,
            since: now,
            in_flight: self.outstanding.len().saturating_add(1),
            answers,
            primary,
            broadcast_at: None,
            attempts: 0,
            deadline: now,
            busy,
            transit,
            queued_until: now,
            sent,
        };
        match primary {
            Some(primary) => outstanding.send_to(primary, id, now, &mut self.to_send),
            None => outstanding.send_to_all(&self.genesis, id, now, &mut self.to_send),
        }
        self.bytes_in_flight = self.bytes_in_flight.saturating_add(outstanding.request.size());
        outstanding.set_timer(now, self.first_delay());
        self.wake_by(outstanding.deadline);
        self.outstanding.insert(id, Box::new(outstanding));
        self.watch_oldest(now);
        if id.0 == self.client {
            self.used_timestamps.insert(id.1);
            self.last_timestamp = self.last_timestamp.max(id.1);
        }
        Ok(())
    }

    fn on_reply(&mut self, now: Duration, from: ReplicaId, reply: Reply) {
        let id = (reply.client, reply.timestamp);
        self.learn_view(now, from, reply.view);
        let Some(outstanding) = self.outstanding.get_mut(&id) else { return };
        if reply.request != outstanding.digest {
            // Ours can never run if the other request is recorded (R8). Any other refusal of that one says nothing about ours.
            if !matches!(&reply.outcome, Outcome::Refused(refusal) if *refusal != RequestRefusal::ReadOnly) {
                self.on_refused(now, from, id, reply.view, RequestRefusal::TimestampReused);
            }
            return;
        }
        // Everything but the view must match (R2). Client, timestamp and request digest were compared above.
        let answer = Digest::of("pbft reply", &[&codec::encode(&(reply.epoch, reply.sequence, &reply.outcome))]);
        if outstanding.count(from, answer) < self.genesis.weak_quorum() {
            return;
        }
        let result = match reply.outcome {
            Outcome::Executed(results) => Ok(Accepted { timestamp: id.1, sequence: reply.sequence, results: results.parts() }),
            Outcome::Refused(refusal) => Err(RequestError::Refused(refusal)),
            Outcome::ExecutedResultGone => Err(RequestError::ResultGone(reply.sequence)),
        };
        let latency = now.saturating_sub(outstanding.since).min(MAX_ADAPTIVE_DELAY);
        if let Some(at) = outstanding.broadcast_at {
            self.routing.record_latency(now.saturating_sub(at).min(latency));
        }
        if outstanding.transit.is_zero() {
            self.window.record_answer(outstanding.in_flight, now.saturating_sub(outstanding.since));
        } else {
            // Large requests are never samples.
            self.routing.record_latency(latency);
            self.outstanding.range_mut(id..).for_each(|(_, behind)| behind.queued_until = now);
        }
        self.average_latency = self.average_latency.saturating_mul(7).saturating_add(latency).checked_div(8).unwrap_or_default();
        self.last_answer = Some((id, now));
        self.complete(now, id, result);
    }

    fn on_refused(&mut self, now: Duration, from: ReplicaId, id: RequestId, view: View, refusal: RequestRefusal) {
        self.learn_view(now, from, view);
        let first = self.first_delay();
        let Some(outstanding) = self.outstanding.get_mut(&id) else { return };
        if let RequestRefusal::Busy { retry_after_ms } = refusal {
            // Do not retransmit a large request while the previous copy may be in transit.
            let min_pause = BUSY_MIN.max(self.bandwidth.transmission_time(outstanding.request.size()));
            let pause = Duration::from_millis(retry_after_ms).min(RETRY_MAX).max(min_pause);
            outstanding.busy.insert(from, now.saturating_add(pause));
            return self.wake_by(now.saturating_add(pause));
        }
        let answer = Digest::of("pbft refusal", &[&codec::encode(&refusal)]);
        let is_about_other_limits = matches!(refusal, RequestRefusal::TooLarge { .. })
            && self.genesis.parameters.check_request(&outstanding.request).is_ok();
        if !is_about_other_limits && outstanding.count(from, answer) >= self.genesis.weak_quorum() {
            return self.complete(now, id, Err(RequestError::Refused(refusal)));
        }
        if outstanding.primary.is_some() {
            outstanding.send_to_all(&self.genesis, id, now, &mut self.to_send);
            outstanding.set_timer(now, first);
            let deadline = outstanding.deadline;
            self.wake_by(deadline);
        }
    }

    fn wake_by(&mut self, due: Duration) {
        self.wake = Some(self.wake.map_or(due, |wake| wake.min(due)));
    }

    fn complete(&mut self, now: Duration, id: RequestId, result: Result<Accepted, RequestError>) {
        self.remove(id);
        self.watch_oldest(now);
        self.completed.push_back(Completed { client: id.0, timestamp: id.1, result });
    }

    /// The delay before the first retransmission. It grows with latency and bytes in flight, because broadcasting a request
    /// that is merely in transit or queued adds load: every replica relays it to all others.
    fn first_delay(&self) -> Duration {
        RETRY_INITIAL
            .max(self.average_latency.min(self.routing.watched_latency).saturating_mul(3))
            .min(MAX_ADAPTIVE_DELAY)
            .saturating_add(self.bandwidth.transmission_time(self.bytes_in_flight))
    }

    fn remove(&mut self, id: RequestId) {
        let removed = self.outstanding.remove(&id);
        deduct(&mut self.bytes_in_flight, removed.map_or(0, |outstanding| outstanding.request.size()));
        self.advance_window();
        if self.outstanding.is_empty() {
            self.wake = None;
        }
    }

    fn advance_window(&mut self) {
        let in_flight = self.outstanding.keys().find(|(client, _)| *client == self.client).map(|(_, timestamp)| timestamp);
        match in_flight.into_iter().chain(&self.pinned).min().copied() {
            Some(lowest) => {
                while self.used_timestamps.first().is_some_and(|first| *first < lowest) {
                    self.used_timestamps.pop_first();
                }
            }
            None => self.used_timestamps.clear(),
        }
    }
}

impl Outstanding {
    /// Records an answer and returns the number of distinct replicas that gave it.
    fn count(&mut self, from: ReplicaId, answer: Digest) -> usize {
        if !self.answers.contains(&(from, answer)) {
            let oldest = self.answers.iter().position(|(replica, _)| *replica == from);
            let given = self.answers.iter().filter(|(replica, _)| *replica == from).count();
            if let Some(oldest) = oldest.filter(|_| given >= MAX_ANSWERS_PER_REPLICA) {
                self.answers.remove(oldest);
            }
            self.answers.push((from, answer));
        }
        self.answers.iter().filter(|(_, given)| *given == answer).count()
    }

    /// The time of the next retransmission, to all replicas or to one that was `Busy`.
    fn due(&self) -> Duration {
        self.busy.values().copied().fold(self.deadline, Duration::min)
    }

    /// Whether the request is large, and may still be on its way to the primary or from there to the backups.
    fn is_in_transit(&self, now: Duration, longest: Duration) -> bool {
        !self.transit.is_zero() && now < self.queued_until.saturating_add(longest.saturating_mul(TRANSIT_FACTOR))
    }

    /// Whether the request has gone only to primaries, and last to another than this one.
    fn is_with_other_than(&self, primary: ReplicaId) -> bool {
        self.primary.is_some_and(|recipient| recipient != primary)
    }

    fn redirect(&mut self, primary: ReplicaId, id: RequestId, now: Duration, to_send: &mut BTreeSet<(RequestId, ReplicaId)>) {
        self.primary = Some(primary);
        self.queued_until = now;
        self.send_to(primary, id, now, to_send);
    }

    fn send_to_all(&mut self, genesis: &Genesis, id: RequestId, now: Duration, to_send: &mut BTreeSet<(RequestId, ReplicaId)>) {
        self.primary = None;
        self.broadcast_at.get_or_insert(now);
        genesis.replica_ids().for_each(|replica| self.send_to(replica, id, now, to_send));
    }

    fn send_to(&mut self, replica: ReplicaId, id: RequestId, now: Duration, to_send: &mut BTreeSet<(RequestId, ReplicaId)>) {
        let pause = RETRY_MAX.saturating_add(self.transit.saturating_mul(REPEAT_FACTOR));
        if self.busy.contains_key(&replica) || self.sent.get(&replica).is_some_and(|at| now < at.saturating_add(pause)) {
            return;
        }
        if !self.transit.is_zero() {
            self.sent.insert(replica, now);
        }
        to_send.insert((id, replica));
    }

    /// Schedules the next broadcast with capped exponential backoff. Up to 25% jitter is subtracted so that clients do not retry
    /// together; it derives from the request digest, which keeps runs reproducible. The first delay never exceeds `RETRY_MAX`,
    /// or a client with many bytes in flight would delay the replacement of a dead primary.
    fn set_timer(&mut self, now: Duration, first: Duration) {
        let whole = first.min(RETRY_MAX).saturating_mul(2_u32.saturating_pow(self.attempts)).min(RETRY_MAX.max(first));
        let random = self.digest.as_bytes().iter().cycle().nth(self.attempts as usize).copied().unwrap_or_default();
        let jitter = whole.checked_div(1024).unwrap_or_default().saturating_mul(u32::from(random));
        self.attempts = self.attempts.saturating_add(1);
        self.deadline = now.saturating_add(whole.saturating_sub(jitter));
    }
}
