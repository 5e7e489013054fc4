//! The clients' path through ingress: rate limits, verification of requests, and routing of reads and queries.

use crate::ingress::context::Context;
use crate::ingress::queries::Queries;
use crate::ingress::rate_limit::{ClientRateLimiter, bad_signature_penalty, transfer_cost};
use crate::ingress::relays::{OpenQuery, Relays};
use crate::pipeline::channels::{CoreMessage, ExecutorMessage, send_client_query};
use crate::pipeline::fetches::Asker;
use crate::pipeline::followers::Followers;
use crate::pipeline::sender::ReturnPath;
use crate::pipeline::service_queries::ArrivedQuery;
use crate::shared::byte_budget::ByteBudget;
use crate::shared::meters::Stage;
use crate::shared::peer_poll::PeerPoll;
use crate::shared::refusals::Source;
use crate::telemetry::cpu::CpuClock;
use crossbeam_channel::Sender;
use pbft_crypto::PublicKey;
use pbft_message::{
    CHECKPOINT_QUERY, ClientId, ClientMessage, Fetch, MAX_FETCH_BYTES, MAX_READ_BYTES, Relay, ReplicaMessage, Request,
    RequestRefusal, Signed, Timestamp, Verified, codec,
};
use pbft_network::{ConnectionId, Inbound};
use pbft_replica::{ArrivedRead, AttestationQuery, MAX_QUESTION_BYTES, ServiceQuery};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Retry delay suggested to clients while the core's queue is full, in milliseconds.
const RETRY_AFTER_MS: u64 = 100;

/// The queues, handles and rate limits that only clients' messages need.
pub struct ClientIngress {
    pub inbound: mpsc::Receiver<Inbound>,
    pub core_clients: Sender<CoreMessage>,
    pub service_queries: Sender<ArrivedQuery>,
    pub fetches: Sender<(Asker, Fetch)>,
    pub reads: Sender<(ConnectionId, ArrivedRead)>,
    pub attestation_queries: Sender<AttestationQuery<(ConnectionId, PublicKey)>>,
    pub queries: Queries,
    pub followers: Arc<Followers>,
    pub request_budget: ByteBudget,
    pub request_limiter: ClientRateLimiter,
    /// Rate limit for client queries, in addition to the limit on all client messages.
    pub query_limiter: ClientRateLimiter,
    pub relays: Relays,
    pub peer_poll: Arc<PeerPoll>,
}

