//! Starts and crashes replica processes, and simulates the daemon's consensus and journal threads step by step.

use crate::checks::{DurableGroup, Invariant};
use crate::plan::ReplicaFault;
use crate::world::World;
use crate::world::disk::is_injected;
use crate::world::event::Event;
use crate::world::frame::Frame;
use pbft_message::{Message, ReplicaId, View, codec};
use pbft_protocol::Traffic;
use pbft_protocol::agreement::{self, Action, Alarm, Reason, Record};
use pbft_replica::{ExecutorCommand, RecoveryError, executor_command};
use pbft_storage::{Journal, JournalError, OpenError, SnapshotError};
use std::time::Duration;

/// Delay before a journal write is retried on a full disk.
const FULL_DISK_RETRY: Duration = Duration::from_secs(1);

impl World {
    /// Starts a process unless it is already running.
    pub fn start(&mut self, process: u32) {
        let node = &mut self.processes[process as usize];
        if node.running.is_some() {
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
        self.trace.event(now, [5, u64::from(process), 0], &[], || {
            format!("{process} starts: {}", if result.is_ok() { "up" } else { "down" })
        });
        if let Err(RecoveryError::Journal(OpenError::Disk(error)) | RecoveryError::Snapshot(SnapshotError::Disk(error))) = &result
            && is_injected(error)
        {
            return self.crash(process);
        }
        self.after_damage(process, &result);
        let node = &self.processes[process as usize];
        match result {
            Ok(()) => self.started(process),
            Err(error) => {
                let correct = node.correct;
                if correct {
                    self.checker.fail(Invariant::Recovers, || format!("process {process}: {error}"));
                }
            }
        }
    }

    fn started(&mut self, process: u32) {
        let node = &self.processes[process as usize];
        let (id, correct, obeys_recovery, incarnation) = (node.id, node.correct, node.obeys_recovery, node.incarnation);
        if obeys_recovery {
            let mut records = Vec::new();
            let copy = node.disk.copy();
            let opened = Journal::open(copy, &node.identity, |_, bytes| records.extend(codec::decode::<Record>(bytes)));
            if let (Ok(_), Some(running)) = (opened, &node.running) {
                if correct && incarnation > 1 {
                    self.checker.recovered(id.0, &records, &running.replica, running.execution.executed());
                }
                self.checker.recovery_started(id.0, &records, &running.replica);
            }
        } else {
            self.fake_recovery_responses(process);
        }
        self.drain_effects(process);
        for peer in self.authenticator.genesis().replica_ids().filter(|peer| *peer != id).collect::<Vec<_>>() {
            self.connect(process, peer);
        }
        for client in 0..self.clients.len() as u32 {
            self.schedule(Duration::from_millis(2), Event::Connected { client, replica: id });
        }
    }

    /// Schedules the notification of a new connection at both of its ends.
    fn connect(&mut self, process: u32, peer: ReplicaId) {
        let own = self.processes[process as usize].id;
        let delay = self.rng.micros(500, 20_000);
        self.schedule(delay, Event::PeerUp { process, peer });
        for other in self.processes_of(peer) {
            self.schedule(delay, Event::PeerUp { process: other, peer: own });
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
            self.checker
                .fail(Invariant::DurableBeforeSaid, || format!("the journal of process {process} uses its disk after an error"));
        }
    }

    /// Crashes a process and schedules its restart.
    ///
    /// Unsynced writes are lost, kept or torn, as in a power failure. Alternatively only the process dies: its writes stay
    /// readable, but are not durable until they are synced.
    pub fn crash(&mut self, process: u32) {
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
        if !self.plan.lost.contains_key(&process) || !self.healed {
            // Some processes stay down until their peers have discarded the messages that they missed.
            let longest = if self.rng.percent(25) { 8_000_000 } else { 1_500_000 };
            let down = if self.healed { Duration::from_millis(50) } else { self.rng.micros(1000, longest) };
            self.schedule(down, Event::Start { process });
        }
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
            let (immediate, unpersisted) = effects.split();
            if node.correct {
                self.checker.recorded(node.id.0, &unpersisted, &running.replica);
                self.checker.observe(node.id.0, &running.replica);
            }
            let had_halted =
                node.obeys_recovery && self.checker.recorded_after_start(node.id.0, unpersisted.records(), &running.replica);
            let diverged = running.replica.halted().is_some_and(Alarm::is_repairable);
            let must_not_execute = had_halted && diverged && !node.is_repaired;
            if is_drained {
                break;
            }
            let view = running.replica.view();
            for action in immediate {
                if !self.survives_step(process) {
                    return;
                }
                match executor_command(&action, view) {
                    Some(command) => {
                        if let ExecutorCommand::Execute(ordered) = &command
                            && self.processes[process as usize].correct
                        {
                            let id = self.processes[process as usize].id.0;
                            let latest = self.max_proposal_time();
                            self.checker.ordered(id, ordered, latest);
                        }
                        if let (true, ExecutorCommand::Execute(ordered)) = (must_not_execute, &command) {
                            let id = self.processes[process as usize].id.0;
                            self.checker.executes_halted(id, ordered.sequence);
                        }
                        self.queue_command(process, command);
                    }
                    None => self.perform(process, action),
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

    /// Performs an action that is not meant for the executor.
    fn perform(&mut self, process: u32, action: Action) {
        let node = &self.processes[process as usize];
        let (id, correct) = (node.id, node.correct);
        if let Action::Broadcast(message) | Action::Send(_, message) = &action {
            if node.is_learner {
                self.checker.learner_sent(id.0, message);
            }
            if let Some(ReplicaFault::Nondeterminism(_)) = self.plan.replica_faults.get(&id.0) {
                self.checker.nondeterministic_sent(id.0, message);
            }
        }
        match action {
            Action::Broadcast(message) => {
                if correct {
                    self.checker.sent(id.0, &message);
                }
                let others = self.authenticator.genesis().replica_ids().filter(|other| *other != id);
                let others: Vec<ReplicaId> = others.filter(|other| !self.is_dropped(*other, &message)).collect();
                if self.processes[process as usize].outbound.is_some() {
                    return others
                        .into_iter()
                        .for_each(|to| self.intercept(process, Traffic::Leaving { to, message: Box::new(message.clone()) }));
                }
                let frame = Frame::of(&message);
                for to in others {
                    if !self.survives_step(process) {
                        return;
                    }
                    self.transmit(process, to, &frame);
                }
            }
            Action::Send(to, message) => {
                if correct {
                    self.checker.sent(id.0, &message);
                    let now = self.processes[process as usize].now(self.now).monotonic;
                    self.checker.sent_to(id.0, to.0, &message, now);
                    if let Message::Witness(witness) = &message {
                        self.checker.recovery_response_sent(id.0, to.0, witness);
                    }
                }
                self.send(process, to, message);
            }
            Action::Tell(event) => {
                self.trace.note(self.now, || format!("      {process} reports {event:?}"));
                let Some(running) = self.processes[process as usize].running.as_ref().filter(|_| correct) else { return };
                match event {
                    agreement::Event::Alarm(alarm) => self.checker.alarm(id.0, running.replica.view(), alarm),
                    agreement::Event::ViewChange { view, reason: Reason::NoNewView } => {
                        self.checker.gave_up(id.0, View(view.0 - 1))
                    }
                    _ => {}
                }
            }
            Action::Execute(_) | Action::Stable(_) | Action::TransferState(_) | Action::Answer(..) => {}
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
        let (id, correct) = (node.id, node.correct);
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
        if correct {
            self.checker.durable(id.0, &written);
            self.checker.expect_spread(id.0, &written.records, &actions);
        }
        self.trace.event(self.now, [7, u64::from(process), position.0], &[], || {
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
            self.perform(process, action);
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

    pub fn resume(&mut self, process: u32) {
        self.processes[process as usize].paused = false;
        self.trace.event(self.now, [10, u64::from(process), 0], &[], || format!("{process} resumes"));
        self.update_timer(process);
    }
}
