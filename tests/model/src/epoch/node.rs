//! A state of the epoch model: the core, the journal, the executor and the votes so far. Its steps check the properties.

use super::cluster::{NEW, OLD, Role};
use super::cores::{CoreId, CoreInput, CoreStep, Cores, Group, Output};
use super::executors::{CommandId, ExecutorId};
use super::inputs::Input;
use super::properties as property;
use super::records::RecordId;
use super::votes::Vote;
use crate::scenario::Driver;
use pbft_message::Epoch;
use pbft_protocol::agreement::{Record, Retirement};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// A step of the epoch model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EpochEvent {
    /// The environment delivers messages.
    Deliver(Input),
    /// The next group of records becomes durable.
    Durable,
    /// The executor handles its next command.
    Execute,
    /// The replica holds the hand-off, and stops waiting for the epoch's last batch.
    Timeout,
    /// The replica crashes and restarts. This many of its pending records have reached the disk.
    Crash(usize),
}

/// The replica under test, and the history that the properties need.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    core: CoreId,
    executor: ExecutorId,
    commands: VecDeque<CommandId>,
    unpersisted: VecDeque<Arc<Group>>,
    /// The durable records. `None` once the replica can no longer crash, so that more states are equal.
    journal: Option<Vec<RecordId>>,
    /// The epoch in which the immediate actions are sent.
    core_epoch: Epoch,
    /// The epoch in which the actions that wait for the journal are sent.
    journal_epoch: Epoch,
    is_hand_off_durable: bool,
    /// Every vote sent or persisted so far, across restarts.
    votes: BTreeSet<Vote>,
    /// The properties that the last step violated or reached.
    findings: BTreeSet<&'static str>,
}

impl Node {
    pub(crate) fn new(cores: &mut Cores, driver: Driver) -> Self {
        let (step, executor) = cores.start();
        let mut node = Self {
            core: step.next,
            executor,
            commands: VecDeque::new(),
            unpersisted: VecDeque::new(),
            journal: Some(Vec::new()),
            core_epoch: OLD,
            journal_epoch: OLD,
            is_hand_off_durable: false,
            votes: BTreeSet::new(),
            findings: BTreeSet::new(),
        };
        node.apply(cores, driver, &step);
        node
    }

    pub(crate) fn has_found(&self, property: &str) -> bool {
        self.findings.contains(property)
    }

    /// The possible crashes.
    pub(crate) fn crashes(&self) -> impl Iterator<Item = EpochEvent> {
        let pending: usize = self.unpersisted.iter().map(|group| group.records.len()).sum();
        self.journal.iter().flat_map(move |_| 0..=pending).map(EpochEvent::Crash)
    }

    /// The state after `event`, or `None` if the event is impossible or changes nothing.
    pub(crate) fn step(&self, cores: &mut Cores, driver: Driver, event: EpochEvent) -> Option<Self> {
        let successor = || Self { findings: BTreeSet::new(), ..self.clone() };
        let (mut next, step) = match event {
            EpochEvent::Deliver(input) => {
                let step = cores.step(self.core, CoreInput::Deliver(input));
                if step.next == self.core && step.at_once.is_empty() && step.commands.is_empty() && step.groups.is_empty() {
                    return None;
                }
                let mut next = successor();
                next.note(input == Input::Forgeries, property::ONLY_CERTIFIED);
                (next, step)
            }
            EpochEvent::Durable => {
                let (group, mut next) = (self.unpersisted.front()?, successor());
                next.unpersisted.pop_front();
                group.records.iter().for_each(|record| next.write(cores, *record));
                if driver != Driver::SendsBeforePersisting {
                    next.journal_epoch = next.perform(cores, next.journal_epoch, &group.after);
                }
                (next, cores.step(self.core, CoreInput::Durable(group.position)))
            }
            EpochEvent::Execute => {
                let executed = cores.executors.step(&cores.cluster, &cores.records, self.executor, *self.commands.front()?);
                let mut next = Self { executor: executed.next, ..successor() };
                next.commands.pop_front();
                next.findings.extend(executed.finding);
                (next, cores.step(self.core, CoreInput::Report(executed.report)))
            }
            EpochEvent::Timeout if cores.has_switched(self.core) => return None,
            EpochEvent::Timeout => {
                let step = Some(cores.step(self.core, CoreInput::Timeout)).filter(|step| cores.has_switched(step.next))?;
                (successor(), step)
            }
            EpochEvent::Crash(durable) => {
                let mut next = successor();
                let step = next.crash(cores, driver, durable)?;
                (next, step)
            }
        };
        if !cores.has_switched(self.core) && cores.has_switched(step.next) {
            next.note(event == EpochEvent::Execute, property::SWITCHES_ON_OWN_HAND_OFF);
            next.note(event == EpochEvent::Deliver(Input::HandOff), property::SWITCHES_ON_PEERS_HAND_OFF);
            next.note(event == EpochEvent::Timeout, property::SWITCHES_WITHOUT_LAST_BATCH);
        }
        next.apply(cores, driver, &step);
        Some(next)
    }

