//! Carries out the effects of the core, the journal and the executor, each in its own epoch, as the daemon's threads do.

use super::Command;
use crate::checks::Invariant;
use crate::cluster::checks::Situation;
use crate::cluster::workload::Workload;
use crate::cluster::world::{Event, World};
use pbft_crypto::Digest;
use pbft_message::{Chain, Envelope, Message, NULL_DIGEST, ReplicaId, ReplicaMessage, StableCertificate};
use pbft_protocol::agreement::{self, Action};
use pbft_protocol::execution::FrozenState;
use pbft_protocol::{Outgoing, Traffic};
use pbft_replica::{
    EpochNotice, ExecutionEffect, ExecutionError, ExecutorCommand, FromExecutor, executor_command, read_hand_offs,
    save_snapshot_with,
};

impl<W: Workload> World<W> {
    /// Polls the core until it has nothing more to do.
    pub fn drain_effects(&mut self, index: usize) {
        while let Some(running) = &mut self.machines[index].running {
            let (effects, view) = (running.replica.poll_effects(), running.replica.view());
            if effects.is_empty() {
                return;
            }
            let (immediate, unpersisted) = effects.split();
            for action in immediate {
                let Some(running) = self.step_of(index) else { return };
                let chain = running.core.chain().clone();
                match (executor_command(&action, view), action) {
                    (Some(command), _) => self.enqueue(index, Command::Execution(command)),
                    (_, Action::Tell(agreement::Event::EpochEntered(next))) => self.enter_epoch(index, next),
                    (_, action) => self.perform(index, &chain, action),
                }
            }
            let Some(running) = self.machines[index].running.as_mut().filter(|_| !unpersisted.is_empty()) else { continue };
            running.writer.push(unpersisted);
            self.begin_sync(index);
        }
    }

    fn enter_epoch(&mut self, index: usize, chain: Chain) {
        let authenticator = self.authenticator.with_chain(chain.clone());
        let outbound = self.machines[index].outbound(&authenticator);
        let Some(running) = &mut self.machines[index].running else { return };
        let skipped = chain.epoch().0 - running.core.chain().epoch().0;
        (running.core, running.outbound) = (authenticator, outbound);
        running.witnesses.clear();
        self.trace.note(self.now, || format!("{index} enters epoch {} after {}", chain.epoch().0, chain.start()));
        if self.machines[index].lie.is_none() {
            self.checks.adopted(&chain);
        }
        self.enqueue(index, Command::EnterEpoch(chain));
        self.on_switch(index, skipped);
    }

    fn begin_sync(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        if machine
            .running
            .as_mut()
            .is_some_and(|running| !running.writer.is_idle() && !std::mem::replace(&mut running.is_syncing, true))
        {
            let (delay, incarnation) = (self.rng.micros(100, 3_000), machine.incarnation);
            self.schedule(delay, Event::Journal { machine: index, incarnation });
        }
    }

    pub fn on_journal(&mut self, index: usize) {
        let now = self.clocks(index);
        let Some(running) = self.step_of(index) else { return };
        running.is_syncing = false;
        let Some(group) = running.writer.next_group() else { return };
        let (actions, position) = running.writer.write(group).expect("the disk has no faults");
        for action in actions {
            let Some(running) = self.step_of(index) else { return };
            if let Action::Tell(agreement::Event::EpochEntered(chain)) = &action {
                running.journal_chain = chain.clone();
            }
            let chain = running.journal_chain.clone();
            self.perform(index, &chain, action);
        }
        let Some(running) = self.step_of(index) else { return };
        running.replica.handle_durable(now, position);
        self.drain_effects(index);
        self.begin_sync(index);
    }

    /// Performs an action of the thread that is in the newest epoch of `chain`.
    fn perform(&mut self, index: usize, chain: &Chain, action: Action) {
        match action {
            Action::Broadcast(message) => {
                chain.head().amended().replica_ids().for_each(|to| self.send(index, chain, to, message.clone()))
            }
            Action::Send(to, message) => self.send(index, chain, to, message),
            Action::Tell(event) if self.machines[index].lie.is_none() => self.observe(index, chain, &event),
            _ => {}
        }
    }

