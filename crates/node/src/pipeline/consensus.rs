//! The core: feeds messages and timeouts to the [`Replica`] state machine and dispatches its effects.

use crate::clock::Clock;
use crate::pipeline::backlog::Backlog;
use crate::pipeline::channels::{CoreMessage, DurablePosition, ExecutorMessage, ExecutorReport, send_client_query};
use crate::pipeline::sender::MessageSender;
use crate::pipeline::turns::Turns;
use crate::shared::core_status::{CoreStatus, ReplicaStatus, StatusDetails};
use crate::shared::epoch_state::EpochState;
use crate::shared::held_evidence::HeldEvidence;
use crate::shared::journal_state::JournalState;
use crate::shared::lag::{LagTracker, Positions};
use crate::shared::last_heard::LastHeard;
use crate::shared::meters::{Meters, Stage};
use crate::shared::publisher::Publisher;
use crate::shared::refusals::{Refusals, Source};
use crate::telemetry::cpu::CpuClock;
use crate::telemetry::log::events::{EventLog, log_timeout};
use crossbeam_channel::{Receiver, Sender, TryRecvError, TrySendError};
use pbft_crypto::PublicKey;
use pbft_message::{
    Chain, ClientId, ROTATION_PROTOCOL, ReplicaId, ReplicaMessage, RequestRefusal, SequenceNumber, Timestamp, VerifiedMessage,
};
use pbft_network::ConnectionId;
use pbft_protocol::Now;
use pbft_protocol::agreement::{Action, Effects, Event, Rejection, Replica, Unpersisted};
use pbft_protocol::execution::Ordered;
use pbft_replica::{ExecutorCommand, executor_command};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Maximum number of evidence messages buffered while the disk is full.
const MAX_HELD_EVIDENCE: usize = 64;
/// Retry delay suggested to clients while the disk is full, in milliseconds.
const RETRY_AFTER_MS: u64 = 1000;

/// Maximum number of messages taken from each queue before effects are polled. Messages of one burst share batches and fsyncs.
const BURST: usize = 256;
/// Maximum number of queued messages for a turn on another thread.
pub const SHORT_TURN_MESSAGES: usize = 8;
/// Maximum size of the requests that such a turn may propose.
const SHORT_TURN_BYTES: usize = 16 << 10;
/// The longest sleep of the core's thread.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// The longest sleep just after a batch. The next batch will set a deadline this far ahead (R31), and then need not wake the thread.
const BUSY_PAUSE: Duration = Duration::from_millis(2);
/// Minimum interval between refreshes of the [`StatusDetails`].
const DETAILS_INTERVAL: Duration = Duration::from_millis(50);
/// Time that a stopping primary may spend handing over to the next one.
pub const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// The replica state machine and the channel ends that it uses.
pub struct Core {
    pub replica: Replica,
    pub clock: Clock,
    pub from_replicas: Arc<Receiver<CoreMessage>>,
    pub from_clients: Arc<Receiver<CoreMessage>>,
    pub from_executor: Arc<Receiver<ExecutorReport>>,
    pub durable: DurablePosition,
    pub woken: Receiver<()>,
    pub stop: Receiver<()>,
    pub journal: Sender<Unpersisted>,
    pub backlog: Backlog,
    pub executor: Sender<ExecutorMessage>,
    pub queries: Sender<ExecutorMessage>,
    pub sender: MessageSender,
    pub status: Publisher<CoreStatus>,
    pub evidence: Publisher<HeldEvidence>,
    pub epoch: Publisher<EpochState>,
    pub journal_state: Arc<JournalState>,
    pub last_heard: Arc<LastHeard>,
    pub events: EventLog,
    pub meters: Arc<Meters>,
    pub refusals: Arc<Refusals>,
    pub turns: Turns,
    pub last_execution: LastExecution,
    pub lag: LagTracker,
    /// Monotonic deadline for the handover, set once a stop is requested.
    pub stop_deadline: Option<Duration>,
    /// Monotonic time until which the core's thread sleeps unless it is woken.
    pub wakes_at: Duration,
}

