#[cfg(test)]
mod scenarios;

use crate::admission::{Admission, cost_of_forgery};
use crate::clock::Clock;
use crate::core::ForCore;
use crate::cpu::CpuClock;
use crate::executor::{ForExecutor, ask_for_client};
use crate::meters::{Meters, Stage};
use crate::postman::is_for_executor;
use crate::proofs::Proofs;
use crate::queries::Queries;
use crate::refusals::Source;
use crate::vain::{Vain, has_invalid_batch, has_requests, is_of_use};
use bytes::Bytes;
use crossbeam_channel::Sender;
use pbft_crypto::PublicKey;
use pbft_message::*;
use pbft_network::{ConnectionId, Inbound};
use pbft_replica::{Order, Throttle};
use rayon::ThreadPool;
use rayon::prelude::*;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::mpsc;

/// How many frames are verified together at most.
pub const BURST: usize = 256;
/// A burst of clients ends with the frame that brings it to so many bytes: votes wait while it is hashed (R19).
pub const BURST_BYTES: usize = 4 << 20;
/// How many a core is given at least: the fewer are verified together, the more each costs.
const SHARE: usize = 64;
/// A batch of more bytes is verified alone: votes and heartbeats do not wait for several, and a second copy costs nothing.
const LARGE: usize = 64 << 10;
/// Questions a second of one client, after as many at once: each costs far more than to ask it.
pub const QUESTIONS_PER_SECOND: u32 = 100;
/// A replica that connects is told where this one stands, and is sent all evidence: as much as so many bytes in vain.
const GREETING: usize = 1 << 20;

/// Decodes and verifies all that arrives, in batches and off the core's thread. The core sees nothing unverified.
pub struct Intake {
    pub authenticator: Authenticator,
    /// For view-changes and new-views. They are sent until all have them, and repeat each other's certificates: thousands of
    /// signatures in a large cluster, each of which is verified once (R11).
    pub views: Authenticator,
    /// For requests, which every backup passes on (R2). Apart, or they would push out what a view change needs.
    pub relays: Authenticator,
    pub replicas: BTreeMap<PublicKey, ReplicaId>,
    pub core_replicas: Sender<ForCore>,
    pub core_clients: Sender<ForCore>,
    pub executor: Sender<ForExecutor>,
    pub queries: Queries,
    pub throttle: Throttle,
    pub admission: Admission,
    /// The same for what clients ask, beyond requests.
    pub questions: Admission,
    /// So many bytes of one replica's batches and requests are looked at in a burst, or one: more than a correct one has in flight would keep
    /// everybody's votes waiting for seconds (R19).
    pub batches_of_one: usize,
    pub vain: Vain,
    pub proofs: Proofs,
    pub pool: ThreadPool,
    pub clock: Clock,
}

/// How long a client should wait while the core is busy, in milliseconds.
const RETRY_AFTER_MS: u64 = 100;

impl Intake {
    /// Runs until the network or the core is gone. It computes and blocks: it takes a thread of its own.
    pub async fn run(mut self, mut replicas: mpsc::Receiver<Inbound>, mut clients: mpsc::Receiver<Inbound>) {
        while let Some((of_replicas, of_clients)) = arrived(&mut replicas, &mut clients, Inbound::size).await {
            if !self.take_replicas(of_replicas) || !self.take_clients(of_clients) {
                return;
            }
        }
    }