    fn observe(&mut self, index: usize, chain: &Chain, event: &agreement::Event) {
        self.trace.note(self.now, || format!("{index} reports {event:?}"));
        match event {
            agreement::Event::Retired(chain) => self.checks.adopted(chain),
            agreement::Event::ViewChange { .. } if self.machines[index].is_ending => {
                self.checks.reached.insert(Situation::ViewChangeWhileChangeIsPending);
            }
            agreement::Event::Evidence { accused, .. } => {
                let key = chain.head().amended().replica(*accused).map(|entry| entry.signing_key);
                let is_liar = self.machines.iter().any(|machine| Some(machine.key) == key && machine.lie.is_some());
                self.checks
                    .expect(is_liar, Invariant::OnlyLiarsAreAccused, || format!("machine {index} accuses replica {accused}"));
            }
            agreement::Event::Alarm(alarm) => {
                let has_halted = self.machines[index].running.as_ref().is_some_and(|running| running.replica.halted().is_some());
                self.checks.expect(!has_halted, Invariant::NoAlarm, || format!("machine {index}: {alarm}"));
            }
            _ => {}
        }
    }

    pub(super) fn send(&mut self, index: usize, chain: &Chain, to: ReplicaId, message: Message) {
        let machine = &self.machines[index];
        if chain.head().replica_with(machine.key) == Some(to) {
            return;
        }
        if machine.lie.is_none() && self.checks.sent(machine.key, chain.epoch(), &message) {
            self.check_first_vote(index, chain);
        }
        self.intercept(index, chain, Traffic::Leaving { to, message: Box::new(message) });
    }

    /// Before its first vote in an epoch, a replica has journaled the hand-off and heard from a quorum about its earlier votes.
    fn check_first_vote(&mut self, index: usize, chain: &Chain) {
        let machine = &mut self.machines[index];
        let Some(running) = machine.running.as_mut().filter(|running| running.checked < Some(chain.epoch())) else { return };
        let is_current = running.core.chain() == chain;
        // A recovering replica repeats its journaled votes on request, and those are not new.
        if is_current && running.replica.non_voting_reason().is_some() {
            return;
        }
        running.checked = Some(chain.epoch());
        let has_asked = !is_current || running.witnesses.len() + 1 >= chain.head().amended().quorum();
        let (_, journaled) = read_hand_offs(machine.disk.copy()).expect("the journal is intact");
        let is_durable = chain.hand_offs().iter().all(|needed| journaled.iter().any(|found| found.epoch() == needed.epoch()));
        let epoch = chain.epoch().0;
        self.checks.expect(is_durable, Invariant::DurableBeforeSaid, || {
            format!("machine {index} votes in epoch {epoch} without the hand-off")
        });
        self.checks.expect(has_asked, Invariant::WitnessesBeforeVotes, || {
            format!("machine {index} votes in epoch {epoch} without asking")
        });
    }

    /// Passes traffic through the liar's strategy, if any, and onto the network.
    pub(super) fn intercept(&mut self, index: usize, chain: &Chain, traffic: Traffic<'_>) -> Option<Message> {
        if self.is_isolated(&self.machines[index]) {
            return None;
        }
        let mut replacement = None;
        let (now, from) = (self.clocks(index), self.machines[index].key);
        let outgoing = match self.machines[index].running.as_mut().and_then(|running| running.outbound.as_mut()) {
            Some(outbound) => outbound(now, traffic),
            None => traffic.unchanged(),
        };
        for one in outgoing {
            match one {
                Outgoing::Replica(to, message) => {
                    let Some(to) = chain.head().amended().replica(to).map(|entry| entry.signing_key) else { continue };
                    if to == from {
                        replacement = Some(message);
                    } else {
                        self.transmit(Event::Frame { from, to, bytes: Envelope::encode(chain.epoch(), &message).into() });
                    }
                }
                Outgoing::Client(message) => self.answer(from, message),
            }
        }
        replacement
    }

    pub(super) fn enqueue(&mut self, index: usize, command: Command) {
        let Some(running) = &mut self.machines[index].running else { return };
        running.commands.push_back(command);
        if running.commands.len() == 1 {
            self.schedule_execution(index);
        }
    }

    fn schedule_execution(&mut self, index: usize) {
        let machine = &self.machines[index];
        let (delay, incarnation) =
            (self.rng.micros(20, if self.healed { 200 } else { machine.max_execute_micros }), machine.incarnation);
        self.schedule(delay, Event::Execute { machine: index, incarnation });
    }

