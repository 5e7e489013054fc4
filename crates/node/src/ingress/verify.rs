//! Ingress: decodes frames, applies rate limits and verifies signatures in parallel.

use crate::clock::Clock;
use crate::ingress::burst::{Burst, fill_client_burst};
use crate::ingress::known_evidence::KnownEvidence;
use crate::ingress::queries::Queries;
use crate::ingress::rate_limit::{ClientRateLimiter, bad_signature_penalty};
use crate::ingress::verify_budget::{VerifyBudget, has_invalid_batch, has_requests, is_useful};
use crate::pipeline::channels::{CoreMessage, ExecutorMessage, send_client_query};
use crate::pipeline::core_runner::CoreRunner;
use crate::pipeline::sender::is_for_executor;
use crate::pipeline::service_queries::ArrivedQuery;
use crate::shared::meters::{Meters, Stage};
use crate::shared::refusals::Source;
use crate::shared::roster::Roster;
use crate::shared::watchdog::Worker;
use crate::telemetry::cpu::CpuClock;
use bytes::Bytes;
use crossbeam_channel::{SendTimeoutError, Sender};
use pbft_crypto::{Job, PublicKey, Workers};
use pbft_message::{
    Authenticator, CHECKPOINT_QUERY, ClientId, ClientMessage, EPOCH_VERSION, Envelope, Epoch, Evidence, Hello, MAX_READ_BYTES,
    Message, Notice, ReplicaId, ReplicaMessage, Request, RequestRefusal, Role, Signed, Timestamp, Verified, VerifiedMessage, codec,
};
use pbft_network::{ConnectionId, Inbound};
use pbft_replica::{ArrivedRead, AttestationQuery, ExecutorCommand, MAX_QUESTION_BYTES, Route, ServiceQuery, Throttle, route};
use rayon::ThreadPool;
use rayon::prelude::*;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;

/// A larger message with requests is verified alone, so that votes and heartbeats never wait behind several and a duplicate costs
/// nothing.
const LARGE_MESSAGE_BYTES: usize = 64 << 10;
/// Per-client rate limit and burst for queries, which cost far more to answer than to send.
pub const QUERIES_PER_SECOND: u32 = 100;
/// Bytes charged to a peer's [`VerifyBudget`] per connection, because a new connection is sent our status and all evidence.
const CONNECTION_COST: usize = 1 << 20;

/// Decodes and verifies incoming frames in bursts. The core sees only verified messages.
pub struct Ingress {
    pub authenticator: Authenticator,
    /// Verifies VIEW-CHANGE and NEW-VIEW messages. They are retransmitted and repeat each other's certificates, thousands of
    /// signatures in a large cluster, so this authenticator caches verified signatures (R11).
    pub views: Authenticator,
    /// Verifies requests that backups relay (R2). It has its own cache so that they do not evict view change signatures.
    pub relays: Authenticator,
    pub from_clients: mpsc::Receiver<Inbound>,
    pub core: CoreRunner,
    pub core_replicas: Sender<CoreMessage>,
    pub core_clients: Sender<CoreMessage>,
    pub executor: Sender<ExecutorMessage>,
    pub service_queries: Sender<ArrivedQuery>,
    pub reads: Sender<(ConnectionId, ArrivedRead)>,
    pub attestation_queries: Sender<AttestationQuery<ConnectionId>>,
    pub queries: Queries,
    pub throttle: Throttle,
    pub request_limiter: ClientRateLimiter,
    /// Rate limit for client queries, in addition to the limit on all client messages.
    pub query_limiter: ClientRateLimiter,
    /// Maximum bytes of batches and requests accepted from one replica per burst; its first message is always accepted. More than
    /// a correct replica has in flight would delay all votes for seconds (R19).
    pub max_burst_bytes_per_peer: usize,
    /// The same limit in batches.
    pub max_burst_batches: usize,
    pub verify_budget: VerifyBudget,
    pub known_evidence: KnownEvidence,
    pub pool: ThreadPool,
    pub clock: Clock,
    pub is_burst_small: bool,
}

/// Retry delay suggested to clients while the core's queue is full, in milliseconds.
const RETRY_AFTER_MS: u64 = 100;
/// Interval at which clients are served while the core accepts no messages from replicas.
const BLOCKED_CLIENT_INTERVAL: Duration = Duration::from_millis(50);