    fn take_replicas(&mut self, burst: Vec<Inbound>) -> bool {
        if burst.is_empty() {
            return true;
        }
        let mut cpu = CpuClock::start();
        let now = self.clock.now().monotonic;
        let mut messages = Vec::with_capacity(burst.len());
        let mut sent: BTreeMap<ReplicaId, usize> = BTreeMap::new();
        for inbound in burst {
            match inbound {
                Inbound::Up { peer, hello, .. } => {
                    let Some(from) = self.replicas.get(&peer).copied() else { continue };
                    tracing::info!(event = "peer_up", peer = %from, "connected to a replica");
                    self.take_hello(from, &hello);
                    if !self.spares(from, GREETING, now) {
                        continue;
                    }
                    if self.core_replicas.send(ForCore::PeerUp(from)).is_err() {
                        return false;
                    }
                }
                Inbound::Down { peer, reason, .. } => {
                    if let Some(from) = self.replicas.get(&peer) {
                        self.queries.postman.speaks(*from, *WIRE_VERSIONS.start());
                        tracing::info!(event = "peer_down", peer = %from, %reason, "lost the connection to a replica");
                    }
                }
                Inbound::Frame { peer, connection, bytes, .. } => {
                    let Some(from) = self.replicas.get(&peer).copied() else { continue };
                    self.queries.shared.hear(from, now);
                    let Ok(message) = codec::decode::<Message>(&bytes) else {
                        self.drop_peer(connection, "malformed_message", Source::Replica(from));
                        continue;
                    };
                    if !self.admits(from, &message, bytes.len(), sent.entry(from).or_default(), now) {
                        continue;
                    }
                    self.meters().messages_received.add(message.name(), 1);
                    self.queries.postman.received(from, &message);
                    #[cfg(pbft_next_wire)]
                    if message == Message::Note {
                        continue;
                    }
                    let is_large = concerns_views(&message) || (has_requests(&message) && bytes.len() > LARGE);
                    let is_proof = matches!(message, Message::Evidence(_));
                    if is_large && !self.verify_and_pass(std::mem::take(&mut messages), &mut cpu) {
                        return false;
                    }
                    messages.push(((connection, bytes.len()), (from, message)));
                    // What it proves is known before the next one is looked at.
                    if (is_proof || is_large) && !self.verify_and_pass(std::mem::take(&mut messages), &mut cpu) {
                        return false;
                    }
                }
            }
        }
        self.meters().spend(Stage::Codec, cpu.lap());
        self.verify_and_pass(messages, &mut cpu)
    }

    /// Whether a message is to be verified now (R19); counts it if not. `taken`: the bytes of its sender's batches and requests in this burst.
    fn admits(&mut self, from: ReplicaId, message: &Message, size: usize, taken: &mut usize, now: Duration) -> bool {
        if let Message::Evidence(evidence) = message
            && !self.is_news(evidence)
        {
            self.meters().ignored.add("known_evidence", 1);
            return false;
        }
        // Whatever lane it came on: the sender chooses that.
        let fits = !has_requests(message) || fits(taken, size, self.batches_of_one);
        if !fits || !self.throttle.admits(from, message, now) {
            // No refusal: over long distances a correct replica answers with more batches than that (R23).
            self.meters().ignored.add("throttled", 1);
            return false;
        }
        let in_vain = if is_of_use(message, &self.queries.shared) { 0 } else { size };
        self.spares(from, in_vain, now)
    }

    fn is_news(&self, evidence: &Evidence) -> bool {
        let (accused, _, view) = evidence.lie();
        let ends_view = view == self.queries.shared.standing().view && accused == self.queries.genesis.primary(view);
        self.proofs.is_news(evidence.lie(), ends_view)
    }

    /// Whether so many bytes may be looked at in vain. No refusal: a correct replica may send them, if seldom.
    fn spares(&mut self, from: ReplicaId, bytes: usize, now: Duration) -> bool {
        let spares = self.vain.admits(from, bytes, now);
        if !spares {
            self.meters().ignored.add("in_vain", 1);
        }
        spares
    }

    fn take_hello(&self, from: ReplicaId, hello: &Bytes) {
        let Ok(Hello { wire_max, role: Role::Replica { status, .. }, .. }) = codec::decode(hello) else { return };
        self.queries.postman.speaks(from, wire_max);
        let Some(status) = status else { return };
        let message = Box::new(VerifiedMessage::Status(status));
        let _ = self.core_replicas.send(ForCore::Message { from, message });
    }

