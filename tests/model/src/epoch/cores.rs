//! The states and memoised steps of the real agreement core.

use super::cluster::{Cluster, NEW};
use super::executors::{Command, CommandId, ExecutorId, Executors, ReportId};
use super::inputs::Input;
use super::records::{RecordId, Records};
use super::votes::{Vote, Votes};
use crate::world::World;
use pbft_message::{Epoch, ReplicaId, VerifiedMessage, View};
use pbft_protocol::agreement::{Action, Event, JournalPosition, MemoryDriver, Replica, Write};
use pbft_replica::{Route, Throttle, executor_command, route};
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// The index of a core state.
pub type CoreId = usize;

/// An input to the core.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum CoreInput {
    Deliver(Input),
    Durable(JournalPosition),
    Report(ReportId),
    Timeout,
}

/// An action that the properties inspect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Output {
    Send(Vote),
    /// The later actions of the same stream belong to this epoch.
    Enter(Epoch),
}

/// Records that become durable together, and the actions that wait for them.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Group {
    pub(crate) records: Vec<RecordId>,
    pub(crate) after: Vec<Output>,
    pub(crate) position: JournalPosition,
}

/// The core's next state and its effects.
#[derive(Default)]
pub(crate) struct CoreStep {
    pub(crate) next: CoreId,
    pub(crate) at_once: Vec<Output>,
    pub(crate) commands: Vec<CommandId>,
    pub(crate) groups: Vec<Arc<Group>>,
}

#[derive(Clone, PartialEq, Eq)]
struct Core {
    replica: Replica,
    /// The number of clock steps since the start.
    timeouts: u8,
}

/// All core states seen so far, and the tables that their effects refer to.
pub(crate) struct Cores {
    pub(crate) cluster: Cluster,
    pub(crate) records: Records,
    pub(crate) executors: Executors,
    votes: Votes,
    states: Vec<Core>,
    /// The states by the hash of their `Debug` output. Equality decides between candidates.
    index: HashMap<u64, Vec<CoreId>>,
    steps: HashMap<(CoreId, CoreInput), Arc<CoreStep>>,
    restarts: HashMap<Vec<RecordId>, (Arc<CoreStep>, ExecutorId)>,
    /// The messages of an input that pass routing and verification in an epoch.
    admitted: HashMap<(Input, Epoch), Vec<(ReplicaId, VerifiedMessage)>>,
}

impl Cores {
    pub(crate) fn new(cluster: Cluster) -> Self {
        Self {
            cluster,
            records: Records::default(),
            executors: Executors::default(),
            votes: Votes::default(),
            states: Vec::new(),
            index: HashMap::new(),
            steps: HashMap::new(),
            restarts: HashMap::new(),
            admitted: HashMap::new(),
        }
    }

    pub(crate) fn replica(&self, id: CoreId) -> &Replica {
        &self.states[id].replica
    }

    /// Whether the core has entered the new epoch or retired.
    pub(crate) fn has_switched(&self, id: CoreId) -> bool {
        self.replica(id).chain().epoch() == NEW || self.replica(id).retirement().is_some()
    }

    /// Starts at genesis.
    pub(crate) fn start(&mut self) -> (Arc<CoreStep>, ExecutorId) {
        let executor = self.executors.start(&[], &self.records.recover(&self.cluster, &[]));
        let replica = Replica::new(self.cluster.config.clone(), self.cluster.signer(), World::now(0));
        (self.settle(Core { replica, timeouts: 0 }, None), executor)
    }

    /// Starts from a journal.
    pub(crate) fn restart(&mut self, journal: Vec<RecordId>) -> (Arc<CoreStep>, ExecutorId) {
        if let Some(known) = self.restarts.get(&journal) {
            return known.clone();
        }
        let recovered = self.records.recover(&self.cluster, &journal);
        let executor = self.executors.start(&journal, &recovered);
        let started = (self.settle(Core { replica: recovered.replica, timeouts: 0 }, None), executor);
        self.restarts.insert(journal, started.clone());
        started
    }

