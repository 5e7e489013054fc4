//! The executor thread: runs the service, replies to clients and handles state transfer.

use crate::clock::Clock;
use crate::pipeline::access_list::AccessList;
use crate::pipeline::attestations::AttestationServer;
use crate::pipeline::channels::{ExecutorMessage, ExecutorReport};
use crate::pipeline::core_runner::CoreRunner;
use crate::pipeline::execution::Execution;
use crate::pipeline::fetches::FetchServer;
use crate::pipeline::inbox::Inbox;
use crate::pipeline::reads::ReadServer;
use crate::pipeline::ready::ReadySigner;
use crate::pipeline::sender::MessageSender;
use crate::pipeline::service_queries::QueryServer;
use crate::pipeline::snapshot::{SnapshotWriter, StableState};
use crate::pipeline::time_slice::{QuestionTurns, TimeSlice};
use crate::shared::executor_state::ExecutorState;
use crate::shared::meters::{Meters, Stage};
use crate::shared::publisher::Publisher;
use crate::shared::refusals::{Refusals, Source};
use crate::shared::watchdog::{Watchdog, Worker};
use crate::telemetry::cpu::CpuClock;
use crate::telemetry::metered_service::HashingStart;
use crossbeam_channel::{RecvTimeoutError, Sender};
use pbft_message::{Authenticator, ReplicaMessage, RequestState, StableCertificate};
use pbft_protocol::execution::{FrozenState, Ordered};
use pbft_replica::{ExecutionEffect, ExecutionError, ExecutorCommand, FromExecutor, RunnerEffects, keep_for_forensics};
use pbft_storage::{FileDisk, Identity, fail_point};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The time without an executed batch after which disk space is reclaimed, and without a stable checkpoint after which the older
/// states are released. It is also the interval between attempts.
const RECLAIM_AFTER: Duration = Duration::from_secs(2);

/// The interval at which the accounts' usage is measured.
const ACCOUNTS_INTERVAL: Duration = Duration::from_secs(5);

/// The service and the channel ends that the executor thread owns.
pub struct ExecutionThread {
    pub execution: Execution,
    pub inbox: Inbox<ExecutorMessage>,
    pub reports: Sender<ExecutorReport>,
    pub core: CoreRunner,
    pub ready: ReadySigner,
    /// Verifies this replica's own reports.
    pub authenticator: Authenticator,
    pub queries: QueryServer,
    pub fetches: FetchServer,
    pub reads: ReadServer,
    pub attestations: AttestationServer,
    pub sender: MessageSender,
    pub snapshots: SnapshotWriter,
    /// The disk on which a diverged state is saved for investigation.
    pub forensics: FileDisk,
    /// The identity recorded in a saved diverged state.
    pub owner: Identity,
    pub access: Arc<AccessList>,
    pub state: Publisher<ExecutorState>,
    pub meters: Arc<Meters>,
    pub refusals: Arc<Refusals>,
    pub watchdog: Arc<Watchdog>,
    pub clock: Clock,
    pub hashing: HashingStart,
}

