//! The background task that owns the session and moves requests, queries and replies between handles and the network.
//!
//! After an answer, the driver lets the answered callers submit again before it forms the next request. Otherwise the callers would
//! split into two groups that take turns.

mod commands;
mod epochs;
mod pace;
mod pacing;
mod receipts;
mod relay_state;
mod relays;
mod reservations;

pub(crate) use commands::{AnswerSender, Command, QueuedRequest, ReceiptOrder, Submission};

use crate::clock::Clock;
use crate::coalesce::{Caller, ResultSender, send_results};
use crate::deferred::deferred;
use crate::distance::distance;
use crate::members::Members;
use crate::reach::Reach;
use crate::reads::Reads;
use crate::{Accepted, ClientError, ExternalSigner};
use commands::Queued;
use pace::Pace;
use pbft_crypto::PublicKey;
use pbft_message::{Blob, Chain, ClientId, ClientMessage, Epoch, ReplicaId, ReplicaMessage, Timestamp, codec};
use pbft_network::{ConnectionId, Endpoint, Inbound, Lane};
use pbft_protocol::session::{Coalescer, RequestError, Session, SubmitError};
use relay_state::Relays;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// Maximum number of commands or inbound events received before the driver transmits.
const MAX_BURST: usize = 256;
/// The id of the driver's own queries. It is above all those of the handles.
const OWN_QUERY: u64 = u64::MAX - 1;

/// A request that the session is sending.
struct InFlight {
    done: oneshot::Sender<Result<Accepted, ClientError>>,
    /// Whether the caller signed the request, and gets any refusal as the replicas gave it.
    is_raw: bool,
    /// For a request with a receipt. Dropping it starts the time limit of the result's pin.
    _pin_guard: Option<oneshot::Sender<()>>,
}

/// A query to all replicas that is awaiting answers.
struct PendingQuery {
    message: ClientMessage,
    answered: BTreeSet<ReplicaId>,
    answers: AnswerSender,
}

/// A connection to a replica.
struct Connection {
    id: ConnectionId,
    /// The epoch that the replica claims to be in.
    epoch: Epoch,
    /// The time that the replica claims to need for a sync.
    sync_time: Duration,
}

pub(crate) struct Driver {
    session: Session,
    /// Set if the session has no key.
    signer: Option<ExternalSigner>,
    clock: Arc<Clock>,
    started: Instant,
    endpoint: Endpoint,
    members: Members,
    chain: watch::Sender<Chain>,
    /// The connections that are up.
    connections: BTreeMap<PublicKey, Connection>,
    reach: watch::Sender<Reach>,
    relays: Relays,
    /// Requests and reservations waiting for the session's in-flight limit. Each belongs to a caller's future.
    queued: VecDeque<Queued>,
    coalescer: Coalescer<Caller>,
    pace: Pace,
    next_sync_query: Duration,
    /// Whether the last request consisted of coalesced operations.
    last_was_coalesced: bool,
    in_flight: BTreeMap<(ClientId, Timestamp), InFlight>,
    /// The result channels of each in-flight coalesced request, one per operation.
    coalesced: BTreeMap<(ClientId, Timestamp), Vec<ResultSender>>,
    queries: BTreeMap<u64, PendingQuery>,
    reads: Reads,
    /// One task for each pinned result or reservation. It returns the timestamp when the pin ends.
    pins: JoinSet<Timestamp>,
}

impl Driver {
    pub fn new(
        session: Session,
        signer: Option<ExternalSigner>,
        clock: Arc<Clock>,
        endpoint: Endpoint,
        members: Members,
        reach: watch::Sender<Reach>,
        chain: watch::Sender<Chain>,
    ) -> Self {
        Self {
            session,
            signer,
            clock,
            started: Instant::now(),
            endpoint,
            members,
            chain,
            connections: BTreeMap::new(),
            reach,
            relays: Relays::default(),
            queued: VecDeque::new(),
            coalescer: Coalescer::default(),
            pace: Pace::default(),
            next_sync_query: Duration::ZERO,
            last_was_coalesced: false,
            in_flight: BTreeMap::new(),
            coalesced: BTreeMap::new(),
            queries: BTreeMap::new(),
            reads: Reads::default(),
            pins: JoinSet::new(),
        }
    }

