//! Simulates the daemon's executor and snapshot threads step by step.

use crate::checks::{Invariant, Situation};
use crate::faults::power::Durable;
use crate::plan::ReplicaFault;
use crate::world::World;
use crate::world::event::Event;
use crate::world::process::Command;
use crate::world::seat::Seat;
use pbft_message::{Chain, Epoch, ReplicaMessage};
use pbft_protocol::execution::Ordered;
use pbft_replica::{
    ExecutionEffect, ExecutionError, ExecutorCommand, FromExecutor, SnapshotPolicy, keep_for_forensics, save_snapshot,
};
use pbft_storage::SnapshotError;
use std::time::Duration;

/// Delay before a snapshot is retried on a full disk, as in the daemon. A newer state may replace it meanwhile.
const SNAPSHOT_RETRY: Duration = Duration::from_secs(5);

impl World {
    /// Queues a command for the executor.
    pub fn queue_command(&mut self, process: u32, command: Command) {
        let node = &mut self.processes[process as usize];
        let Some(running) = &mut node.running else { return };
        running.commands.push_back(command);
        if !running.executing {
            running.executing = true;
            let incarnation = node.incarnation;
            let delay = self.execution_time(process);
            self.schedule(delay, Event::Execute { process, incarnation });
        }
    }

    /// Tells the executor, in order with the core's commands, that all further ones come from the newest epoch of `chain`.
    pub(super) fn queue_epoch(&mut self, process: u32, chain: Chain) {
        self.queue_command(process, Command::EnterEpoch(chain));
    }

    /// Draws the duration of one executor step. Some nondeterministic replicas are slowed down, so that their peers' checkpoint
    /// becomes stable before they reach it (R9).
    fn execution_time(&mut self, process: u32) -> Duration {
        let (low, high) = self.plan.execute_micros;
        let is_slow = matches!(self.plan.replica_faults.get(&process), Some(ReplicaFault::Nondeterminism(at)) if at.0 % 2 == 1);
        let extra = if self.plan.slow_executor == Some(process) { self.rng.micros(2_000, 5_000) } else { Duration::ZERO };
        self.rng.micros(low, high) * if is_slow { 8 } else { 1 } + extra + self.time_for_next_batch(process)
    }

    fn time_for_next_batch(&mut self, process: u32) -> Duration {
        let node = &mut self.processes[process as usize];
        match node.running.as_ref().and_then(|running| running.commands.front()) {
            Some(Command::Own(ExecutorCommand::Execute(Ordered { body: Some(batch), .. }))) => {
                node.costs.charge(batch) * node.slowness
            }
            _ => Duration::ZERO,
        }
    }

    pub fn on_execute(&mut self, process: u32, incarnation: u64) {
        if !self.is_current(process, incarnation) || self.defer_if_paused(process, || Event::Execute { process, incarnation }) {
            return;
        }
        let node = &mut self.processes[process as usize];
        let local = node.now(self.now);
        let Some(running) = &mut node.running else { return };
        let Some(command) = running.commands.pop_front() else {
            running.executing = false;
            return;
        };
        self.trace.event(self.now, [8, u64::from(process), running.execution.executed().0], &[], || format!("{process} executes"));
        let effects = match command {
            Command::FromPeer(epoch, _) if epoch != running.executor.epoch() => Ok(Vec::new()),
            Command::Own(command) | Command::FromPeer(_, command) => running.execution.handle(local.monotonic, command),
            Command::EnterEpoch(chain) => {
                running.executor = Seat::new(&self.authenticator, &chain, node.key);
                Ok(running.execution.enter_epoch(&chain, running.executor.id))
            }
        };
        match effects {
            Ok(effects) => {
                for effect in effects {
                    if !self.survives_step(process) {
                        return;
                    }
                    self.execution_effect(process, effect);
                }
            }
            Err(error) => return self.execution_failed(process, &error),
        }
        self.check_organisations(process);
        self.announce_end_of_epoch(process);
        self.poll_runner(process);
        self.answer_queries(process);
        self.report_clock(process);
        self.drain_effects(process);
        let delay = self.execution_time(process);
        let Some(running) = &mut self.processes[process as usize].running else { return };
        if running.commands.is_empty() {
            running.executing = false;
        } else {
            self.schedule(delay, Event::Execute { process, incarnation });
        }
    }