impl Ingress {
    /// Handles a burst and passes the results on. Returns `false` if the core has exited.
    pub(super) fn handle(&mut self, burst: Burst) -> bool {
        let shared = self.queries.shared.clone();
        let _watch = shared.watchdog.watch(Worker::Ingress);
        self.is_burst_small = burst.is_small();
        self.follow_epoch();
        let is_running = self.handle_replica_burst(burst.from_replicas) && self.handle_client_burst(burst.from_clients);
        if !(self.core_replicas.is_empty() && self.core_clients.is_empty()) {
            if self.is_burst_small { self.core.run_or_wake() } else { self.core.wake() }
        }
        is_running
    }

    fn cpu_clock(&self) -> CpuClock {
        if self.is_burst_small { CpuClock::sample() } else { CpuClock::start() }
    }

    /// Lets the core start on a part of a large burst. A small one reaches it at the end.
    fn wake_core(&self) {
        if !self.is_burst_small {
            self.core.wake();
        }
    }

    /// Handles a burst of events from replicas. Returns `false` if the core has exited.
    fn handle_replica_burst(&mut self, burst: Vec<Inbound>) -> bool {
        if burst.is_empty() {
            return true;
        }
        let mut cpu = self.cpu_clock();
        let now = self.clock.now().monotonic;
        let mut messages = Vec::with_capacity(burst.len());
        let mut sent: BTreeMap<ReplicaId, usize> = BTreeMap::new();
        for inbound in burst {
            match inbound {
                Inbound::Up { peer, hello, .. } => {
                    let Some(from) = self.roster().peer_with(&peer) else { continue };
                    tracing::info!(event = "peer_up", peer = %from, "connected to a replica");
                    self.handle_hello(from, peer, &hello);
                    if !self.within_budget(from, CONNECTION_COST, now) {
                        continue;
                    }
                    if !self.send_to_core(CoreMessage::PeerUp(from)) {
                        return false;
                    }
                }
                Inbound::Down { peer, reason, .. } => {
                    self.queries.sender.set_wire_version(peer, None);
                    if let Some(from) = self.roster().peer_with(&peer) {
                        tracing::info!(event = "peer_down", peer = %from, %reason, "lost the connection to a replica");
                    }
                }
                Inbound::Frame { peer, connection, bytes, .. } => {
                    let Some(from) = self.roster().peer_with(&peer) else { continue };
                    self.queries.shared.record_message(from, now);
                    let Ok(envelope) = Envelope::decode(&bytes) else {
                        self.drop_peer(connection, "malformed_message", Source::Replica(from));
                        continue;
                    };
                    let Some(message) = self.route(from, envelope, now) else { continue };
                    if !self.admits(from, &message, bytes.len(), sent.entry(from).or_default(), now) {
                        continue;
                    }
                    self.meters().messages_received.add(message.name(), 1);
                    let message = self.queries.sender.received(from, message);
                    if let Message::Notice(Notice::Cancel(digest)) = &message {
                        self.queries.sender.cancel_transfer(from, digest);
                        continue;
                    }
                    #[cfg(pbft_next_wire)]
                    if message == Message::Note {
                        continue;
                    }
                    // Any other message may ask for large bodies.
                    self.is_burst_small &= is_normal_case(&message);
                    let is_large = is_view_change(&message) || (has_requests(&message) && bytes.len() > LARGE_MESSAGE_BYTES);
                    let is_evidence = matches!(message, Message::Evidence(_));
                    if is_large && !self.verify_and_forward(std::mem::take(&mut messages), &mut cpu) {
                        return false;
                    }
                    messages.push(((connection, bytes.len()), (from, message)));
                    // Verify evidence now, so that a duplicate later in this burst is recognised and skipped.
                    if (is_evidence || is_large) && !self.verify_and_forward(std::mem::take(&mut messages), &mut cpu) {
                        return false;
                    }
                }
            }
        }
        self.meters().add_cpu_time(Stage::Codec, cpu.lap());
        self.verify_and_forward(messages, &mut cpu)
    }

    fn roster(&self) -> &Roster {
        self.queries.sender.roster()
    }