/// The last executed sequence number and the monotonic time at which it changed.
#[derive(Clone, Copy, Debug, Default)]
pub struct LastExecution {
    executed: SequenceNumber,
    at: Duration,
}

impl Core {
    /// A turn on the core's own thread. Returns the time until the next is due, or `None` if the thread should exit.
    pub fn turn(&mut self) -> Option<Duration> {
        self.poll_journal();
        if !self.wait_for_journal() || self.should_exit() || !self.step() {
            return None;
        }
        let now = self.clock.monotonic();
        let pause = if now.saturating_sub(self.last_execution.at) < BUSY_PAUSE { BUSY_PAUSE } else { MAX_PAUSE };
        self.wakes_at = self.next_turn().min(now.saturating_add(pause));
        Some(self.wakes_at.saturating_sub(now))
    }

    /// A turn on another thread, if it has little to do and cannot block. Returns `false` if the core's thread must take over.
    pub fn try_short_turn(&mut self) -> bool {
        self.poll_journal();
        // Only the core fills these queues, and one turn adds less than half of their capacity. The journal and the executor run
        // such turns too, so a full queue would block the very thread that empties it.
        let has_room = is_half_empty(&self.journal) && is_half_empty(&self.executor);
        let may_run = has_room && self.is_turn_short() && self.stop_deadline.is_none() && !self.is_blocked();
        may_run && !self.may_build_large_messages() && self.step() && self.next_turn() >= self.wakes_at
    }

    /// A vote can release a large batch, and a timer or a view change can send the whole log.
    fn may_build_large_messages(&self) -> bool {
        let is_timer_due = self.replica.poll_timeout().is_some_and(|deadline| deadline <= self.clock.monotonic());
        is_timer_due || !self.replica.is_active() || self.replica.unproposed_bytes() > SHORT_TURN_BYTES
    }

    fn is_turn_short(&self) -> bool {
        self.from_replicas.len().saturating_add(self.from_clients.len()) <= SHORT_TURN_MESSAGES
    }

    /// The monotonic time at which the core next has work.
    fn next_turn(&self) -> Duration {
        if !self.from_replicas.is_empty() || !self.from_clients.is_empty() || self.durable.get() != self.backlog.position() {
            return Duration::ZERO;
        }
        self.replica.poll_timeout().into_iter().chain(self.stop_deadline).min().unwrap_or(Duration::MAX)
    }

    /// Handles the queued messages and expired timers, and dispatches the effects. Returns `false` if another thread has exited.
    fn step(&mut self) -> bool {
        let mut cpu = if self.is_turn_short() { CpuClock::sample() } else { CpuClock::start() };
        self.handle_burst();
        let now = self.clock.now();
        if let Some(deadline) = self.replica.poll_timeout().filter(|deadline| *deadline <= now.monotonic) {
            self.replica.handle_stall(now, now.monotonic.saturating_sub(deadline));
            let expired = self.replica.timers().filter(|(_, deadline)| *deadline <= now.monotonic);
            expired.for_each(|(timer, _)| self.meters.timers_expired.add(timer.name(), 1));
            self.replica.handle_timeout(now);
        }
        loop {
            let effects = self.replica.poll_effects();
            // No vote may leave before reads wait for its batch (R21).
            self.status.set_read_barrier(self.replica.read_barrier());
            self.meters.add_cpu_time(Stage::Agreement, cpu.lap());
            if effects.is_empty() {
                break;
            }
            if !self.dispatch(effects) {
                return false;
            }
            self.meters.add_cpu_time(Stage::Codec, cpu.lap());
        }
        self.meters.core_turns.inc();
        self.publish(now);
        true
    }

    /// Returns `true` while the disk or the journal backlog is full, so that no vote can be persisted. The core then handles no
    /// messages and no timers. A blocked primary sends no heartbeats or proposals, and the others replace it (R15).
    fn is_blocked(&self) -> bool {
        self.backlog.is_full() || self.journal_state.is_full()
    }

