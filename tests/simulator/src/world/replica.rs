//! Starts and crashes replica processes, and simulates the daemon's consensus and journal threads step by step.

use crate::checks::{DurableGroup, Invariant, Situation};
use crate::faults::power::Durable;
use crate::plan::ReplicaFault;
use crate::world::World;
use crate::world::event::Event;
use crate::world::process::Command;
use crate::world::seat::Seat;
use pbft_message::{Epoch, Message, ReplicaMessage, View};
use pbft_protocol::agreement::{self, Action, Alarm};
use pbft_protocol::execution::Ordered;
use pbft_replica::{ExecutorCommand, RecoveryError, executor_command};
use pbft_storage::{JournalError, OpenError, SnapshotError};
use std::time::Duration;

/// Delay before a journal write is retried on a full disk.
const FULL_DISK_RETRY: Duration = Duration::from_secs(1);

impl World {
    /// Starts a process unless it is already running or has left the cluster.
    pub fn start(&mut self, process: u32) {
        let node = &mut self.processes[process as usize];
        if node.running.is_some() || node.is_gone {
            return;
        }
        let (now, plan) = (self.now, &self.plan);
        // Sometimes the process crashes again during recovery.
        let operations =
            (!self.healed && !node.is_new && self.plan.trouble.crash > 0 && self.rng.percent(15)).then(|| self.rng.below(6));
        if let Some(operations) = operations {
            node.disk.fail_after(operations);
        }
        let result = node.start(now, plan);
        self.check_power_failures(process, Durable::Nothing);
        self.situations.reach_if(matches!(result, Err(RecoveryError::Fetched(_))), Situation::TransferRemovalFails);
        self.trace.event(now, [5, u64::from(process), 0], &[], || {
            format!("{process} starts: {}", if result.is_ok() { "up" } else { "down" })
        });
        if let Err(
            RecoveryError::Journal(OpenError::Disk(error))
            | RecoveryError::Snapshot(SnapshotError::Disk(error))
            | RecoveryError::Fetched(error),
        ) = &result
            && self.is_expected(process, error)
        {
            return self.crash(process);
        }
        self.after_damage(process, &result);
        let node = &self.processes[process as usize];
        match result {
            Ok(()) => self.started(process),
            Err(error) => self.verdict.expect(!node.correct, Invariant::Recovers, || format!("process {process}: {error}")),
        }
    }

    fn started(&mut self, process: u32) {
        let node = &self.processes[process as usize];
        let Some(chain) = node.replica().map(|replica| replica.chain().clone()) else { return };
        self.situations.reach_if(chain.epoch() > Epoch(0) && node.incarnation > 1, Situation::RestartInLaterEpoch);
        self.adopt(&chain);
        self.check_start(process);
        if self.healed {
            self.scrub_rotten_chunks();
        }
        self.fake_recovery_responses(process);
        self.announce_end_of_epoch(process);
        self.report_clock(process);
        self.drain_effects(process);
        self.connect(process, |_| true);
        for client in 0..self.clients.len() as u32 {
            self.schedule(Duration::from_millis(2), Event::Connected { client, process });
        }
    }

    /// Checks that the journal does not touch the disk again after a failed write or sync (R15).
    fn expect_no_disk_retry(&mut self, process: u32) {
        let node = &mut self.processes[process as usize];
        let Some(running) = &mut node.running else { return };
        let before = node.disk.operations();
        // The result does not matter: the journal either refuses or has nothing to do.
        let _ = running.writer.seal();
        if node.disk.operations() != before {
            self.verdict
                .fail(Invariant::DurableBeforeSaid, || format!("the journal of process {process} uses its disk after an error"));
        }
    }

