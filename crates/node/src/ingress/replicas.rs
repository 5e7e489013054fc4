//! [`Ingress`], and the replicas' path through it: decodes their frames, verifies them, and passes them to the core.

use crate::ingress::burst::{Burst, fill_client_burst};
use crate::ingress::clients::ClientIngress;
use crate::ingress::context::Context;
use crate::ingress::peer_limits::PeerLimits;
use crate::ingress::verifier::is_view_change;
use crate::ingress::verify_budget::{has_invalid_batch, has_requests};
use crate::pipeline::channels::{CoreMessage, ExecutorMessage};
use crate::pipeline::sender::is_for_executor;
use crate::shared::epoch_state::EpochState;
use crate::shared::last_heard::LastHeard;
use crate::shared::meters::Stage;
use crate::shared::refusals::Source;
use crate::shared::watchdog::{Watchdog, Worker};
use crate::telemetry::cpu::CpuClock;
use bytes::Bytes;
use crossbeam_channel::{SendTimeoutError, Sender};
use pbft_crypto::PublicKey;
use pbft_message::{Blob, Envelope, Epoch, Hello, Message, Notice, ReplicaId, Role, Status, VerifiedMessage, codec};
use pbft_network::{ConnectionId, Inbound};
use pbft_replica::ExecutorCommand;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A larger message with requests is verified alone, so that votes and heartbeats never wait behind several and a duplicate costs
/// nothing.
const LARGE_MESSAGE_BYTES: usize = 64 << 10;
/// Bytes charged to a peer's [`VerifyBudget`](super::verify_budget::VerifyBudget) per connection, because a new connection is sent our status and all evidence.
const CONNECTION_COST: usize = 1 << 20;
/// Interval at which clients are served while the core accepts no messages from replicas.
const BLOCKED_CLIENT_INTERVAL: Duration = Duration::from_millis(50);

/// Decodes and verifies incoming frames in bursts. The core sees only verified messages, and votes that it verifies itself.
pub struct Ingress {
    pub context: Context,
    pub clients: ClientIngress,
    pub peer_limits: PeerLimits,
    pub core_replicas: Sender<CoreMessage>,
    pub epoch: Arc<EpochState>,
    pub last_heard: Arc<LastHeard>,
    pub watchdog: Arc<Watchdog>,
}

impl Ingress {
    /// Handles a burst and passes the results on. Returns `false` if the core has exited.
    pub(super) fn handle(&mut self, burst: Burst) -> bool {
        let watchdog = self.watchdog.clone();
        let _watch = watchdog.watch(Worker::Ingress);
        self.context.is_burst_small = burst.is_small();
        self.follow_epoch();
        let is_running = self.handle_replica_burst(burst.from_replicas) && self.clients.handle(&self.context, burst.from_clients);
        if !(self.core_replicas.is_empty() && self.clients.core_clients.is_empty()) {
            if self.context.is_burst_small { self.context.core.run_or_wake() } else { self.context.core.wake() }
        }
        is_running
    }