    /// Waits until the core is no longer blocked. Returns `false` if the replica is shutting down.
    fn wait_for_journal(&mut self) -> bool {
        let mut peers_up = BTreeSet::new();
        let mut evidence = Vec::new();
        while self.is_blocked() {
            let is_full = self.journal_state.is_full();
            // While the disk is full, drop replica messages: a full queue would block ingress and with it status queries. Peers
            // retransmit them on request (R23). Evidence is sent only once, so it is kept (R17).
            let replicas = if is_full { (*self.from_replicas).clone() } else { crossbeam_channel::never() };
            let clients = if is_full { (*self.from_clients).clone() } else { crossbeam_channel::never() };
            crossbeam_channel::select! {
                recv(self.woken) -> _ => self.poll_journal(),
                recv(self.stop) -> _ => return false,
                recv(replicas) -> message => match message {
                    Ok(CoreMessage::PeerUp(peer)) => _ = peers_up.insert(peer),
                    Ok(CoreMessage::Message { epoch, from, message }) if is_evidence(&message) && evidence.len() < MAX_HELD_EVIDENCE => {
                        evidence.push(CoreMessage::Message { epoch, from, message });
                    }
                    Ok(_) => {}
                    Err(_) => return false,
                },
                recv(clients) -> message => match message {
                    Ok(CoreMessage::Request { origin, request, .. }) => {
                        let refusal = RequestRefusal::Busy { retry_after_ms: RETRY_AFTER_MS };
                        self.refuse(origin, request.client, request.timestamp, refusal);
                    }
                    Ok(_) => {}
                    Err(_) => return false,
                },
            }
        }
        let now = self.clock.now();
        peers_up.into_iter().for_each(|peer| self.replica.handle_peer_up(now, peer));
        evidence.into_iter().for_each(|message| self.handle(message));
        true
    }

    /// Passes the journal's latest durable position to the replica.
    fn poll_journal(&mut self) {
        let position = self.durable.get();
        if self.backlog.durable(position) {
            self.replica.handle_durable(self.clock.now(), position);
        }
    }

    /// Handles queued messages in priority order: executor, replicas, clients.
    fn handle_burst(&mut self) {
        while let Ok(message) = self.from_executor.try_recv() {
            match message {
                ExecutorReport::Execution(report) => report.deliver(&mut self.replica, self.clock.now()),
                ExecutorReport::Epoch(notice) => notice.deliver(&mut self.replica, self.clock.now()),
                // A refused report is followed by another.
                ExecutorReport::Request(report) => _ = self.replica.handle_request(self.clock.now(), *report),
            }
        }
        for message in self.from_replicas.try_iter().take(BURST).collect::<Vec<_>>() {
            self.handle(message);
        }
        for message in self.from_clients.try_iter().take(BURST).collect::<Vec<_>>() {
            self.handle(message);
        }
    }

    /// Returns `true` once the thread should exit. A primary first hands over, until its deadline.
    fn should_exit(&mut self) -> bool {
        let now = self.clock.now();
        match self.stop.try_recv() {
            Ok(()) => self.begin_shutdown(),
            Err(TryRecvError::Disconnected) => return true,
            Err(TryRecvError::Empty) => {}
        }
        let Some(deadline) = self.stop_deadline else { return false };
        self.replica.hand_over(now) || deadline <= now.monotonic
    }

    fn handle(&mut self, message: CoreMessage) {
        let now = self.clock.now();
        // The sender's id, and the keys that verified the message, may belong to the previous epoch.
        if matches!(&message, CoreMessage::Message { epoch, .. } | CoreMessage::Vote { epoch, .. } if *epoch != self.replica.chain().epoch())
        {
            return self.meters.ignored.add("other_epoch", 1);
        }
        // Every connection begins with a status, whereas `PeerUp` is rate-limited.
        if let CoreMessage::Message { from, message, .. } = &message
            && matches!(**message, VerifiedMessage::Status(_))
        {
            self.replica.handle_round_trip(*from, self.sender.round_trip(*from).unwrap_or_default());
        }
        match message {
            CoreMessage::Message { from, message, .. } => {
                let result = self.replica.handle_message(now, from, *message);
                self.count_rejection(result, from);
            }
            CoreMessage::Vote { from, vote, .. } => {
                let result = self.replica.handle_vote(now, from, vote);
                self.count_rejection(result, from);
            }
            CoreMessage::Request { origin, request, permit } => {
                drop(permit);
                let (client, timestamp, view) = (request.client, request.timestamp, self.replica.view().0);
                tracing::debug!(event = "request", %client, request = timestamp.0, view, "received a client request");
                if let Err(refusal) = self.replica.handle_request(now, *request) {
                    self.refuse(origin, client, timestamp, refusal);
                }
            }
            CoreMessage::PeerUp(peer) => self.replica.handle_peer_up(now, peer),
            CoreMessage::CheckpointRequest => self.replica.handle_checkpoint_request(now),
        }
    }