    /// Switches to the core's epoch. This happens only between bursts of replicas' messages, whose ids must not mix.
    fn follow_epoch(&mut self) {
        let roster = self.queries.shared.roster();
        if roster.epoch() == self.roster().epoch() {
            return;
        }
        for authenticator in [&mut self.authenticator, &mut self.views, &mut self.relays] {
            *authenticator = authenticator.with_chain(roster.chain.clone());
        }
        self.queries.sender.enter_epoch(roster.chain.clone());
        self.max_burst_bytes_per_peer = roster.members().parameters.max_batch_bytes.saturating_mul(self.max_burst_batches);
        self.verify_budget = VerifyBudget::new(self.max_burst_bytes_per_peer);
        (self.throttle, self.known_evidence) = Default::default();
    }

    /// Returns the message if it belongs to this epoch. Otherwise answers or drops it (R22).
    fn route(&mut self, from: ReplicaId, envelope: Envelope, now: Duration) -> Option<Message> {
        // A removed replica exits on such answers, so they must wait until a crash cannot lose the hand-off.
        let is_durable = || self.queries.shared.durable_epoch.load(Ordering::Relaxed) >= self.authenticator.chain().epoch().0;
        match route(self.authenticator.chain(), from, envelope, &mut self.throttle, now) {
            Route::Deliver(message) => return Some(message),
            Route::Answer(answer) if is_durable() => self.queries.sender.send(from, answer),
            Route::Answer(_) | Route::Ignore => self.meters().ignored.add("other_epoch", 1),
        }
        None
    }

    /// Returns whether a message should be verified, and counts it as ignored if not (R19). `taken` is the size of the batches
    /// and requests already accepted from this sender in this burst.
    fn admits(&mut self, from: ReplicaId, message: &Message, size: usize, taken: &mut usize, now: Duration) -> bool {
        if let Message::Evidence(evidence) = message
            && !self.is_new(evidence)
        {
            self.meters().ignored.add("known_evidence", 1);
            return false;
        }
        // Judge by message type, not by lane: the sender chooses the lane.
        let fits = !has_requests(message) || fits(taken, size, self.max_burst_bytes_per_peer);
        if !fits || !self.throttle.admits(from, message, now) {
            // Not a refusal: over a slow link a correct replica may retransmit more batches than the limit (R23).
            self.meters().ignored.add("throttled", 1);
            return false;
        }
        let wasted = if is_useful(message, &self.queries.shared) { 0 } else { size };
        self.within_budget(from, wasted, now)
    }

    fn is_new(&self, evidence: &Evidence) -> bool {
        let (accused, _, view) = evidence.lie();
        let ends_view = view == self.queries.shared.status().view && accused == self.roster().members().primary(view);
        self.known_evidence.is_new(evidence.lie(), ends_view)
    }

    /// Takes `bytes` from the peer's verification budget. Running out is not a refusal: it can happen to a correct replica.
    fn within_budget(&mut self, from: ReplicaId, bytes: usize, now: Duration) -> bool {
        let within_budget = self.verify_budget.admits(from, bytes, now);
        if !within_budget {
            self.meters().ignored.add("in_vain", 1);
        }
        within_budget
    }

    fn handle_hello(&mut self, from: ReplicaId, peer: PublicKey, hello: &Bytes) {
        let Ok(Hello { wire_max, role: Role::Replica { status, .. }, .. }) = codec::decode(hello) else { return };
        self.queries.sender.set_wire_version(peer, Some(wire_max));
        let Some(status) = status else { return };
        let message = Box::new(VerifiedMessage::Status(status));
        self.send_to_core(CoreMessage::Message { epoch: Epoch(0), from, message });
    }

    /// Waits until the core accepts a replica's message. Clients are served meanwhile, so that a replica with a hung disk can
    /// still report that. Returns `false` if the core has exited.
    fn send_to_core(&mut self, mut message: CoreMessage) -> bool {
        loop {
            message = match self.core_replicas.send_timeout(message, BLOCKED_CLIENT_INTERVAL) {
                Err(SendTimeoutError::Timeout(unsent)) => unsent,
                sent => {
                    self.wake_core();
                    return sent.is_ok();
                }
            };
            self.core.wake();
            let mut burst = Vec::new();
            fill_client_burst(&mut burst, &mut self.from_clients, Inbound::size);
            if !self.handle_client_burst(burst) {
                return false;
            }
        }
    }