    pub fn execution_failed(&mut self, process: u32, error: &ExecutionError) {
        match error {
            // A disk error ends the process, and a lost chunk file makes it recover again.
            ExecutionError::Disk(error) if self.is_expected(process, error) => self.crash(process),
            error => {
                let is_faulty = !self.processes[process as usize].correct;
                self.verdict.expect(is_faulty, Invariant::ExecutedOnceInOrder, || format!("process {process}: {error}"));
            }
        }
    }

    pub fn execution_effect(&mut self, process: u32, effect: ExecutionEffect) {
        let node = &mut self.processes[process as usize];
        let (correct, local) = (node.correct, node.now(self.now));
        let Some(running) = &mut node.running else { return };
        let (seat, core) = (running.executor.clone(), running.core.clone());
        match effect {
            ExecutionEffect::Reply(replies) => {
                let executed = running.execution.executed();
                for reply in replies.iter().filter(|_| correct) {
                    self.history.reference.replied(reply, executed);
                    // After a switch, the view in a command may belong to either epoch.
                    if seat.epoch() == core.epoch() {
                        self.checkers.of(seat.epoch()).replied(seat.id.0, reply, executed);
                    }
                }
                self.attest_replies(process, &replies);
                for reply in replies {
                    let client = self.client_named(reply.client);
                    client
                        .into_iter()
                        .for_each(|client| self.answer(process, client, ReplicaMessage::Replies(vec![reply.clone()])));
                }
            }
            // The simulated network admits every client. The list is kept only so that it can be checked.
            ExecutionEffect::Authorise(clients) => running.authorised = clients,
            ExecutionEffect::Send(to, message) => self.send(process, &seat, to, message),
            ExecutionEffect::Tell(notice) => {
                self.check_notice(process, (&seat, &core), &notice);
                self.trace.note(self.now, || format!("      {process}: {}", describe(&notice)));
                if let Some(running) = &mut self.processes[process as usize].running {
                    notice.deliver(&mut running.replica, local);
                }
            }
            ExecutionEffect::Save { state, certificate, installed } => {
                if correct {
                    self.history.state(&state.state);
                }
                let incarnation = node.incarnation;
                if let (true, Some(pending)) = (running.snapshot_retry, &mut running.saving) {
                    if certificate.sequence > pending.1.sequence {
                        *pending = (state, certificate);
                    }
                    return;
                }
                let policy = SnapshotPolicy::new(self.plan.snapshot_bytes, seat.id, seat.authenticator.genesis().replica_count());
                let due = installed || policy.for_state(&state).is_due(running.writer.bytes(), running.last_snapshot_bytes);
                if !due || (running.saving.is_some() && !installed) {
                    return;
                }
                let sequence = certificate.sequence;
                // A fetched state replaces the one that is being saved, because replaying the journal cannot reach it.
                let is_scheduled = running.saving.replace((state, certificate)).is_some();
                FromExecutor::SnapshotStarted(sequence).deliver(&mut running.replica, local);
                if !is_scheduled {
                    let delay = self.rng.micros(100, 30_000);
                    self.schedule(delay, Event::SaveSnapshot { process, incarnation });
                }
            }
            ExecutionEffect::Diverged { state, certificate } => {
                // A failure is harmless here: the protocol does not depend on this copy.
                let _ = keep_for_forensics(&mut node.disk, &node.identity, &state, &certificate);
            }
            ExecutionEffect::Poisoned { peer, what } => {
                self.trace.note(self.now, || format!("      {process} received false state from {peer}: {what}"));
                if correct {
                    self.checkers.of(seat.epoch()).reported_false_state(seat.id.0, peer.0);
                }
            }
        }
    }

    fn check_notice(&mut self, process: u32, (executor, core): (&Seat, &Seat), notice: &FromExecutor) {
        match (notice, self.processes[process as usize].correct) {
            (FromExecutor::Installed { sequence, .. }, true) => {
                self.situations.reach_if(core.epoch() > Epoch(0), Situation::StateFetchedInLaterEpoch);
                self.checkers.of(core.epoch()).installed(core.id.0, *sequence);
                self.reset_view_counts();
            }
            (FromExecutor::Installed { .. }, false) => self.checkers.of(core.epoch()).installed_after_start(core.id.0),
            (FromExecutor::Executed { sequence, checkpoint: Some(digest) }, true) => {
                self.checkers.of(executor.epoch()).computed(executor.id.0, *sequence, *digest);
            }
            (FromExecutor::Executed { sequence, checkpoint: Some(digest) }, false) => {
                self.checkers.of(core.epoch()).computed_after_start(core.id.0, *sequence, *digest);
            }
            _ => {}
        }
    }