    /// Crashes a process and schedules its restart.
    pub fn crash(&mut self, process: u32) {
        if let Some(running) = self.processes[process as usize].running.as_ref().filter(|running| running.core.epoch() > Epoch(0)) {
            let is_durable = running.durable_epoch >= running.core.epoch();
            self.situations.reach_if(!is_durable, Situation::CrashBeforeHandOffIsDurable);
            self.situations.reach_if(is_durable && !running.has_voted, Situation::CrashBeforeFirstVote);
        }
        self.stop(process);
        if !self.plan.lost.contains_key(&process) || !self.healed {
            // Some processes stay down until their peers have discarded the messages that they missed.
            let longest = if self.rng.percent(25) { 8_000_000 } else { 1_500_000 };
            let down = if self.healed { Duration::from_millis(50) } else { self.rng.micros(1000, longest) };
            self.schedule(down, Event::Start { process });
        }
    }

    /// Kills a process.
    ///
    /// Unsynced writes are lost, kept or torn, as in a power failure. Alternatively only the process dies: its writes stay
    /// readable, but are not durable until they are synced.
    pub(super) fn stop(&mut self, process: u32) {
        let shape = self.rng.below(5);
        let mut rng = self.rng.fork();
        let node = &mut self.processes[process as usize];
        node.running = None;
        node.steps_until_crash = None;
        match shape {
            0 => node.disk.crash(|_| false),
            1 => node.disk.crash(|_| true),
            2 => node.disk.clear_failure(),
            _ => node.disk.crash(|_| rng.percent(50)),
        }
        self.drop_connections(process);
        self.trace.event(self.now, [6, u64::from(process), shape], &[], || format!("{process} crashes"));
        self.update_timer(process);
    }

    /// Counts one step towards a scheduled crash. Returns false if the process is down afterwards.
    pub(super) fn survives_step(&mut self, process: u32) -> bool {
        let node = &mut self.processes[process as usize];
        if node.running.is_none() {
            return false;
        }
        match &mut node.steps_until_crash {
            Some(0) => {
                self.crash(process);
                false
            }
            Some(left) => {
                *left -= 1;
                true
            }
            None => true,
        }
    }

    /// Carries out the pending effects of the consensus core, as the daemon's consensus thread does.
    pub fn drain_effects(&mut self, process: u32) {
        loop {
            let node = &mut self.processes[process as usize];
            let Some(running) = node.running.as_mut() else { return };
            if running.blocked_on_disk {
                break;
            }
            let effects = running.replica.poll_effects();
            let is_drained = effects.is_empty();
            if is_drained {
                running.blame.expect_reported(&self.verdict);
            }
            let (immediate, unpersisted) = effects.split();
            let (view, has_diverged) = (running.replica.view(), running.replica.halted().is_some_and(Alarm::is_repairable));
            let may_execute = !has_diverged || node.is_repaired;
            let had_halted = self.check_records(process, &unpersisted);
            if is_drained {
                break;
            }
            for action in immediate {
                if !self.survives_step(process) {
                    return;
                }
                let Some(seat) = self.processes[process as usize].running.as_ref().map(|running| running.core.clone()) else {
                    return;
                };
                match (executor_command(&action, view), action) {
                    (Some(command), _) => {
                        if let ExecutorCommand::Execute(ordered) = &command {
                            self.check_ordered(process, &seat, ordered, may_execute || !had_halted);
                        }
                        self.queue_command(process, Command::Own(command));
                    }
                    (_, Action::Tell(agreement::Event::EpochEntered(chain))) => self.enter_epoch(process, chain),
                    (_, action) => self.perform(process, &seat, action),
                }
            }
            if !self.survives_step(process) {
                return;
            }
            let node = &mut self.processes[process as usize];
            let Some(running) = &mut node.running else { return };
            if !unpersisted.is_empty() {
                running.writer.push(unpersisted);
                self.begin_sync(process);
            }
        }
        self.call_operator(process);
        self.update_timer(process);
    }