impl ExecutionThread {
    /// Runs until a stop is requested or the core exits.
    pub fn run(mut self) -> Result<(), ExecutionError> {
        let mut cpu = CpuClock::start();
        let watchdog = self.watchdog.clone();
        let mut turns = QuestionTurns::default();
        self.publish_accounts();
        let mut accounts_due = Duration::ZERO;
        let (mut executed, mut idle_since) = (self.execution.executed(), self.clock.now().monotonic);
        let (mut stable, mut stable_since) = (self.snapshots.stable(), idle_since);
        self.publish_progress();
        loop {
            let timeout = || if turns.has_backlog() { Duration::ZERO } else { next_timeout(&self.execution, self.clock) };
            let message = self.inbox.next(timeout);
            let watch = watchdog.watch(Worker::Executor);
            self.attestations.receive(self.clock.now().monotonic, &self.execution, &self.sender);
            match message {
                Ok(ExecutorMessage::Stop) | Err(RecvTimeoutError::Disconnected) => return Ok(()),
                Ok(ExecutorMessage::Command(command)) => self.handle_command(command, &mut cpu)?,
                Ok(ExecutorMessage::FromPeer(epoch, _)) if epoch != self.sender.roster().epoch() => {}
                Ok(ExecutorMessage::FromPeer(_, command)) => self.handle_command(command, &mut cpu)?,
                Ok(ExecutorMessage::EnterEpoch(chain)) => {
                    self.sender.enter_epoch(chain.clone());
                    let effects = self.execution.enter_epoch(&chain, self.sender.roster().own);
                    effects.into_iter().for_each(|effect| self.apply(effect));
                }
                Ok(ExecutorMessage::Ready { path, query, action }) => {
                    let answer = self.ready.answer(&action, &self.execution, self.sender.roster());
                    self.sender.answer_along(&path, &ReplicaMessage::Ready { query, answer });
                }
                Ok(ExecutorMessage::RequestStatus { connection, peer, query, client, timestamp }) => {
                    let state = self.execution.may_inspect(peer, client).then(|| self.execution.request_state(client, timestamp));
                    let state = state.unwrap_or(RequestState::UnknownClient);
                    self.sender.answer(connection, &ReplicaMessage::RequestStatus { query, state });
                }
                Ok(ExecutorMessage::TimestampFloor { peer, client, .. }) if !self.execution.may_inspect(peer, client) => {}
                Ok(ExecutorMessage::TimestampFloor { connection, query, client, .. }) => {
                    let floor = self.execution.timestamp_floor(client);
                    self.sender.answer(connection, &ReplicaMessage::TimestampFloor { query, floor });
                }
                Ok(ExecutorMessage::Wake) => {}
                Err(RecvTimeoutError::Timeout) => {
                    let effects = self.execution.handle_timeout(self.clock.now().monotonic)?;
                    effects.into_iter().for_each(|effect| self.apply(effect));
                }
            }
            if let Some(saved) = self.snapshots.poll_saved() {
                self.handle_command(ExecutorCommand::Saved(saved), &mut cpu)?;
            }
            while let Some(notice) = self.execution.poll_epoch() {
                self.report(ExecutorReport::Epoch(notice));
            }
            self.poll_runner();
            // Neither the watchdog nor the meters should count the core's turn against the executor.
            drop(watch);
            if !self.reports.is_empty() {
                self.core.run_or_wake();
                cpu.lap();
            }
            let _watch = watchdog.watch(Worker::Executor);
            let now = self.clock.now();
            if turns.is_due(now.monotonic) || !self.inbox.has_commands() {
                let has_queries = self.queries.serve(TimeSlice::begin(self.clock), &self.execution, &self.sender);
                let has_reads = self.reads.serve(TimeSlice::begin(self.clock), &self.execution, &self.sender, &self.meters);
                let has_fetches = self.fetches.serve(TimeSlice::begin(self.clock), &self.execution, &self.sender);
                turns.record(now.monotonic..self.clock.monotonic(), has_queries || has_reads || has_fetches);
            }
            if let Some(report) = self.execution.poll_clock_report(now, &self.authenticator, &self.ready.key) {
                self.report(ExecutorReport::Request(Box::new(report)));
            }
            self.report_disk_space();
            self.report_usage();
            let revisions = self.execution.revisions();
            if self.state.swap_revisions(revisions) != revisions {
                self.publish_accounts();
            }
            if now.monotonic >= accounts_due {
                accounts_due = now.monotonic.saturating_add(ACCOUNTS_INTERVAL);
                self.report_accounts();
            }
            if executed != self.execution.executed() {
                (executed, idle_since) = (self.execution.executed(), now.monotonic);
            } else if now.monotonic.saturating_sub(idle_since) >= RECLAIM_AFTER {
                idle_since = now.monotonic;
                self.snapshots.consider_when_idle(executed);
            }
            // An older state keeps its files, and under a light load no checkpoint displaces it for a long time.
            if stable != self.snapshots.stable() {
                (stable, stable_since) = (self.snapshots.stable(), now.monotonic);
            } else if now.monotonic.saturating_sub(stable_since) >= RECLAIM_AFTER {
                stable_since = now.monotonic;
                self.execution.release_older_states(now.monotonic);
            }
            self.snapshots.consider_after_purge(&self.execution);
        }
    }