    /// Verifies messages and forwards the valid ones to the core or the executor. Returns `false` if the core has exited.
    fn verify_and_forward(&mut self, messages: Vec<((ConnectionId, usize), (ReplicaId, Message))>, cpu: &mut CpuClock) -> bool {
        if messages.is_empty() {
            return true;
        }
        let (connections, messages): (Vec<_>, Vec<_>) = messages.into_iter().unzip();
        let senders: Vec<ReplicaId> = messages.iter().map(|(from, _)| *from).collect();
        let authenticator = self.authenticator_for(&messages);
        let verified = authenticator.verify_messages_on(messages, &self.workers());
        self.count_verification(cpu);
        self.meters().verified.add("message", verified.iter().filter(|result| result.is_ok()).count() as u64);
        for (((connection, size), from), result) in connections.into_iter().zip(senders).zip(verified) {
            match result {
                Ok(message) if is_for_executor(&message) => self.forward_to_executor(from, message),
                Ok(message) => {
                    if let VerifiedMessage::Evidence(evidence) = &message {
                        self.known_evidence.add(evidence.lie());
                    }
                    if has_invalid_batch(&message) {
                        self.verify_budget.charge(from, size, self.clock.now().monotonic);
                    }
                    if !self.send_to_core(CoreMessage::Message { epoch: self.roster().epoch(), from, message: Box::new(message) }) {
                        return false;
                    }
                }
                Err(invalid) => {
                    self.verify_budget.charge(from, size, self.clock.now().monotonic);
                    self.drop_peer(connection, invalid.name(), Source::Replica(from));
                }
            }
        }
        true
    }

    fn authenticator_for(&self, messages: &[(ReplicaId, Message)]) -> &Authenticator {
        if messages.iter().any(|(_, message)| is_view_change(message)) {
            return &self.views;
        }
        if messages.iter().any(|(_, message)| matches!(message, Message::Request(_))) { &self.relays } else { &self.authenticator }
    }

    /// Drops the message if the queue is full; state transfer retries.
    fn forward_to_executor(&self, from: ReplicaId, message: VerifiedMessage) {
        let _ = match message {
            VerifiedMessage::FetchState(question) => {
                self.executor.try_send(ExecutorMessage::FromPeer(self.roster().epoch(), ExecutorCommand::Fetch { from, question }))
            }
            VerifiedMessage::State(reply) => self.executor.try_send(ExecutorMessage::FromPeer(
                self.roster().epoch(),
                ExecutorCommand::State { from, reply: Box::new(reply) },
            )),
            _ => Ok(()),
        };
    }

    /// Closes the connection of a peer that sent an invalid message. The peer may reconnect.
    fn drop_peer(&self, connection: ConnectionId, reason: &'static str, from: Source) {
        self.queries.shared.refusals.count(reason, from);
        self.queries.sender.close(connection, reason);
    }