    /// Checks a batch that a core passes to its executor.
    fn check_ordered(&mut self, process: u32, seat: &Seat, ordered: &Ordered, may_execute: bool) {
        let (node, clock) = (&self.processes[process as usize], self.latest_clock());
        let checker = self.checkers.of(seat.epoch());
        if !may_execute {
            checker.executes_halted(seat.id.0, ordered.sequence);
        }
        // A replica that retires may pass its void batches again, which its executor ignores.
        let is_void = self.history.reference.epoch_of(ordered.sequence) > seat.epoch();
        if let Some(replica) = node.replica().filter(|replica| node.correct && !(is_void && replica.retirement().is_some())) {
            checker.ordered(seat.id.0, ordered, replica);
            self.history.ordered(&seat.authenticator, ordered, clock + self.plan.timing.clock_drift.as_micros() as u64, clock);
        }
    }

    /// Starts writing the next group of records, unless a write is in progress or awaits a retry on a full disk.
    fn begin_sync(&mut self, process: u32) {
        let Some(running) = &mut self.processes[process as usize].running else { return };
        if running.syncing.is_some() || running.blocked_on_disk {
            return;
        }
        running.syncing = running.writer.next_group();
        if running.syncing.is_none() {
            return;
        }
        let (low, high) = match self.healed {
            true => (80, 400),
            false if self.plan.slow_disk == Some(process) => (20_000, 120_000),
            false => self.plan.sync_micros,
        };
        let delay = self.rng.micros(low, high);
        let incarnation = self.processes[process as usize].incarnation;
        self.schedule(delay, Event::Journal { process, incarnation });
    }

    /// Performs an action that is not meant for the executor, on the thread that has this seat.
    fn perform(&mut self, process: u32, seat: &Seat, action: Action) {
        match action {
            Action::Broadcast(message) => {
                self.check_sent(process, seat, &message);
                self.broadcast(process, seat, &message);
            }
            Action::Send(to, message) => {
                self.check_sent(process, seat, &message);
                let (node, checker) = (&self.processes[process as usize], self.checkers.of(seat.epoch()));
                if node.correct {
                    checker.sent_to(seat.id.0, to.0, &message, node.now(self.now).monotonic);
                    if let Message::Witness(witness) = &message {
                        checker.recovery_response_sent(seat.id.0, to.0, witness);
                    }
                }
                self.send(process, seat, to, message);
            }
            Action::Tell(event) => {
                if let agreement::Event::ViewEntered { view, .. } = event {
                    (0..self.clients.len() as u32).for_each(|client| self.announce_view(process, client, view));
                }
                self.check_event(process, seat, event);
            }
            Action::Execute(_) | Action::Stable(_) | Action::TransferState(_) | Action::Answer(..) => {}
        }
    }

    /// Tells a client of a view that the replica has entered (R2).
    pub fn announce_view(&mut self, process: u32, client: u32, view: View) {
        if view > View(0) {
            self.answer(process, client, ReplicaMessage::View(view));
        }
    }

    fn check_sent(&mut self, process: u32, seat: &Seat, message: &Message) {
        let (node, checker, id) = (&mut self.processes[process as usize], self.checkers.of(seat.epoch()), seat.id.0);
        if node.is_learner {
            checker.learner_sent(id, message);
        }
        if let Some(ReplicaFault::Nondeterminism(_)) = self.plan.replica_faults.get(&process) {
            checker.nondeterministic_sent(id, message);
        }
        let Some(running) = node.running.as_mut().filter(|_| node.correct) else { return };
        checker.sent(id, message, &self.history.reference);
        if matches!(message, Message::PrePrepare { .. } | Message::Prepare { .. } | Message::Commit(_)) {
            running.has_voted |= seat.epoch() == running.core.epoch();
            self.verdict.expect(running.durable_epoch >= seat.epoch(), Invariant::DurableBeforeSaid, || {
                format!("replica {id} votes in epoch {} before its hand-off is durable", seat.epoch().0)
            });
        }
    }