    fn verify_and_pass(&mut self, messages: Vec<((ConnectionId, usize), (ReplicaId, Message))>, cpu: &mut CpuClock) -> bool {
        if messages.is_empty() {
            return true;
        }
        let (connections, messages): (Vec<_>, Vec<_>) = messages.into_iter().unzip();
        let senders: Vec<ReplicaId> = messages.iter().map(|(from, _)| *from).collect();
        let authenticator = self.authenticator_for(&messages);
        let verified = self.share(messages, cpu, |part| authenticator.verify_messages(part));
        self.meters().verified.add("message", verified.iter().filter(|result| result.is_ok()).count() as u64);
        for (((connection, size), from), result) in connections.into_iter().zip(senders).zip(verified) {
            match result {
                Ok(message) if is_for_executor(&message) => self.pass_to_executor(from, message),
                Ok(message) => {
                    if let VerifiedMessage::Evidence(evidence) = &message {
                        self.proofs.add(evidence.lie());
                    }
                    if has_invalid_batch(&message) {
                        self.vain.charge(from, size, self.clock.now().monotonic);
                    }
                    if self.core_replicas.send(ForCore::Message { from, message: Box::new(message) }).is_err() {
                        return false;
                    }
                }
                Err(invalid) => {
                    self.vain.charge(from, size, self.clock.now().monotonic);
                    self.drop_peer(connection, invalid.name(), Source::Replica(from));
                }
            }
        }
        true
    }

    fn authenticator_for(&self, messages: &[(ReplicaId, Message)]) -> &Authenticator {
        if messages.iter().any(|(_, message)| concerns_views(message)) {
            return &self.views;
        }
        if messages.iter().any(|(_, message)| matches!(message, Message::Request(_))) { &self.relays } else { &self.authenticator }
    }

    /// A full queue loses the message: state transfer asks again.
    fn pass_to_executor(&self, from: ReplicaId, message: VerifiedMessage) {
        let _ = match message {
            VerifiedMessage::FetchState(question) => self.executor.try_send(ForExecutor::Do(Order::Fetch { from, question })),
            VerifiedMessage::State(reply) => self.executor.try_send(ForExecutor::Do(Order::State { from, reply: Box::new(reply) })),
            _ => Ok(()),
        };
    }

    /// A replica that sends what no correct one sends loses its connection; it may come back and start afresh.
    fn drop_peer(&self, connection: ConnectionId, reason: &'static str, from: Source) {
        self.queries.shared.refusals.count(reason, from);
        self.queries.postman.close(connection, reason);
    }

    fn take_clients(&mut self, burst: Vec<Inbound>) -> bool {
        if burst.is_empty() {
            return true;
        }
        let mut cpu = CpuClock::start();
        let now = self.clock.now().monotonic;
        let mut requests = Vec::with_capacity(burst.len());
        for inbound in burst {
            let (peer, connection, bytes) = match inbound {
                Inbound::Frame { peer, connection, bytes, .. } => (peer, connection, bytes),
                Inbound::Down { peer, .. } => {
                    self.admission.forget(&peer, now);
                    self.questions.forget(&peer, now);
                    continue;
                }
                Inbound::Up { .. } => continue,
            };
            let admitted = self.admission.admit(peer, now);
            match codec::decode::<ClientMessage>(&bytes) {
                Ok(ClientMessage::Request(request)) => {
                    self.meters().requests_received.inc();
                    match admitted {
                        Ok(()) => requests.push(((connection, peer), request)),
                        Err(wait) => self.refuse_for_now((connection, peer), &request, wait),
                    }
                }
                // Whoever asks that often asks again.
                Ok(_) if admitted.is_err() || self.questions.admit(peer, now).is_err() => {
                    self.queries.shared.refusals.count("throttled", Source::Key(peer))
                }
                Ok(ClientMessage::Report { query }) => self.queries.report(connection, query),
                Ok(ClientMessage::Evidence { query }) => {
                    let bytes = self.queries.evidence(connection, query);
                    // Sixteen megabytes a second: who looks again a moment later is answered too, as `pbft doctor` must be.
                    self.questions.charge(peer, Duration::from_micros(bytes as u64 / 16), now);
                }
                Ok(ClientMessage::RequestStatus { query, client, timestamp }) => {
                    let _ = ask_for_client(&self.executor, ForExecutor::RequestStatus { connection, query, client, timestamp });
                }
                Err(_) => self.drop_peer(connection, "malformed_message", Source::Key(peer)),
            }
        }
        self.meters().spend(Stage::Codec, cpu.lap());
        self.verify_requests(requests, &mut cpu)
    }