    /// Handles a burst of events from clients. Returns `false` if the core has exited.
    fn handle_client_burst(&mut self, burst: Vec<Inbound>) -> bool {
        if burst.is_empty() {
            return true;
        }
        let mut cpu = self.cpu_clock();
        let now = self.clock.now().monotonic;
        let mut requests = Vec::with_capacity(burst.len());
        for inbound in burst {
            let (peer, connection, bytes) = match inbound {
                Inbound::Frame { peer, connection, bytes, .. } => (peer, connection, bytes),
                Inbound::Down { peer, connection, .. } => {
                    self.queries.sender.remove_follower(connection);
                    self.request_limiter.disconnected(&peer, now);
                    self.query_limiter.disconnected(&peer, now);
                    continue;
                }
                Inbound::Up { connection, hello, .. } => {
                    if let Ok(Hello { wire_max: version @ EPOCH_VERSION.., .. }) = codec::decode(&hello) {
                        self.queries.sender.add_follower(connection, version);
                    }
                    continue;
                }
            };
            let admitted = self.request_limiter.admit(peer, now);
            match codec::decode::<ClientMessage>(&bytes) {
                Ok(ClientMessage::Request(request)) => {
                    self.meters().requests_received.inc();
                    match admitted {
                        Ok(()) => requests.push(((connection, peer), request)),
                        Err(wait) => self.refuse_busy((connection, peer), &request, wait),
                    }
                }
                // A watcher asks after every batch, so only the limit on all messages applies.
                Ok(ClientMessage::ServiceQuery { query, question }) if question.len() <= MAX_QUESTION_BYTES => {
                    if admitted.is_ok()
                        && self.service_queries.try_send((peer, ServiceQuery { asker: connection, query, question })).is_ok()
                    {
                        self.wake_executor();
                    }
                }
                Ok(ClientMessage::Read(read)) if codec::encoded_size(&read.operations) <= MAX_READ_BYTES => {
                    let barrier = *self.queries.shared.read_barrier();
                    if let Some(barrier) = barrier.filter(|_| admitted.is_ok())
                        && self.reads.try_send((connection, ArrivedRead { read, peer, barrier })).is_ok()
                    {
                        self.wake_executor();
                    }
                }
                // One may come with every request.
                Ok(ClientMessage::Attest { query, client, timestamp }) => {
                    let query = AttestationQuery { asker: connection, query, request: (client, timestamp) };
                    if admitted.is_ok() && self.attestation_queries.try_send(query).is_ok() {
                        self.wake_executor();
                    }
                }
                Ok(ClientMessage::ServiceQuery { .. } | ClientMessage::Read(_)) | Err(_) => {
                    self.drop_peer(connection, "malformed_message", Source::Key(peer))
                }
                // Drop queries beyond the rate limit; the client retries.
                Ok(_) if admitted.is_err() || self.query_limiter.admit(peer, now).is_err() => {
                    self.queries.shared.refusals.count("throttled", Source::Key(peer))
                }
                Ok(ClientMessage::Report { query }) => {
                    if query == CHECKPOINT_QUERY {
                        // A full queue means that the cluster is not idle.
                        let _ = self.core_clients.try_send(CoreMessage::CheckpointRequest);
                        self.wake_core();
                    }
                    self.queries.report(connection, query);
                }
                Ok(ClientMessage::Links { query }) => self.queries.links(connection, query),
                Ok(ClientMessage::Addresses { query }) => self.charge_answer(peer, self.queries.addresses(connection, query), now),
                Ok(ClientMessage::Evidence { query }) => self.charge_answer(peer, self.queries.evidence(connection, query), now),
                Ok(ClientMessage::PastEvidence { query }) => {
                    self.charge_answer(peer, self.queries.past_evidence(connection, query), now)
                }
                Ok(ClientMessage::HandOffs { query, known }) => {
                    self.charge_answer(peer, self.queries.hand_offs(connection, query, known), now);
                }
                Ok(ClientMessage::Ready { query, action }) => {
                    self.charge_answer(peer, bytes.len(), now);
                    let _ = send_client_query(&self.executor, ExecutorMessage::Ready { connection, query, action });
                }
                Ok(ClientMessage::RequestStatus { query, client, timestamp }) => {
                    let _ =
                        send_client_query(&self.executor, ExecutorMessage::RequestStatus { connection, query, client, timestamp });
                }
                Ok(ClientMessage::TimestampFloor { query, client }) => {
                    let _ = send_client_query(&self.executor, ExecutorMessage::TimestampFloor { connection, query, client });
                }
            }
        }
        self.meters().add_cpu_time(Stage::Codec, cpu.lap());
        self.verify_requests(requests, &mut cpu)
    }

    fn wake_executor(&self) {
        let _ = self.executor.is_empty().then(|| self.executor.try_send(ExecutorMessage::Wake));
    }

    /// Charges at 16 MB/s: low enough that a second query a moment later, as `pbft doctor` sends, is answered.
    fn charge_answer(&mut self, peer: PublicKey, bytes: usize, now: Duration) {
        self.query_limiter.charge(peer, Duration::from_micros(bytes as u64 / 16), now);
    }

    fn refuse_busy(&self, origin: (ConnectionId, PublicKey), request: &Request, wait: Duration) {
        let (client, timestamp) = (request.client, request.timestamp);
        let retry_after_ms = u64::try_from(wait.as_millis()).unwrap_or(RETRY_AFTER_MS).saturating_add(1);
        self.refuse(origin, (client, timestamp), RequestRefusal::Busy { retry_after_ms });
    }

    fn refuse(&self, origin: (ConnectionId, PublicKey), (client, timestamp): (ClientId, Timestamp), refusal: RequestRefusal) {
        let (connection, peer) = origin;
        self.queries.shared.refusals.count(refusal.name(), Source::Client(peer, timestamp));
        let view = self.queries.shared.status().view;
        self.queries.sender.answer(connection, &ReplicaMessage::Refused { client, timestamp, view, refusal });
    }