    fn check_event(&mut self, process: u32, seat: &Seat, event: agreement::Event) {
        self.trace.note(self.now, || format!("      {process} reports {event:?}"));
        let (node, checker) = (&mut self.processes[process as usize], self.checkers.of(seat.epoch()));
        let now = node.now(self.now).monotonic;
        let Some(running) = node.running.as_mut().filter(|_| node.correct) else { return };
        match event {
            agreement::Event::ViewEntered { view, .. } => {
                let has_restarted = running.replica.progress().watched_since.is_none_or(|since| since == now);
                self.verdict.expect(has_restarted, Invariant::NoNeedlessViewChange, || {
                    format!("replica {process} holds an earlier wait against the primary of view {view}")
                });
            }
            agreement::Event::Alarm(alarm) => checker.alarm(seat.id.0, running.replica.view(), alarm),
            agreement::Event::InvalidVote { peer, .. } => running.blame.report(peer, &self.verdict),
            agreement::Event::ViewChange { view, reason } => {
                self.situations.reach_if(running.is_ending, Situation::ViewChangeWhileEpochEnds);
                self.situations.reach_if(reason.is_rotation(), Situation::Rotation);
                checker.reported_view_change(seat.id.0, view, reason);
            }
            _ => {}
        }
    }

    /// Whether the process has run without a crash since an event was scheduled in `incarnation`.
    pub(super) fn is_current(&self, process: u32, incarnation: u64) -> bool {
        let node = &self.processes[process as usize];
        node.running.is_some() && node.incarnation == incarnation
    }

    /// Completes a journal write and performs the actions that waited for it.
    pub fn on_journal(&mut self, process: u32, incarnation: u64) {
        if !self.is_current(process, incarnation) || self.defer_if_paused(process, || Event::Journal { process, incarnation }) {
            return;
        }
        let node = &mut self.processes[process as usize];
        let Some(running) = &mut node.running else { return };
        // No group is in progress when a write is retried after a full disk.
        let Some(group) = running.syncing.take().or_else(|| running.writer.next_group()) else { return };
        let written = DurableGroup::of(&group);
        let (actions, position) = match running.writer.write(group) {
            Ok(durable) => durable,
            Err(JournalError::Full(_)) => {
                running.blocked_on_disk = true;
                let incarnation = node.incarnation;
                self.update_timer(process);
                self.trace.note(self.now, || format!("{process} waits for free disk space"));
                return self.schedule(FULL_DISK_RETRY, Event::Journal { process, incarnation });
            }
            Err(_) => {
                self.expect_no_disk_retry(process);
                return self.crash(process);
            }
        };
        self.check_write(process, &written, &actions);
        self.check_power_failures(process, if written.records.is_empty() { Durable::Compaction } else { Durable::Records });
        self.trace.event(self.now, [7, u64::from(process), position.0], &written.encode(), || {
            format!(
                "{process} has synced {} records{}",
                written.records.len(),
                if written.adopts_compacted { ", and compacted its journal" } else { "" }
            )
        });
        for action in actions {
            if !self.survives_step(process) {
                return;
            }
            let node = &mut self.processes[process as usize];
            let Some(running) = &mut node.running else { return };
            if let Action::Tell(agreement::Event::EpochEntered(chain)) = &action {
                running.journal = Seat::new(&self.authenticator, chain, node.key);
            }
            let seat = running.journal.clone();
            self.perform(process, &seat, action);
        }
        if !self.survives_step(process) {
            return;
        }
        let node = &mut self.processes[process as usize];
        let local = node.now(self.now);
        let Some(running) = &mut node.running else { return };
        running.blocked_on_disk = false;
        let deferred = std::mem::take(&mut running.deferred);
        running.replica.handle_durable(local, position);
        for (from, frame) in deferred {
            self.schedule(Duration::ZERO, Event::Frame { from, to: process, frame });
        }
        self.drain_effects(process);
        self.begin_sync(process);
    }

    pub fn pause(&mut self, process: u32, time: Duration) {
        self.processes[process as usize].paused = true;
        self.trace.note(self.now, || format!("{process} pauses for {time:?}"));
        self.update_timer(process);
        self.schedule(time, Event::Resume { process });
    }

    pub fn resume(&mut self, process: u32) {
        self.processes[process as usize].paused = false;
        self.trace.event(self.now, [10, u64::from(process), 0], &[], || format!("{process} resumes"));
        self.update_timer(process);
    }
}