    fn count_rejection(&self, result: Result<(), Rejection>, from: ReplicaId) {
        match result {
            Ok(()) => {}
            Err(rejection) if rejection.is_ordinary() => self.meters.ignored.add(rejection.name(), 1),
            Err(rejection) => self.refusals.count(rejection.name(), Source::Replica(from)),
        }
    }

    fn refuse(&self, origin: (ConnectionId, PublicKey), client: ClientId, timestamp: Timestamp, refusal: RequestRefusal) {
        let (connection, peer) = origin;
        self.refusals.count(refusal.name(), Source::Client(peer, timestamp));
        let view = self.replica.view();
        self.sender.answer(connection, &ReplicaMessage::Refused { client, timestamp, view, refusal });
    }

    /// Performs the immediate actions and sends the rest to the journal thread. Returns `false` if the journal or executor thread
    /// has exited, or if the journal queue stays full after a stop request.
    fn dispatch(&mut self, effects: Effects) -> bool {
        let (immediate, unpersisted) = effects.split();
        for action in immediate {
            let sent = match executor_command(&action, self.replica.view()) {
                Some(command) => self.send_to_executor(command),
                None => self.perform(action),
            };
            if !sent {
                return false;
            }
        }
        if unpersisted.is_empty() {
            return true;
        }
        self.backlog.add(&unpersisted);
        let Err(unsent) = self.journal.try_send(unpersisted) else { return true };
        let unpersisted = unsent.into_inner();
        crossbeam_channel::select! {
            send(self.journal, unpersisted) -> sent => return sent.is_ok(),
            recv(self.stop) -> stop => match stop {
                Ok(()) => self.begin_shutdown(),
                Err(_) => return false,
            },
        }
        self.journal.send_timeout(unpersisted, HANDOVER_TIMEOUT).is_ok()
    }

    fn begin_shutdown(&mut self) {
        self.stop_deadline = Some(self.clock.now().monotonic.saturating_add(HANDOVER_TIMEOUT));
    }

    /// Returns `false` if the executor has exited.
    fn perform(&mut self, action: Action) -> bool {
        match action {
            Action::Broadcast(message) => self.sender.broadcast(message),
            Action::Send(to, message) => self.sender.send(to, message),
            // The journal thread logs it, once it is durable.
            Action::Tell(Event::EpochEntered(chain)) => return self.enter_epoch(chain),
            Action::Tell(event) => self.report(&event),
            Action::Execute(_) | Action::Stable(_) | Action::TransferState(_) | Action::Answer(..) => {}
        }
        true
    }

    fn report(&mut self, event: &Event) {
        let rotates = self.replica.chain().head().protocol_version() >= ROTATION_PROTOCOL;
        if self.turns.follow(event, self.clock.monotonic(), rotates) {
            self.events.log_rotation(event);
        } else {
            self.events.log(event);
        }
    }

    fn enter_epoch(&mut self, chain: Chain) -> bool {
        self.sender.enter_epoch(chain.clone());
        // These are recorded under the ids of the old epoch.
        self.evidence.current_mut().clear();
        self.last_heard.clear();
        self.epoch.enter(self.sender.roster().clone());
        self.publish_past_evidence();
        self.executor.send(ExecutorMessage::EnterEpoch(chain)).is_ok()
    }