    pub fn on_execute(&mut self, index: usize) {
        let (now, key, is_correct) = (self.clocks(index), self.machines[index].key, self.machines[index].lie.is_none());
        let Some(running) = self.step_of(index) else { return };
        let (epoch, mut batch) = (running.executor_chain.epoch(), None);
        let effects = match running.commands.pop_front() {
            Some(Command::FromPeer(sent_in, _)) if sent_in != epoch => Ok(Vec::new()),
            Some(Command::Execution(command) | Command::FromPeer(_, command)) => {
                if let ExecutorCommand::Execute(ordered) = &command {
                    batch = Some((ordered.sequence, ordered.body.as_ref().map_or(NULL_DIGEST, |body| body.digest())));
                }
                running.execution.handle(now.monotonic, command)
            }
            Some(Command::EnterEpoch(chain)) => {
                running.executor_chain = chain.clone();
                Ok(running.execution.enter_epoch(&chain, chain.head().replica_with(key).expect("only a member enters an epoch")))
            }
            None => return,
        };
        if !running.commands.is_empty() {
            self.schedule_execution(index);
        }
        let checkpoint = effects.as_ref().ok().and_then(|effects| effects.iter().find_map(executed));
        if let (Some((sequence, digest)), Ok(_), true) = (batch, &effects, is_correct) {
            match checkpoint {
                Some(checkpoint) => self.checks.executed(epoch, sequence, digest, checkpoint),
                None => _ = self.checks.reached.insert(Situation::VoidBatch),
            }
        }
        W::on_executor_step(self, checkpoint.and(batch).map(|(sequence, _)| sequence));
        self.execution_effects(index, effects);
        self.answer_queries(index);
        self.report_clock(index);
        self.drain_effects(index);
    }

    pub(super) fn execution_effects(&mut self, index: usize, effects: Result<Vec<ExecutionEffect>, ExecutionError>) {
        let (now, is_liar) = (self.clocks(index), self.machines[index].lie.is_some());
        let effects = match effects {
            Ok(effects) => effects,
            Err(error) => return self.checks.expect(false, Invariant::ExecutedOnceInOrder, || format!("machine {index}: {error}")),
        };
        for effect in effects {
            let Some(running) = &mut self.machines[index].running else { return };
            let chain = running.executor_chain.clone();
            match effect {
                ExecutionEffect::Reply(replies) => {
                    let attestations = running.attester.handle_replies(self.now, &replies, running.execution.configuration());
                    let replies = replies.into_iter().map(|reply| ReplicaMessage::Replies(vec![reply]));
                    for message in attestations.into_iter().map(|(_, answer)| answer).chain(replies) {
                        self.intercept(index, &chain, Traffic::Answering { message: Box::new(message) });
                    }
                }
                ExecutionEffect::Send(to, message) => self.send(index, &chain, to, message),
                ExecutionEffect::Tell(notice) => {
                    self.checks.transfers += u64::from(!is_liar && matches!(notice, FromExecutor::Installed { .. }));
                    notice.tell(&mut running.replica, now);
                }
                ExecutionEffect::Save { state, certificate, installed } if installed || self.rng.percent(20) => {
                    self.save(index, &state, &certificate)
                }
                _ => {}
            }
        }
        while let Some(running) = &mut self.machines[index].running
            && let Some(notice) = running.execution.poll_epoch()
        {
            let members = running.replica.chain().head().amended().clone();
            let (primary, is_ending) = (members.primary(running.replica.view()), matches!(notice, EpochNotice::Ending(_)));
            if !is_liar {
                notice.tell(&mut running.replica, now);
            }
            if is_ending {
                self.on_change_executed(index, members.replicas[primary.0 as usize].signing_key);
            }
        }
    }

    fn save(&mut self, index: usize, state: &FrozenState, certificate: &StableCertificate) {
        let (now, sequence) = (self.clocks(index), certificate.sequence);
        let Some(running) = &mut self.machines[index].running else { return };
        FromExecutor::SnapshotStarted(sequence).tell(&mut running.replica, now);
        self.drain_effects(index);
        let Some(running) = self.step_of(index) else { return };
        let chain = running.core.chain().after(sequence);
        save_snapshot_with(&mut running.snapshots, state, certificate, chain.hand_offs()).expect("the disk has no faults");
        FromExecutor::Snapshot(sequence).tell(&mut running.replica, now);
        self.enqueue(index, Command::Execution(ExecutorCommand::Saved(sequence)));
    }
}

/// The checkpoint digest, if the effect reports an executed batch.
const fn executed(effect: &ExecutionEffect) -> Option<Option<Digest>> {
    if let ExecutionEffect::Tell(FromExecutor::Executed { checkpoint, .. }) = effect { Some(*checkpoint) } else { None }
}