    fn refuse_for_now(&self, sender: (ConnectionId, PublicKey), request: &Request, wait: Duration) {
        let (client, timestamp) = (request.client, request.timestamp);
        let retry_after_ms = u64::try_from(wait.as_millis()).unwrap_or(RETRY_AFTER_MS).saturating_add(1);
        self.refuse(sender, (client, timestamp), RequestRefusal::Busy { retry_after_ms });
    }

    fn refuse(&self, sender: (ConnectionId, PublicKey), (client, timestamp): (ClientId, Timestamp), refusal: RequestRefusal) {
        let (connection, peer) = sender;
        self.queries.shared.refusals.count(refusal.name(), Source::Client(peer, timestamp));
        let view = self.queries.shared.standing().view;
        self.queries.postman.answer(connection, &ReplicaMessage::Refused { client, timestamp, view, refusal });
    }

    fn verify_requests(&mut self, requests: Vec<((ConnectionId, PublicKey), Signed<Request>)>, cpu: &mut CpuClock) -> bool {
        if requests.is_empty() {
            return true;
        }
        let (connections, requests): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
        let names: Vec<(ClientId, Timestamp)> = requests.iter().map(|request| (request.client, request.timestamp)).collect();
        let forgery = cost_of_forgery(requests.len());
        let verified = self.share(requests, cpu, |part| self.authenticator.verify_requests(part));
        self.meters().verified.add("request", verified.iter().filter(|result| result.is_ok()).count() as u64);
        for (((connection, peer), (client, timestamp)), result) in connections.into_iter().zip(names).zip(verified) {
            let refusal = match result {
                Ok(request) => match self.pass_request((connection, peer), request) {
                    Ok(()) => continue,
                    // Clients wait for the core, never replicas behind clients (R19).
                    Err(NotPassed::Full) => RequestRefusal::Busy { retry_after_ms: RETRY_AFTER_MS },
                    Err(NotPassed::CoreGone) => return false,
                },
                Err(refusal) => refusal,
            };
            if refusal == RequestRefusal::BadSignature {
                self.admission.charge(peer, forgery, self.clock.now().monotonic);
            }
            self.refuse((connection, peer), (client, timestamp), refusal);
        }
        true
    }

    fn pass_request(&self, sender: (ConnectionId, PublicKey), request: Verified<Signed<Request>>) -> Result<(), NotPassed> {
        let place = self.queries.shared.client_room.take(request.size()).ok_or(NotPassed::Full)?;
        let request = ForCore::Request { sender, request: Box::new(request), place };
        let sent = self.core_clients.try_send(request);
        sent.map_err(|error| if error.is_full() { NotPassed::Full } else { NotPassed::CoreGone })
    }

    fn meters(&self) -> &Meters {
        &self.queries.shared.meters
    }