    /// Handles a burst of events from replicas. Returns `false` if the core has exited.
    fn handle_replica_burst(&mut self, burst: Vec<Inbound>) -> bool {
        if burst.is_empty() {
            return true;
        }
        let view = self.context.status.current().view;
        self.peer_limits.verify_budget.follow_view(view, self.context.roster().members());
        let mut cpu = self.context.cpu_clock();
        let now = self.context.clock.now().monotonic;
        let mut messages = Vec::with_capacity(burst.len());
        let mut sent: BTreeMap<ReplicaId, usize> = BTreeMap::new();
        for inbound in burst {
            match inbound {
                Inbound::Up { peer, connection, hello } => {
                    // This comes first, because the key may belong to an epoch that ingress has yet to enter.
                    let status = self.read_hello(peer, connection, &hello);
                    let Some(from) = self.context.roster().peer_with(&peer) else { continue };
                    tracing::info!(event = "peer_up", peer = %from, "connected to a replica");
                    if let Some(status) = status {
                        let message = Box::new(VerifiedMessage::Status(status));
                        self.send_to_core(CoreMessage::Message { epoch: Epoch(0), from, message });
                    }
                    if !self.peer_limits.within_budget(&self.context, from, CONNECTION_COST, now) {
                        continue;
                    }
                    if !self.send_to_core(CoreMessage::PeerUp(from)) {
                        return false;
                    }
                }
                Inbound::Down { peer, connection, reason } => {
                    self.context.sender.forget_wire_version(&peer, connection);
                    if let Some(from) = self.context.roster().peer_with(&peer) {
                        tracing::info!(event = "peer_down", peer = %from, %reason, "lost the connection to a replica");
                    }
                }
                Inbound::Frame { peer, connection, bytes, .. } => {
                    let Some(from) = self.context.roster().peer_with(&peer) else { continue };
                    self.last_heard.record_message(from, now);
                    let Ok(envelope) = Envelope::decode_shared(&Blob(bytes.clone())) else {
                        self.context.drop_peer(connection, "malformed_message", Source::Replica(from));
                        continue;
                    };
                    if let Message::Relay(relay) = envelope.message {
                        self.context.meters.messages_received.add("relay", 1);
                        self.clients.handle_relay(&self.context, peer, relay, now);
                        continue;
                    }
                    let Some(message) = self.peer_limits.route(&self.context, from, envelope, now) else { continue };
                    if !self.peer_limits.admits(&self.context, from, &message, bytes.len(), sent.entry(from).or_default(), now) {
                        continue;
                    }
                    self.context.meters.messages_received.add(message.name(), 1);
                    let message = self.context.sender.received(from, message);
                    if let Message::Notice(Notice::Cancel(digest)) = &message {
                        self.context.sender.cancel_transfer(from, digest);
                        continue;
                    }
                    #[cfg(pbft_next_wire)]
                    if message == Message::Note {
                        continue;
                    }
                    if let Some(vote) = self.peer_limits.defer(&self.context, from, &message) {
                        // Votes that overtook their proposal would make the core fetch its body.
                        if !self.verify_and_forward(std::mem::take(&mut messages), &mut cpu)
                            || !self.send_to_core(CoreMessage::Vote { epoch: self.context.roster().epoch(), from, vote })
                        {
                            return false;
                        }
                        continue;
                    }
                    // Any other message may ask for large bodies.
                    self.context.is_burst_small &= is_normal_case(&message);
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
        self.context.meters.add_cpu_time(Stage::Codec, cpu.lap());
        self.verify_and_forward(messages, &mut cpu)
    }

    /// Switches to the core's epoch. This happens only between bursts of replicas' messages, whose ids must not mix.
    fn follow_epoch(&mut self) {
        let roster = self.epoch.roster();
        if roster.epoch() == self.context.roster().epoch() {
            return;
        }
        self.context.verifier.enter_epoch(&roster.chain);
        self.context.sender.enter_epoch(roster.chain.clone());
        self.clients.queries.sender.enter_epoch(roster.chain.clone());
        self.peer_limits.enter_epoch(&roster);
    }

    /// Records the peer's wire version, and returns the status in its hello.
    fn read_hello(&self, peer: PublicKey, connection: ConnectionId, hello: &Bytes) -> Option<Status> {
        let Ok(Hello { wire_max, role: Role::Replica { status, .. }, .. }) = codec::decode(hello) else { return None };
        self.context.sender.set_wire_version(peer, connection, wire_max);
        status
    }

    /// Waits until the core accepts a replica's message. Clients are served meanwhile, so that a replica with a hung disk can
    /// still report that. Returns `false` if the core has exited.
    fn send_to_core(&mut self, mut message: CoreMessage) -> bool {
        loop {
            message = match self.core_replicas.send_timeout(message, BLOCKED_CLIENT_INTERVAL) {
                Err(SendTimeoutError::Timeout(unsent)) => unsent,
                sent => {
                    self.context.wake_core();
                    return sent.is_ok();
                }
            };
            self.context.core.wake();
            let mut burst = Vec::new();
            fill_client_burst(&mut burst, &mut self.clients.inbound, Inbound::size);
            if !self.clients.handle(&self.context, burst) {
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
        let verified = self.context.verifier.verify_messages(messages, cpu);
        for (((connection, size), from), result) in connections.into_iter().zip(senders).zip(verified) {
            match result {
                Ok(message) if is_for_executor(&message) => self.forward_to_executor(from, message),
                Ok(message) => {
                    if let VerifiedMessage::Evidence(evidence) = &message {
                        self.peer_limits.known_evidence.add(evidence.lie());
                    }
                    if has_invalid_batch(&message) {
                        self.peer_limits.verify_budget.charge(from, size, self.context.clock.now().monotonic);
                    }
                    if !self.send_to_core(CoreMessage::Message {
                        epoch: self.context.roster().epoch(),
                        from,
                        message: Box::new(message),
                    }) {
                        return false;
                    }
                }
                Err(invalid) => {
                    self.peer_limits.verify_budget.charge(from, size, self.context.clock.now().monotonic);
                    self.context.drop_peer(connection, invalid.name(), Source::Replica(from));
                }
            }
        }
        true
    }

    /// Drops the message if the queue is full; state transfer retries.
    fn forward_to_executor(&self, from: ReplicaId, message: VerifiedMessage) {
        let _ = match message {
            VerifiedMessage::FetchState(question) => self
                .context
                .executor
                .try_send(ExecutorMessage::FromPeer(self.context.roster().epoch(), ExecutorCommand::Fetch { from, question })),
            VerifiedMessage::State(reply) => self.context.executor.try_send(ExecutorMessage::FromPeer(
                self.context.roster().epoch(),
                ExecutorCommand::State { from, reply: Box::new(reply) },
            )),
            _ => Ok(()),
        };
    }
}

const fn is_normal_case(message: &Message) -> bool {
    matches!(message, Message::Request(_) | Message::PrePrepare { .. } | Message::Prepare { .. } | Message::Commit(_))
}

#[cfg(test)]
mod hostile_peer_tests;