    /// Runs until the last handle is gone or one of them closes the client.
    pub async fn run(mut self, mut commands: mpsc::Receiver<Command>, mut inbound: mpsc::Receiver<Inbound>) {
        let (mut new_commands, mut new_inbound) = (Vec::new(), Vec::new());
        let closed = loop {
            let now = self.now();
            self.submit_queued();
            self.transmit();
            self.send_reads();
            if self.report_completed() > 0 {
                continue; // queued requests may fit now
            }
            let deadlines =
                [self.session.poll_timeout(), self.reads.poll_timeout(), self.pace.deadline(now), self.probe_deadline()];
            let due = deadlines.into_iter().flatten().min();
            let timer = due.and_then(|due| self.started.checked_add(due));
            tokio::select! {
                count = commands.recv_many(&mut new_commands, MAX_BURST) => if count == 0 { break None },
                _ = inbound.recv_many(&mut new_inbound, MAX_BURST), if !inbound.is_closed() => {}
                Some(Ok(timestamp)) = self.pins.join_next() => self.session.unpin_result(timestamp),
                () = sleep(timer) => self.on_timeout(),
            }
            new_inbound.drain(..).for_each(|inbound| self.on_inbound(inbound));
            let is_busy = self.session.in_flight() > 0 || self.reads.poll_timeout().is_some();
            let answered = self.report_completed();
            if answered > 1 || (answered == 1 && !self.coalescer.is_empty()) {
                // The answered callers tend to submit again. Their operations then share the next request with those that waited.
                deferred(async { take_commands(&mut commands, &mut new_commands) }).await;
            } else if is_busy && !new_commands.is_empty() {
                // Commands that are handled together share packets. A request is not delayed if nothing is in flight.
                tokio::task::yield_now().await;
                take_commands(&mut commands, &mut new_commands);
            }
            if let Some(closed) = new_commands.drain(..).find_map(|command| self.on_command(command)) {
                break Some(closed);
            }
        };
        self.reach.send_if_modified(|reach| std::mem::take(reach).count() > 0);
        let endpoint = self.endpoint.clone();
        drop((self, commands, inbound)); // fail pending calls now, not after the shutdown
        endpoint.shutdown().await;
        if let Some(closed) = closed {
            let _ = closed.send(());
        }
    }