    /// Shares work among the cores where there is enough of it. The results are in order.
    fn share<T: Send, R: Send>(
        &self,
        mut work: Vec<T>,
        cpu: &mut CpuClock,
        verify: impl Fn(Vec<T>) -> Vec<R> + Send + Sync,
    ) -> Vec<R> {
        let meters = self.meters();
        let parts = (work.len() / SHARE).min(self.pool.current_num_threads());
        if parts < 2 {
            let verified = verify(work);
            meters.spend(Stage::Verify, cpu.lap());
            meters.verify_bursts.inc();
            return verified;
        }
        let size = work.len().div_ceil(parts);
        let mut shares = Vec::with_capacity(parts);
        while !work.is_empty() {
            let rest = work.split_off(size.min(work.len()));
            shares.push(std::mem::replace(&mut work, rest));
        }
        let verify = |part| {
            let mut cpu = CpuClock::start();
            let verified = verify(part);
            meters.spend(Stage::Verify, cpu.lap());
            meters.verify_bursts.inc();
            verified
        };
        self.pool.install(|| shares.into_par_iter().flat_map_iter(verify).collect())
    }
}

/// These are verified one by one, apart from all else.
const fn concerns_views(message: &Message) -> bool {
    matches!(message, Message::ViewChange(_) | Message::NewView(_))
}

/// Whether so many more bytes are looked at; those that are not do not count.
fn fits(taken: &mut usize, more: usize, most: usize) -> bool {
    let all = taken.saturating_add(more);
    let fits = *taken == 0 || all <= most;
    if fits {
        *taken = all;
    }
    fits
}

/// The next burst of replicas and of clients; none once the network is gone. Replicas come first, but a liar among them that speaks
/// without end does not silence clients: after each burst it is their turn (R19).
async fn arrived<T>(
    replicas: &mut mpsc::Receiver<T>,
    clients: &mut mpsc::Receiver<T>,
    size: fn(&T) -> usize,
) -> Option<(Vec<T>, Vec<T>)> {
    let (mut of_replicas, mut of_clients) = (Vec::new(), Vec::new());
    let count = tokio::select! {
        biased;
        count = replicas.recv_many(&mut of_replicas, BURST) => count,
        count = clients.recv_many(&mut of_clients, 1) => count,
    };
    let mut bytes = of_clients.first().map_or(0, size);
    while of_clients.len() < BURST
        && bytes < BURST_BYTES
        && let Ok(frame) = clients.try_recv()
    {
        bytes = bytes.saturating_add(size(&frame));
        of_clients.push(frame);
    }
    (count > 0).then_some((of_replicas, of_clients))
}

/// Why a request was not passed to the core.
enum NotPassed {
    Full,
    CoreGone,
}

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
        assert_eq!(taken([500, 1, 0, 1, 1]), [true, false, false, false, false], "one may be as large as it is");
    }

    #[tokio::test]
    async fn r19_replicas_come_first_and_clients_have_their_turn_all_the_same() {
        let (to_replicas, mut replicas) = mpsc::channel(2 * BURST);
        let (to_clients, mut clients) = mpsc::channel(2 * BURST);
        (0..2 * BURST).for_each(|_| to_replicas.try_send(()).unwrap());
        (0..BURST + 1).for_each(|_| to_clients.try_send(()).unwrap());
        let mut counts = async || arrived(&mut replicas, &mut clients, |()| 1).await.map(|(one, other)| (one.len(), other.len()));
        assert_eq!(counts().await, Some((BURST, BURST)), "replicas have more, and do not keep clients waiting");
        assert_eq!(counts().await, Some((BURST, 1)));
        to_clients.try_send(()).unwrap();
        assert_eq!(counts().await, Some((0, 1)));
        drop(to_replicas);
        assert_eq!(counts().await, None);
    }

    #[tokio::test]
    async fn r19_large_requests_end_a_burst_early() {
        let [(_to_replicas, mut replicas), (to_clients, mut clients)] = [mpsc::channel(BURST), mpsc::channel(BURST)];
        let bursts = [vec![BURST_BYTES + 1], vec![BURST_BYTES - 2, 1, 1], vec![1]];
        bursts.iter().flatten().for_each(|size| to_clients.try_send(*size).unwrap());
        for burst in bursts {
            assert_eq!(arrived(&mut replicas, &mut clients, |size| *size).await, Some((vec![], burst)));
        }
    }
}