impl ClientIngress {
    /// Handles a burst of events from clients. Returns `false` if the core has exited.
    pub fn handle(&mut self, context: &Context, burst: Vec<Inbound>) -> bool {
        if burst.is_empty() {
            return true;
        }
        let mut cpu = context.cpu_clock();
        let now = context.clock.now().monotonic;
        let mut requests = Vec::with_capacity(burst.len());
        for inbound in burst {
            let (peer, connection, bytes) = match inbound {
                Inbound::Frame { peer, connection, bytes, .. } => (peer, connection, bytes),
                Inbound::Down { peer, connection, .. } => {
                    self.followers.remove(connection);
                    self.request_limiter.disconnected(&peer, now);
                    self.query_limiter.disconnected(&peer, now);
                    self.relays.disconnected(&peer, now);
                    continue;
                }
                Inbound::Up { connection, .. } => {
                    self.followers.add(connection);
                    continue;
                }
            };
            let admitted = self.request_limiter.admit(peer, now);
            match codec::decode::<ClientMessage>(&bytes) {
                Ok(ClientMessage::Request(request)) => {
                    context.meters.requests_received.inc();
                    match admitted {
                        Ok(()) => requests.push(((connection, peer), request)),
                        Err(wait) => refuse_busy(context, (connection, peer), &request, wait),
                    }
                }
                // A watcher asks after every batch, so only the limit on all messages applies.
                Ok(ClientMessage::ServiceQuery { query, question }) if question.len() <= MAX_QUESTION_BYTES => {
                    if admitted.is_ok()
                        && self.service_queries.try_send(ServiceQuery { asker: (connection, peer), query, question }).is_ok()
                    {
                        wake_executor(context);
                    }
                }
                Ok(ClientMessage::Fetch(fetch)) if fetch.question.len() <= MAX_FETCH_BYTES => {
                    if admitted.is_ok() && self.fetches.try_send((Asker { connection, peer }, fetch)).is_ok() {
                        wake_executor(context);
                    }
                }
                Ok(ClientMessage::Read(read)) if codec::encoded_size(&read.operations) <= MAX_READ_BYTES => {
                    let barrier = context.status.read_barrier();
                    if let Some(barrier) = barrier.filter(|_| admitted.is_ok())
                        && self.reads.try_send((connection, ArrivedRead { read, peer, barrier })).is_ok()
                    {
                        wake_executor(context);
                    }
                }
                // A client may ask for an attestation with every request, so only the limit on all messages applies.
                Ok(ClientMessage::Attest { query, client, timestamp }) => {
                    let query = AttestationQuery { asker: (connection, peer), query, request: (client, timestamp) };
                    if admitted.is_ok() && self.attestation_queries.try_send(query).is_ok() {
                        wake_executor(context);
                    }
                }
                Ok(ClientMessage::ServiceQuery { .. } | ClientMessage::Read(_) | ClientMessage::Fetch(_)) | Err(_) => {
                    context.drop_peer(connection, "malformed_message", Source::Key(peer))
                }
                Ok(ClientMessage::Relay { query, to, relayed }) if admitted.is_ok() => {
                    let is_operator = context.roster().members().operators.iter().any(|entry| entry.transport_key == peer);
                    let open = OpenQuery { connection, client: peer, is_operator, query, to, arrived_at: now };
                    self.relays.pass_query(context, open, relayed);
                }
                // Drop queries beyond the rate limit; the client retries.
                Ok(_) if admitted.is_err() || self.query_limiter.admit(peer, now).is_err() => {
                    context.refusals.count("throttled", Source::Key(peer))
                }
                Ok(ClientMessage::RequestStatus { query, client, timestamp }) => {
                    let _ = send_client_query(
                        &context.executor,
                        ExecutorMessage::RequestStatus { connection, peer, query, client, timestamp },
                    );
                }
                Ok(ClientMessage::TimestampFloor { query, client }) => {
                    let _ =
                        send_client_query(&context.executor, ExecutorMessage::TimestampFloor { connection, peer, query, client });
                }
                Ok(message) => {
                    let charged_bytes = self.answer(context, ReturnPath::Connection(connection), message, bytes.len());
                    self.query_limiter.charge(peer, transfer_cost(charged_bytes), now);
                }
            }
        }
        context.meters.add_cpu_time(Stage::Codec, cpu.lap());
        self.verify_requests(context, requests, &mut cpu)
    }

    /// Handles a query or an answer that is on its way between a client and a replica. `peer` is the replica that has sent it.
    pub fn handle_relay(&mut self, context: &Context, peer: PublicKey, relay: Relay, now: Duration) {
        match relay {
            Relay::Answer { ticket, answer } if PeerPoll::owns(ticket) => self.peer_poll.record(peer, ticket, &answer),
            Relay::Answer { ticket, answer } => self.relays.pass_answer(context, peer, ticket, answer, now),
            Relay::Query { ticket, query } => {
                if self.relays.relay_limiter.admit(peer, now).is_err() {
                    // This is no refusal, because the clients of a correct relay can cause it.
                    context.meters.ignored.add("throttled", 1);
                    return;
                }
                let size = query.size();
                let charged_bytes = match query.open() {
                    Some(message) => self.answer(context, ReturnPath::Relay { relay: peer, ticket, query }, message, size),
                    None => size,
                };
                self.relays.relay_limiter.charge(peer, transfer_cost(charged_bytes), now);
            }
        }
    }