    /// Handles a command. For `Close`, returns the channel to notify after the shutdown.
    fn on_command(&mut self, command: Command) -> Option<oneshot::Sender<()>> {
        match command {
            Command::Request(request) => self.on_request(request),
            Command::Operation(operation, caller) => {
                self.coalescer.push(operation, caller);
                if !self.coalesced.is_empty() {
                    self.ask_for_sync_times();
                }
            }
            Command::Read(read) => self.reads.push(read),
            Command::Reserve(done) => self.queued.push_back(Queued::Reservation(done)),
            Command::Query { query, message, answers } => self.on_query(query, message, answers),
            Command::Fetch { fetch, replicas, answers } => {
                // The others are not asked, because they count as having answered.
                let answered = (0..).map(ReplicaId).take(self.members.count()).filter(|id| !replicas.contains(id)).collect();
                self.start_query(fetch.query, PendingQuery { message: ClientMessage::Fetch(fetch), answered, answers });
            }
            Command::Repeat(query) => self.ask_all(query),
            Command::Withdraw(query) => self.withdraw(query),
            Command::Close(closed) => return Some(closed),
        }
        None
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Fills the session, alternating between plain and coalesced requests so that neither kind starves.
    fn submit_queued(&mut self) {
        if !self.may_submit() {
            self.drop_cancelled();
        }
        // Only reservations hold the window now. They have no time limit, so calls that time out behind them must not pile up.
        if !self.session.has_room() && self.session.in_flight() == 0 {
            self.coalescer.retain(|caller| !caller.done.is_closed());
            self.queued.retain(Queued::is_awaited);
        }
        while self.may_submit() {
            let coalesced = if self.last_was_coalesced && !self.queued.is_empty() { None } else { self.next_coalesced() };
            self.last_was_coalesced = coalesced.is_some();
            if let Some(operations) = coalesced {
                self.submit_operations(operations);
                continue;
            }
            match self.queued.pop_front() {
                Some(Queued::Request(request)) => self.submit(request),
                Some(Queued::Reservation(done)) => self.reserve(done),
                None => return,
            }
        }
    }

    fn may_submit(&self) -> bool {
        self.session.has_room() && !self.session.is_congested()
    }

    fn submit(&mut self, QueuedRequest { submission, receipt, submitted, done }: QueuedRequest) {
        if done.is_closed() {
            return;
        }
        let is_raw = matches!(submission, Submission::Raw(_));
        let (client, timestamp) = match self.submit_to_session(submission) {
            Ok(id) => id,
            Err(error) => {
                let _ = done.send(Err(error.into()));
                return;
            }
        };
        if submitted.send(timestamp).is_err() {
            self.session.abandon(client, timestamp); // it was not transmitted yet
            return;
        }
        let pin_guard = receipt.and_then(|order| self.order_receipt(order, client, timestamp));
        self.in_flight.insert((client, timestamp), InFlight { done, is_raw, _pin_guard: pin_guard });
    }

    /// The operations of the next coalesced request, if one is due. None is formed while disconnected: a timeout then
    /// reports that nothing was sent, which would be false if other callers kept the request alive.
    fn next_coalesced(&mut self) -> Option<Vec<(Blob, Caller)>> {
        if self.connections.is_empty() {
            self.coalescer.retain(|caller| !caller.done.is_closed());
            return None;
        }
        let in_flight = self.coalesced.values().filter(|callers| callers.iter().any(|done| !done.is_closed())).count();
        let operations = self.coalescer.next_request(self.pace.should_wait(self.now(), in_flight), self.session.parameters())?;
        self.set_pace();
        Some(operations)
    }

    /// Reports the timestamp before building the request, so that operations cancelled by then can be omitted.
    fn submit_operations(&mut self, operations: Vec<(Blob, Caller)>) {
        let wall = self.clock.now();
        let Some(timestamp) = self.session.next_timestamp(wall) else {
            let fail = |(_, Caller { done, .. })| drop(done.send(Err(ClientError::NoTimestampLeft)));
            return operations.into_iter().for_each(fail);
        };
        let (mut bytes, mut waiting) = (Vec::new(), Vec::new());
        for (operation, Caller { submitted, done }) in operations {
            if !done.is_closed() && submitted.send(timestamp).is_ok() {
                bytes.push(operation);
                waiting.push(done);
            }
        }
        if bytes.is_empty() {
            return;
        }
        match self.sign_and_submit(wall, bytes) {
            Ok(timestamp) => _ = self.coalesced.insert((self.session.client(), timestamp), waiting),
            // Only an operation that is sent alone can exceed the limits.
            Err(error) => waiting.into_iter().for_each(|done| drop(done.send(Err(error.clone().into())))),
        }
    }

    fn sign_and_submit(&mut self, wall_micros: u64, operations: Vec<Blob>) -> Result<Timestamp, SubmitError> {
        let Some(signer) = &self.signer else { return self.session.submit(self.now(), wall_micros, operations) };
        let timestamp = self.session.next_timestamp(wall_micros).ok_or(SubmitError::NoTimestampLeft)?;
        let request = signer.sign(&self.session, timestamp, &operations)?;
        self.session.resubmit(self.now(), request).map(|()| timestamp)
    }

    fn submit_to_session(&mut self, submission: Submission) -> Result<(ClientId, Timestamp), SubmitError> {
        let now = self.now();
        let request = match submission {
            Submission::New(operations) => {
                let timestamp = self.sign_and_submit(self.clock.now(), operations)?;
                return Ok((self.session.client(), timestamp));
            }
            Submission::Retry(timestamp, operations) => match &self.signer {
                Some(signer) => signer.sign(&self.session, timestamp, &operations)?,
                None => self.session.sign(timestamp, operations)?,
            },
            Submission::Raw(request) => request,
        };
        let id = (request.client, request.timestamp);
        self.drop_cancelled(); // a request that timed out just now may be sent again
        self.session.resubmit(now, request)?;
        Ok(id)
    }

    fn transmit(&mut self) {
        while let Some((replica, message)) = self.session.poll_transmit() {
            self.send(replica, &message);
        }
    }

    fn send_reads(&mut self) {
        while self.reads.is_due(self.now()) {
            self.reads.update_distance(self.now(), || distance(&self.endpoint));
            let asked = self.connections.len();
            let times = (self.now(), self.session.read_timeout());
            if let Some(read) = self.reads.next_message(self.session.client(), self.session.chain().head(), asked, times) {
                self.send_to_all(&ClientMessage::Read(read));
            }
        }
        while let Some(copy) = self.reads.next_copy(self.now()) {
            self.send_to_all(&ClientMessage::Read(copy));
        }
    }

    fn send_to_all(&self, message: &ClientMessage) {
        for peer in self.connections.keys() {
            self.send_to_key(peer, message);
        }
    }

    /// Sends a message if the replica is connected; otherwise it is resent on connection or by the session's next retry.
    /// Nothing is sent before `reach` has published the connection.
    fn send(&self, replica: ReplicaId, message: &ClientMessage) {
        if let Some(peer) = self.members.key_of(replica) {
            self.send_to_key(peer, message);
        }
    }

    fn send_to_key(&self, peer: &PublicKey, message: &ClientMessage) {
        if self.connections.contains_key(peer)
            && let Err(error) = self.endpoint.send(peer, Lane::Votes, codec::encode(message).into())
        {
            tracing::debug!(%peer, %error, "message not sent");
        }
    }

    /// Sends a pending query to a connected replica.
    fn ask(&self, peer: &PublicKey, query: u64) {
        let Some(replica) = self.members.id_of(peer) else { return };
        let Some(pending) = self.queries.get(&query).filter(|pending| !pending.answered.contains(&replica)) else { return };
        self.send_to_key(peer, &pending.message);
    }

    /// Passes the results of completed requests to their callers. Returns the number of callers.
    fn report_completed(&mut self) -> usize {
        let mut callers = 0_usize;
        while let Some(completed) = self.session.poll_completed() {
            let id = (completed.client, completed.timestamp);
            callers = callers.saturating_add(self.coalesced.get(&id).map_or(1, Vec::len));
            if let Some(operations) = self.coalesced.remove(&id) {
                send_results(operations, completed.timestamp, completed.result);
            } else if let Some(request) = self.in_flight.remove(&id) {
                let convert = |error: RequestError| {
                    if request.is_raw { error.into() } else { ClientError::after_sending(completed.timestamp, error) }
                };
                let _ = request.done.send(completed.result.map_err(convert));
            }
        }
        callers
    }

    fn on_timeout(&mut self) {
        self.drop_cancelled();
        self.report_unreachable();
        self.session.handle_timeout(self.now());
        self.reads.handle_timeout(self.now());
        self.fetch_hand_offs();
        self.probe_if_due();
    }

    /// A replica that was never reached causes no event. It is reported only at a timeout, so that first connections have time.
    fn report_unreachable(&mut self) {
        for replica in (0..).map(ReplicaId).take(self.members.count()) {
            if self.members.key_of(replica).is_none_or(|key| !self.connections.contains_key(key)) {
                self.session.handle_disconnected(replica);
            }
        }
    }

    /// Abandons the requests whose futures were dropped.
    fn drop_cancelled(&mut self) {
        let requests = self.in_flight.extract_if(.., |_, request| request.done.is_closed()).map(|(id, _)| id);
        let coalesced =
            self.coalesced.extract_if(.., |_, operations| operations.iter().all(ResultSender::is_closed)).map(|(id, _)| id);
        for (client, timestamp) in requests.chain(coalesced) {
            self.session.abandon(client, timestamp);
        }
    }

    fn on_query(&mut self, query: u64, message: ClientMessage, answers: AnswerSender) {
        self.start_query(query, PendingQuery { message, answered: BTreeSet::new(), answers });
    }

    fn start_query(&mut self, query: u64, pending: PendingQuery) {
        self.queries.retain(|_, pending_query| !pending_query.answers.is_closed());
        self.queries.insert(query, pending);
        self.ask_all(query);
    }

    /// Replaces a waiting question by an empty one, whose answer is ignored.
    fn withdraw(&mut self, query: u64) {
        self.queries.remove(&query);
        self.send_to_all(&ClientMessage::ServiceQuery { query, question: Blob::default() });
    }

    fn ask_all(&mut self, query: u64) {
        for peer in self.connections.keys().copied().collect::<Vec<_>>() {
            self.ask(&peer, query);
        }
        if let Some(pending) = self.queries.get(&query) {
            self.relay(query, &pending.message, &pending.answered);
        }
    }

    fn on_inbound(&mut self, inbound: Inbound) {
        match inbound {
            Inbound::Up { peer, connection, .. } => {
                let Some(replica) = self.members.id_of(&peer) else { return };
                let connection = Connection { id: connection, epoch: Epoch(0), sync_time: Duration::ZERO };
                self.on_up(replica, peer, connection);
            }
            Inbound::Down { peer, connection, reason } => {
                let Some(replica) = self.members.id_of(&peer) else { return };
                tracing::debug!(%replica, reason, "connection down");
                if self.connections.get(&peer).is_some_and(|up| up.id == connection) {
                    self.connections.remove(&peer);
                    self.session.handle_disconnected(replica);
                    self.publish_reach();
                }
            }
            Inbound::Frame { peer, connection, bytes, .. } => {
                let Some(replica) = self.members.id_of(&peer) else { return };
                match codec::decode_shared(&Blob(bytes)) {
                    Ok(message) => self.on_message(replica, peer, message),
                    Err(error) => self.endpoint.close(connection, &error.to_string()),
                }
            }
        }
    }

    fn on_up(&mut self, replica: ReplicaId, peer: PublicKey, connection: Connection) {
        self.connections.insert(peer, connection);
        self.publish_reach();
        self.drop_cancelled(); // their callers may have been told that nothing was sent
        self.session.handle_connected(replica);
        for query in self.queries.keys().copied().collect::<Vec<_>>() {
            self.ask(&peer, query);
        }
    }

    fn publish_reach(&self) {
        let connected = self.connections.keys().filter_map(|peer| self.members.id_of(peer)).collect();
        self.reach.send_replace(Reach { connected, relayed: self.relayed_replicas() });
    }

    fn on_message(&mut self, replica: ReplicaId, peer: PublicKey, message: ReplicaMessage) {
        match &message {
            ReplicaMessage::Replies(_) | ReplicaMessage::Refused { .. } | ReplicaMessage::View(_) => {
                self.session.handle_message(self.now(), replica, message);
            }
            ReplicaMessage::Read(answer) => self.reads.handle_answer(self.now(), replica, answer),
            ReplicaMessage::Epoch(epoch) => self.on_epoch(peer, *epoch),
            ReplicaMessage::Timeout { query: OWN_QUERY, report } => {
                if let Some(connection) = self.connections.get_mut(&peer) {
                    connection.sync_time = Duration::from_millis(report.sync_time);
                }
            }
            ReplicaMessage::HandOffs { query, hand_offs } => {
                self.on_hand_offs(hand_offs);
                self.on_answer(*query, replica, message);
            }
            ReplicaMessage::Relayed { query, from, answer } => self.on_relayed(*query, *from, answer),
            ReplicaMessage::RequestStatus { query, .. }
            | ReplicaMessage::Report { query, .. }
            | ReplicaMessage::Evidence { query, .. }
            | ReplicaMessage::Links { query, .. }
            | ReplicaMessage::FastPath { query, .. }
            | ReplicaMessage::Timeout { query, .. }
            | ReplicaMessage::Addresses { query, .. }
            | ReplicaMessage::Ready { query, .. }
            | ReplicaMessage::PastEvidence { query, .. }
            | ReplicaMessage::ServiceAnswer { query, .. }
            | ReplicaMessage::Fetched { query, .. }
            | ReplicaMessage::Postings { query, .. }
            | ReplicaMessage::Attestation { query, .. }
            | ReplicaMessage::TimestampFloor { query, .. } => self.on_answer(*query, replica, message),
        }
    }

    /// Forwards a replica's first answer to a query and ignores any others.
    fn on_answer(&mut self, query: u64, replica: ReplicaId, message: ReplicaMessage) {
        let Some(pending_query) = self.queries.get_mut(&query) else { return };
        if !pending_query.answered.insert(replica) {
            return;
        }
        let _ = pending_query.answers.try_send((replica, message)); // the channel holds one answer per replica
        if pending_query.answered.len() >= self.members.count() {
            self.queries.remove(&query);
        }
    }
}

/// Adds the commands that have arrived to a burst, without waiting for more.
fn take_commands(commands: &mut mpsc::Receiver<Command>, burst: &mut Vec<Command>) {
    while burst.len() < MAX_BURST
        && let Ok(command) = commands.try_recv()
    {
        burst.push(command);
    }
}

async fn sleep(until: Option<Instant>) {
    match until {
        Some(until) => sleep_until(until).await,
        None => pending().await,
    }
}