    fn note(&mut self, is_found: bool, property: &'static str) {
        self.findings.extend(is_found.then_some(property));
    }

    fn crash(&mut self, cores: &mut Cores, driver: Driver, durable: usize) -> Option<Arc<CoreStep>> {
        let pending = std::mem::take(&mut self.unpersisted);
        pending.iter().flat_map(|group| &group.records).take(durable).for_each(|record| self.write(cores, *record));
        let mut journal = self.journal.take()?;
        if driver == Driver::LosesVotes {
            journal.retain(|id| !matches!(cores.records.get(*id), (Record::PrePrepare(_), _) | (_, Some(_))));
        }
        let (step, executor) = cores.restart(journal);
        let epoch = cores.replica(step.next).chain().epoch();
        (self.executor, self.core_epoch, self.journal_epoch) = (executor, epoch, epoch);
        self.commands.clear();
        let has_switched = cores.has_switched(step.next);
        self.note(self.is_hand_off_durable && !has_switched, property::NO_WAY_BACK);
        self.note(cores.has_switched(self.core) && !has_switched, property::CRASH_UNDOES_SWITCH);
        self.note(has_switched, property::RESTARTS_AFTER_SWITCH);
        Some(step)
    }

    /// Takes the core's next state and carries out or queues its effects.
    fn apply(&mut self, cores: &Cores, driver: Driver, step: &CoreStep) {
        self.core = step.next;
        self.commands.extend(&step.commands);
        self.core_epoch = self.perform(cores, self.core_epoch, &step.at_once);
        for group in &step.groups {
            if driver == Driver::SendsBeforePersisting {
                self.journal_epoch = self.perform(cores, self.journal_epoch, &group.after);
            }
            self.unpersisted.push_back(group.clone());
        }
        let replica = cores.replica(self.core);
        self.note(replica.halted().is_some(), property::NEVER_HALTS);
        if cores.has_switched(self.core) {
            let (chain, certified) =
                (replica.retirement().map_or(replica.chain(), Retirement::chain), cores.cluster.authenticator(NEW).chain());
            let is_same = chain == certified && (chain.start(), chain.first_view()) == (certified.start(), certified.first_view());
            self.note(!is_same, property::ONLY_CERTIFIED);
            self.note(replica.retirement().is_some() != (cores.cluster.role == Role::Leaves), property::ONLY_THE_LEAVER_RETIRES);
        }
    }

    /// Performs the actions of a stream that is in `epoch`, and returns its epoch afterwards.
    fn perform(&mut self, cores: &Cores, mut epoch: Epoch, outputs: &[Output]) -> Epoch {
        for output in outputs {
            match *output {
                Output::Enter(next) => epoch = next,
                Output::Send(vote) => {
                    self.note(vote.epoch != epoch, property::FRAMES_NAME_THEIR_EPOCH);
                    self.note(vote.epoch == NEW, property::VOTES_IN_NEW_EPOCH);
                    self.cast(cores, vote);
                }
            }
        }
        epoch
    }

    fn write(&mut self, cores: &Cores, id: RecordId) {
        let (record, vote) = cores.records.get(id);
        self.is_hand_off_durable |= matches!(record, Record::HandOff(_));
        vote.iter().for_each(|vote| self.cast(cores, *vote));
        self.journal.iter_mut().for_each(|journal| journal.push(id));
    }

    /// Checks a vote when it is first persisted or sent.
    fn cast(&mut self, cores: &Cores, vote: Vote) {
        if !self.votes.insert(vote) {
            return;
        }
        let has_left_old_epoch = self.is_hand_off_durable || self.votes.iter().any(|other| other.epoch == NEW);
        self.note(self.votes.iter().any(|other| other.conflicts_with(&vote)), property::ONE_VOTE);
        self.note(vote.epoch == OLD && has_left_old_epoch, property::NO_WAY_BACK);
        self.note(vote.epoch == NEW && !self.is_hand_off_durable, property::HAND_OFF_FIRST);
        self.note(vote.epoch == NEW && cores.cluster.role == Role::Leaves, property::ONLY_THE_LEAVER_RETIRES);
    }
}