    /// Writes the pending snapshot, or retries one that failed on a full disk.
    pub fn on_save(&mut self, process: u32, incarnation: u64) {
        if !self.is_current(process, incarnation) || self.defer_if_paused(process, || Event::SaveSnapshot { process, incarnation })
        {
            return;
        }
        let node = &mut self.processes[process as usize];
        let local = node.now(self.now);
        let Some(running) = &mut node.running else { return };
        let Some((state, certificate)) = running.saving.take() else { return };
        if std::mem::take(&mut running.snapshot_retry) {
            FromExecutor::SnapshotStarted(certificate.sequence).deliver(&mut running.replica, local);
            running.saving = Some((state, certificate));
            let delay = self.rng.micros(100, 30_000);
            self.schedule(delay, Event::SaveSnapshot { process, incarnation });
            return self.drain_effects(process);
        }
        self.trace.event(self.now, [9, u64::from(process), certificate.sequence.0], &[], || {
            format!("{process} saves a snapshot of {}", certificate.sequence)
        });
        let chain = running.replica.chain().after(certificate.sequence);
        let saved = save_snapshot(&mut running.snapshots, &state, &certificate, chain.hand_offs());
        match saved {
            Ok(bytes) => running.last_snapshot_bytes = bytes,
            Err(SnapshotError::Full(_)) => {
                (running.saving, running.snapshot_retry) = (Some((state, certificate)), true);
                return self.schedule(SNAPSHOT_RETRY, Event::SaveSnapshot { process, incarnation });
            }
            Err(error) => {
                if matches!(&error, SnapshotError::Disk(error) if self.is_expected(process, error)) {
                    return self.crash(process);
                }
                return self.verdict.fail(Invariant::Recovers, || format!("process {process} cannot save a snapshot: {error}"));
            }
        }
        FromExecutor::Snapshot(certificate.sequence).deliver(&mut running.replica, local);
        self.check_power_failures(process, Durable::Snapshot(certificate.sequence.0));
        let node = &mut self.processes[process as usize];
        node.saved_snapshot = certificate.sequence.0;
        node.replay.saved(certificate.sequence);
        self.queue_command(process, Command::Own(ExecutorCommand::Saved(certificate.sequence)));
        self.drain_effects(process);
    }
}

/// Formats a notice from the executor for the trace.
fn describe(notice: &FromExecutor) -> String {
    match notice {
        FromExecutor::Diverged(sequence) => format!("the state at {sequence} differs from the certified state"),
        FromExecutor::Executed { sequence, checkpoint } => {
            format!("executed {sequence}{}", checkpoint.map_or_else(String::new, |digest| format!(", state {}", digest.short())))
        }
        FromExecutor::Clients { sequence, .. } => format!("the authorised clients changed at {sequence}"),
        FromExecutor::Installed { sequence, .. } => format!("installed the state at {sequence}"),
        FromExecutor::TransferFailed => "the fetched state is unusable".to_owned(),
        FromExecutor::TransferStalled => "no peer serves the state".to_owned(),
        FromExecutor::SnapshotStarted(sequence) => format!("started a snapshot of {sequence}"),
        FromExecutor::Snapshot(sequence) => format!("saved a snapshot of {sequence}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::plan::Plan;
    use crate::world::disk::SharedDisk;
    use pbft_storage::{Disk, DiskError};

    /// The invariant that is violated when a replica's executor gets this disk error.
    fn violation_after(error: DiskError) -> Option<Invariant> {
        let options = Options { lies: vec![], faults: [].into(), replicas: Some(4), requests: Some(1) };
        let mut world = World::new(1, Plan::draw(1, &options), &[0, 1, 2, 3], |_| false, false);
        world.execution_failed(0, &ExecutionError::Disk(error));
        world.verdict.violation().map(|violation| violation.invariant)
    }

    #[test]
    fn a_disk_error_that_was_not_injected_is_a_violation() {
        let mut disk = SharedDisk::default();
        disk.create("there").unwrap();
        disk.fail_after(0);
        assert_eq!(violation_after(disk.write_at("there", 0, &[1]).unwrap_err()), None);
        assert_eq!(violation_after(disk.write_at("gone", 0, &[1]).unwrap_err()), Some(Invariant::ExecutedOnceInOrder));
    }
}