    pub(crate) fn step(&mut self, id: CoreId, input: CoreInput) -> Arc<CoreStep> {
        if let Some(known) = self.steps.get(&(id, input)) {
            return known.clone();
        }
        let mut core = self.states[id].clone();
        core.timeouts += u8::from(input == CoreInput::Timeout);
        let (now, replica) = (World::now(core.timeouts), &mut core.replica);
        match input {
            CoreInput::Deliver(input) => {
                let epoch = replica.chain().epoch();
                for (sender, message) in self.admitted.entry((input, epoch)).or_insert_with(|| admit(&self.cluster, input, epoch)) {
                    // The real driver also drops messages that the core rejects.
                    let _ = replica.handle_message(now, *sender, message.clone());
                }
            }
            CoreInput::Durable(position) => replica.handle_durable(now, position),
            CoreInput::Report(report) => {
                self.executors.report(report).iter().for_each(|notice| notice.clone().deliver(replica, now))
            }
            CoreInput::Timeout => replica.handle_timeout(now),
        }
        let step = self.settle(core, Some(id));
        self.steps.insert((id, input), step.clone());
        step
    }

    /// Fires due timers and collects the core's effects until there are none left.
    fn settle(&mut self, Core { replica, timeouts }: Core, previous: Option<CoreId>) -> Arc<CoreStep> {
        let (now, mut step) = (World::now(timeouts), CoreStep::default());
        let mut driver = MemoryDriver::new(replica);
        loop {
            if let Some(replica) = &mut driver.replica
                && replica.poll_timeout().is_some_and(|due| due <= now.monotonic)
            {
                replica.handle_timeout(now);
            }
            let Some(at_once) = driver.poll() else { break };
            for action in at_once {
                step.commands.extend(command(&action).map(|command| self.executors.intern(command)));
                step.at_once.extend(self.output(action));
            }
            // The search decides when a write becomes durable, so that is not part of the core's state.
            let Some(Write { records, base, after, position, .. }) = driver.pending.pop_front() else { continue };
            assert_eq!(base, None, "the model saves no snapshot, so the journal is never compacted");
            let records: Vec<_> =
                records.into_iter().map(|record| self.records.intern(&self.cluster, &mut self.votes, record)).collect();
            let after: Vec<_> = after.into_iter().filter_map(|action| self.output(action)).collect();
            if !records.is_empty() || !after.is_empty() {
                step.groups.push(Arc::new(Group { records, after, position }));
            }
        }
        let core = Core { replica: driver.replica.expect("the core has not crashed"), timeouts };
        step.next = previous.filter(|previous| self.states[*previous] == core).unwrap_or_else(|| self.intern(core));
        Arc::new(step)
    }

    fn output(&mut self, action: Action) -> Option<Output> {
        match action {
            Action::Broadcast(message) | Action::Send(_, message) => {
                self.votes.in_message(&self.cluster, message).map(Output::Send)
            }
            Action::Tell(Event::EpochEntered(chain)) => Some(Output::Enter(chain.epoch())),
            _ => None,
        }
    }

    fn intern(&mut self, core: Core) -> CoreId {
        let mut hasher = DefaultHasher::new();
        format!("{:?}", core.replica).hash(&mut hasher);
        let candidates = self.index.entry(hasher.finish()).or_default();
        candidates.iter().copied().find(|known| self.states[*known] == core).unwrap_or_else(|| {
            candidates.push(self.states.len());
            self.states.push(core);
            self.states.len() - 1
        })
    }
}

/// The executor's command for an immediate action, if any.
fn command(action: &Action) -> Option<Command> {
    match action {
        Action::Tell(Event::EpochEntered(chain)) => Some(Command::EnterEpoch(chain.clone())),
        _ => executor_command(action, View(0)).map(|_| Command::Perform(Box::new(action.clone()))),
    }
}

/// Routes and verifies an input as the daemon's ingress does in `epoch`.
fn admit(cluster: &Cluster, input: Input, epoch: Epoch) -> Vec<(ReplicaId, VerifiedMessage)> {
    let authenticator = cluster.authenticator(epoch);
    let admit = |(key, envelope)| {
        let sender = authenticator.chain().head().replica_with(key)?;
        match route(authenticator.chain(), sender, envelope, &mut Throttle::default(), World::now(0).monotonic) {
            Route::Deliver(message) => Some((sender, authenticator.verify_message(sender, message).ok()?)),
            Route::Answer(_) | Route::Ignore => None,
        }
    };
    input.frames(cluster).into_iter().filter_map(admit).collect()
}