    /// Answers a query of `size` bytes whose answer is the same for every client. Returns the bytes to charge for it.
    fn answer(&self, context: &Context, path: ReturnPath, message: ClientMessage, size: usize) -> usize {
        match message {
            ClientMessage::Report { query } => {
                if query == CHECKPOINT_QUERY {
                    // A full queue means that the cluster is not idle.
                    let _ = self.core_clients.try_send(CoreMessage::CheckpointRequest);
                    context.wake_core();
                }
                self.queries.report(&path, query);
            }
            ClientMessage::Links { query } => self.queries.links(&path, query),
            ClientMessage::FastPath { query } => self.queries.fast_path(&path, query),
            ClientMessage::Timeout { query } => self.queries.timeout(&path, query),
            ClientMessage::Addresses { query } => return self.queries.addresses(&path, query),
            ClientMessage::Evidence { query } => return self.queries.evidence(&path, query),
            ClientMessage::PastEvidence { query } => return self.queries.past_evidence(&path, query),
            ClientMessage::HandOffs { query, known } => return self.queries.hand_offs(&path, query, known),
            ClientMessage::Postings { query, new: None } => return self.queries.postings(&path, query),
            ClientMessage::Postings { query, new: Some(posting) } => {
                self.queries.postings.add(*posting);
                return size.saturating_add(self.queries.postings(&path, query));
            }
            ClientMessage::Ready { query, action } => {
                let _ = send_client_query(&context.executor, ExecutorMessage::Ready { path: Box::new(path), query, action });
                return size;
            }
            _ => {}
        }
        0
    }

    fn verify_requests(
        &mut self,
        context: &Context,
        requests: Vec<((ConnectionId, PublicKey), Signed<Request>)>,
        cpu: &mut CpuClock,
    ) -> bool {
        if requests.is_empty() {
            return true;
        }
        let (connections, requests): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
        let ids: Vec<(ClientId, Timestamp)> = requests.iter().map(|request| (request.client, request.timestamp)).collect();
        let penalty = bad_signature_penalty(requests.len());
        let verified = context.verifier.verify_requests(requests, cpu);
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
                self.request_limiter.charge(peer, penalty, context.clock.now().monotonic);
            }
            refuse(context, (connection, peer), (client, timestamp), refusal);
        }
        context.wake_core();
        true
    }

    fn enqueue_request(&self, origin: (ConnectionId, PublicKey), request: Verified<Signed<Request>>) -> Result<(), EnqueueError> {
        let permit = self.request_budget.take(request.size()).ok_or(EnqueueError::Full)?;
        let request = CoreMessage::Request { origin, request: Box::new(request), permit };
        let sent = self.core_clients.try_send(request);
        sent.map_err(|error| if error.is_full() { EnqueueError::Full } else { EnqueueError::CoreGone })
    }
}

/// The reason why a request could not be queued for the core.
enum EnqueueError {
    Full,
    CoreGone,
}

fn wake_executor(context: &Context) {
    let _ = context.executor.is_empty().then(|| context.executor.try_send(ExecutorMessage::Wake));
}

fn refuse_busy(context: &Context, origin: (ConnectionId, PublicKey), request: &Request, wait: Duration) {
    let (client, timestamp) = (request.client, request.timestamp);
    let retry_after_ms = u64::try_from(wait.as_millis()).unwrap_or(RETRY_AFTER_MS).saturating_add(1);
    refuse(context, origin, (client, timestamp), RequestRefusal::Busy { retry_after_ms });
}

fn refuse(
    context: &Context,
    origin: (ConnectionId, PublicKey),
    (client, timestamp): (ClientId, Timestamp),
    refusal: RequestRefusal,
) {
    let (connection, peer) = origin;
    context.refusals.count(refusal.name(), Source::Client(peer, timestamp));
    let view = context.status.current().view;
    context.sender.answer(connection, &ReplicaMessage::Refused { client, timestamp, view, refusal });
}