    /// Queues a report for the core, and wakes the core's thread unless the report is for a batch without a checkpoint. Such a report
    /// costs less to handle than a wake-up, so [`run`](Self::run) runs the core for it on this thread.
    fn report(&self, report: ExecutorReport) {
        let is_ordinary = matches!(report, ExecutorReport::Execution(FromExecutor::Executed { checkpoint: None, .. }));
        let _ = self.reports.send(report);
        if !is_ordinary {
            self.core.wake();
        }
    }

    /// Lets a program's runner work, and passes on its report.
    fn poll_runner(&mut self) {
        let now = self.clock.now();
        let RunnerEffects { report, has_read } = self.execution.poll_runner(now, &self.authenticator, &self.ready.key);
        if let Some(report) = report {
            // The core runs for it on this thread, as for an ordinary batch.
            let _ = self.reports.send(ExecutorReport::Request(Box::new(report)));
        }
        if has_read {
            self.fetches.retry(now.monotonic);
        }
        self.state.set_program_obstacle(self.execution.program_obstacle());
    }

    fn report_usage(&mut self) {
        let usage = self.execution.usage();
        self.meters.usage.set(usage);
        self.snapshots.record_usage(usage);
        self.snapshots.record_work(self.execution.extra_replay_bytes());
        self.state.set_chunk_counts(self.execution.chunk_counts());
        let unmigrated = self.execution.unmigrated_entries();
        if self.meters.unmigrated_entries.swap(unmigrated, Ordering::Relaxed) > 0 && unmigrated == 0 {
            tracing::info!(event = "migrated", "all entries have moved to the format of the new store version");
        }
    }

    fn publish_progress(&self) {
        self.state.set_executed(self.execution.executed());
        self.state.set_last_purge(self.execution.last_purge().unwrap_or_default());
    }

    fn publish_accounts(&self) {
        self.access.set_accounts(|peer| self.execution.account_of_peer(peer));
    }

    fn report_accounts(&self) {
        self.state.set_accounts(self.execution.account_metrics());
    }

    /// Publishes whether state transfer is waiting for free space, and logs when that changes.
    fn report_disk_space(&self) {
        let waits = self.execution.waits_for_space();
        match (self.state.swap_transfer_waits(waits), waits) {
            (false, true) => tracing::error!(
                event = "disk_full",
                "the disk is full: state transfer is paused; free some space and it will resume"
            ),
            (true, false) => tracing::info!(event = "disk_has_room", "the disk has free space again: state transfer resumes"),
            _ => {}
        }
    }

    fn handle_command(&mut self, command: ExecutorCommand, cpu: &mut CpuClock) -> Result<(), ExecutionError> {
        let now = self.clock.now().monotonic;
        if let ExecutorCommand::Transfer(target) = &command {
            self.meters.transfers.inc();
            tracing::info!(event = "state_transfer", sequence = target.sequence.0, "fetching the state of a stable checkpoint");
        }
        let executes = self.count(&command);
        let effects = self.execution.handle(now, command)?;
        if executes {
            self.meters.executions.observe(self.clock.now().monotonic.saturating_sub(now).as_secs_f64());
        }
        if let Some(started) = self.hashing.take() {
            self.meters.add_cpu_time(Stage::Execute, cpu.lap_until(started));
            self.meters.add_cpu_time(Stage::Hash, cpu.lap());
        } else {
            self.meters.add_cpu_time(Stage::Execute, cpu.lap());
        }
        effects.into_iter().for_each(|effect| self.apply(effect));
        self.meters.add_cpu_time(Stage::Codec, cpu.lap());
        Ok(())
    }