    pub fn publish_past_evidence(&self) {
        let past = self.replica.past_evidence().map(|(epoch, evidence)| (epoch, evidence.clone()));
        self.evidence.set_past(past.collect());
    }

    /// Sends a command to the executor. Returns `false` if the executor has exited.
    fn send_to_executor(&self, command: ExecutorCommand) -> bool {
        if let ExecutorCommand::Execute(Ordered { body: Some(batch), .. }) = &command {
            let ahead = i128::from(batch.time()).saturating_sub(i128::from(self.clock.now().wall));
            self.meters.proposed_time_ahead.store(i64::try_from(ahead).unwrap_or(i64::MAX), Ordering::Relaxed);
        }
        match command {
            // Dropped if the queue is full: the next stable checkpoint supersedes it.
            ExecutorCommand::Stable(_) => !is_disconnected(&self.executor.try_send(ExecutorMessage::Command(command))),
            ExecutorCommand::Answer { .. } => {
                !is_disconnected(&send_client_query(&self.queries, ExecutorMessage::Command(command)))
            }
            command => self.executor.send(ExecutorMessage::Command(command)).is_ok(),
        }
    }

    /// Copies the replica's status and evidence into the shared state.
    fn publish(&mut self, now: Now) {
        let stable = self.replica.stable_certificate();
        let timeout = self.status.details().as_ref().map_or(Duration::ZERO, |details| details.progress.timeout);
        self.status.set_current(ReplicaStatus {
            view: self.replica.view(),
            active: self.replica.is_active(),
            is_rotating: self.turns.is_rotating(now.monotonic, timeout),
            non_voting: self.replica.non_voting_reason(),
            halted: self.replica.halted(),
            executed: self.replica.executed(),
            stable_checkpoint: self.replica.low_watermark(),
            state_root: stable.map(|stable| stable.digest),
            view_changes: self.replica.view_change_count(),
        });
        let mut evidence = self.evidence.current_mut();
        // Publish evidence only once it is durable, so that an audit of the journal finds all that was shown (R17).
        if evidence.len() != self.replica.evidence().len() && !self.backlog.has_pending_evidence() {
            *evidence = self.replica.evidence().iter().map(|evidence| (**evidence).clone()).collect();
        }
        drop(evidence);
        if let Some(retirement) = self.replica.retirement() {
            self.epoch.retire(retirement.clone());
        }
        self.publish_details(now.monotonic);
    }

    fn publish_details(&mut self, now: Duration) {
        let executed = self.replica.executed();
        if executed != self.last_execution.executed {
            self.last_execution = LastExecution { executed, at: now };
        }
        let mut details = self.status.details_mut();
        if details.as_ref().is_some_and(|before| now.saturating_sub(before.at) < DETAILS_INTERVAL) {
            return;
        }
        let timeout = self.replica.timeout_report();
        log_timeout(details.as_ref().map(|before| &before.timeout), &timeout);
        let progress = self.replica.progress();
        let peers: Vec<_> = self.replica.peers().collect();
        let members = self.sender.roster().members();
        let positions = Positions::new(now, &progress, &peers, members.quorum());
        *details = Some(StatusDetails {
            at: now,
            lag: self.lag.update(now, positions, members.parameters.checkpoint_interval),
            status: self.replica.status(),
            progress,
            held: self.replica.held(),
            bounds: self.replica.bounds(),
            timers: self.replica.timers().collect(),
            peers,
            journal_waiting: self.backlog.bytes(),
            delays: *self.replica.delays(),
            recent_fast_path: self.replica.recent_fast_path(),
            total_fast_path: self.replica.total_fast_path(),
            timeout,
        });
    }
}

fn is_half_empty<T>(queue: &Sender<T>) -> bool {
    queue.capacity().is_none_or(|capacity| queue.len() <= capacity / 2)
}

fn is_evidence(message: &VerifiedMessage) -> bool {
    matches!(message, VerifiedMessage::Evidence(_))
}

const fn is_disconnected(sent: &Result<(), TrySendError<ExecutorMessage>>) -> bool {
    matches!(sent, Err(TrySendError::Disconnected(_)))
}