    fn verify_requests(&mut self, requests: Vec<((ConnectionId, PublicKey), Signed<Request>)>, cpu: &mut CpuClock) -> bool {
        if requests.is_empty() {
            return true;
        }
        let (connections, requests): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
        let ids: Vec<(ClientId, Timestamp)> = requests.iter().map(|request| (request.client, request.timestamp)).collect();
        let penalty = bad_signature_penalty(requests.len());
        let verified = self.authenticator.verify_requests_on(requests, &self.workers());
        self.count_verification(cpu);
        self.meters().verified.add("request", verified.iter().filter(|result| result.is_ok()).count() as u64);
        for (((connection, peer), (client, timestamp)), result) in connections.into_iter().zip(ids).zip(verified) {
            let refusal = match result {
                Ok(request) => match self.enqueue_request((connection, peer), request) {
                    Ok(()) => continue,
                    // Refuse instead of blocking, so that replica messages never wait behind clients (R19).
                    Err(EnqueueError::Full) => RequestRefusal::Busy { retry_after_ms: RETRY_AFTER_MS },
                    Err(EnqueueError::CoreGone) => return false,
                },
                Err(refusal) => refusal,
            };
            if refusal == RequestRefusal::BadSignature {
                self.request_limiter.charge(peer, penalty, self.clock.now().monotonic);
            }
            self.refuse((connection, peer), (client, timestamp), refusal);
        }
        self.wake_core();
        true
    }

    fn enqueue_request(&self, origin: (ConnectionId, PublicKey), request: Verified<Signed<Request>>) -> Result<(), EnqueueError> {
        let permit = self.queries.shared.request_budget.take(request.size()).ok_or(EnqueueError::Full)?;
        let request = CoreMessage::Request { origin, request: Box::new(request), permit };
        let sent = self.core_clients.try_send(request);
        sent.map_err(|error| if error.is_full() { EnqueueError::Full } else { EnqueueError::CoreGone })
    }

    fn meters(&self) -> &Meters {
        &self.queries.shared.meters
    }

    /// Runs verification jobs on the pool, and meters them.
    fn workers(&self) -> Workers<impl Fn(&mut [Job<'_>])> {
        let (pool, meters) = (&self.pool, self.meters());
        let run = move |job: &mut Job<'_>| {
            let mut cpu = CpuClock::start();
            job.run();
            meters.add_cpu_time(Stage::Verify, cpu.lap());
        };
        Workers {
            count: pool.current_num_threads(),
            run: move |jobs: &mut [Job<'_>]| pool.install(|| jobs.par_iter_mut().for_each(run)),
        }
    }

    fn count_verification(&self, cpu: &mut CpuClock) {
        self.meters().add_cpu_time(Stage::Verify, cpu.lap());
        self.meters().verify_bursts.inc();
    }
}

const fn is_normal_case(message: &Message) -> bool {
    matches!(message, Message::Request(_) | Message::PrePrepare { .. } | Message::Prepare { .. } | Message::Commit(_))
}

/// Returns `true` for VIEW-CHANGE and NEW-VIEW, which are verified individually.
const fn is_view_change(message: &Message) -> bool {
    matches!(message, Message::ViewChange(_) | Message::NewView(_))
}

/// Adds `more` to `taken` and returns `true` if the sum is within `max` or nothing was taken yet.
fn fits(taken: &mut usize, more: usize, max: usize) -> bool {
    let all = taken.saturating_add(more);
    let fits = *taken == 0 || all <= max;
    if fits {
        *taken = all;
    }
    fits
}

/// The reason why a request could not be queued for the core.
enum EnqueueError {
    Full,
    CoreGone,
}

#[cfg(test)]
mod hostile_peer_tests;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r19_one_replicas_large_frames_do_not_fill_a_burst() {
        let taken = |sizes: [usize; 5]| {
            let mut taken = 0;
            sizes.map(|size| fits(&mut taken, size, 100))
        };
        assert_eq!(taken([40, 40, 40, 20, 1]), [true, true, false, true, false]);
        assert_eq!(taken([500, 1, 0, 1, 1]), [true, false, false, false, false], "the first frame may exceed the limit");
    }
}