    /// Updates the execution counters. Returns `true` if the command executes a batch or a null request.
    fn count(&self, command: &ExecutorCommand) -> bool {
        let ExecutorCommand::Execute(Ordered { view, sequence, body }) = command else { return false };
        let meters = &self.meters;
        let Some(batch) = body else {
            meters.null_requests_executed.inc();
            return true;
        };
        meters.batches_executed.inc();
        meters.requests_executed.inc_by(batch.requests().len() as u64);
        let operations = batch.requests().iter().map(|request| request.operations.len() as u64);
        meters.operations_executed.inc_by(operations.sum());
        for request in batch.requests() {
            let (client, number, sequence) = (request.client, request.timestamp.0, sequence.0);
            tracing::debug!(event = "request_executed", %client, request = number, sequence, view = view.0, "executing a request");
        }
        true
    }

    /// Saves a diverged state for investigation. Safety does not depend on it, so a failure is only logged.
    fn save_diverged(&mut self, state: &FrozenState, certificate: &StableCertificate) {
        match keep_for_forensics(&mut self.forensics, &self.owner, state, certificate) {
            Ok(Some(file)) => {
                tracing::error!(event = "diverged", file, "kept the state that differs from the certified one in data/")
            }
            Ok(None) => tracing::warn!(event = "diverged", "the diverged state was not saved: data/ already holds an earlier one"),
            Err(error) => tracing::error!(event = "diverged", %error, "cannot keep the state that differs from the certified one"),
        }
    }

    fn apply(&mut self, effect: ExecutionEffect) {
        self.publish_progress();
        match effect {
            ExecutionEffect::Reply(replies) => {
                self.attestations.attest(self.clock.now().monotonic, &replies, &self.execution, &self.sender);
                self.sender.reply(replies);
            }
            ExecutionEffect::Authorise(clients) => {
                self.access.authorise(clients);
                self.publish_accounts();
            }
            ExecutionEffect::Send(to, message) => self.sender.send(to, message),
            ExecutionEffect::Tell(message) => {
                if let FromExecutor::Executed { sequence, checkpoint: Some(_) } | FromExecutor::Installed { sequence, .. } =
                    &message
                {
                    self.snapshots.record_checkpoint(*sequence, self.execution.usage());
                }
                if let FromExecutor::Installed { sequence, fetched_bytes, .. } = &message {
                    fail_point("install", "state");
                    self.meters.installed.inc();
                    self.meters.fetched_bytes.inc_by(*fetched_bytes);
                    tracing::info!(event = "state_installed", sequence = sequence.0, fetched_bytes, "installed the fetched state");
                }
                self.report(ExecutorReport::Execution(message));
            }
            ExecutionEffect::Save { state, certificate, installed } => {
                self.snapshots.consider(StableState { state, certificate }, installed)
            }
            ExecutionEffect::Diverged { state, certificate } => self.save_diverged(&state, &certificate),
            ExecutionEffect::Poisoned { peer, what } => {
                self.refusals.count("poisoned_state", Source::Replica(peer));
                tracing::error!(event = "refused", reason = "poisoned_state", %peer, %what, "a replica sent invalid state");
            }
        }
    }
}

/// Returns the time until the next execution timer expires.
fn next_timeout(execution: &Execution, clock: Clock) -> Duration {
    let now = clock.now();
    let timer = execution.poll_timeout().map(|deadline| deadline.saturating_sub(now.monotonic));
    let shortest = timer.into_iter().chain(execution.clock_report_timeout(now)).min();
    let of_runner = execution.runner_timeout().map_or(Duration::MAX, |deadline| deadline.saturating_sub(now.monotonic));
    shortest.unwrap_or(Duration::MAX).clamp(Duration::from_millis(1), Duration::from_secs(1)).min(of_runner)
}
