//! The states and memoised steps of the real execution stage.
//!
//! An executor cannot be cloned, so a state is the journal that it started from and the commands that it has handled since.

use super::cluster::{AppendLog, Cluster, END};
use super::properties::{EXECUTES_IN_NEW_EPOCH, NOTHING_AFTER_THE_END, SAME_STATE, VOID_BATCH_SKIPPED};
use super::records::{RecordId, Records};
use crate::world::World;
use pbft_crypto::Digest;
use pbft_message::{Chain, ClientId, Epoch, SequenceNumber, View};
use pbft_protocol::Now;
use pbft_protocol::agreement::{Action, Replica};
use pbft_protocol::execution::RequestWindow;
use pbft_replica::{EpochNotice, ExecutionEffect, ExecutionError, ExecutionStage, FromExecutor, Recovered, executor_command};
use pbft_storage::MemoryDisk;
use std::collections::{BTreeMap, HashMap};

/// The index of an executor state.
pub type ExecutorId = usize;
/// The index of a [`Command`].
pub type CommandId = usize;
/// The index of the list of [`Notice`]s that a command caused.
pub type ReportId = usize;

/// An entry in the executor's queue.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Command {
    Perform(Box<Action>),
    EnterEpoch(Chain),
}

/// A notification to the core. Unlike [`FromExecutor`], it can be compared and repeated.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Notice {
    Executed(SequenceNumber, Option<Digest>),
    Clients(SequenceNumber, BTreeMap<ClientId, RequestWindow>),
    Epoch(EpochNotice),
}

impl Notice {
    pub(crate) fn deliver(self, replica: &mut Replica, now: Now) {
        match self {
            Self::Executed(sequence, checkpoint) => FromExecutor::Executed { sequence, checkpoint }.deliver(replica, now),
            Self::Clients(sequence, windows) => FromExecutor::Clients { sequence, windows }.deliver(replica, now),
            Self::Epoch(notice) => notice.deliver(replica, now),
        }
    }
}

/// The result of one command.
#[derive(Clone, Copy)]
pub(crate) struct ExecutorStep {
    pub(crate) next: ExecutorId,
    pub(crate) report: ReportId,
    /// The property that the command violates or reaches.
    pub(crate) finding: Option<&'static str>,
}

#[derive(Clone)]
struct History {
    journal: Vec<RecordId>,
    commands: Vec<CommandId>,
}

/// All executor states, commands and reports seen so far.
#[derive(Default)]
pub(crate) struct Executors {
    histories: Vec<History>,
    /// The states after startup, by the core's epoch and the state digest. Many journals lead to each.
    starts: HashMap<(Epoch, Digest), ExecutorId>,
    commands: Vec<Command>,
    reports: Vec<Vec<Notice>>,
    steps: HashMap<(ExecutorId, CommandId), ExecutorStep>,
}

impl Executors {
    pub(crate) fn intern(&mut self, command: Command) -> CommandId {
        intern(&mut self.commands, command)
    }

    pub(crate) fn report(&self, id: ReportId) -> &[Notice] {
        &self.reports[id]
    }

    /// The state of the executor that was recovered from `journal`.
    pub(crate) fn start(&mut self, journal: &[RecordId], recovered: &Recovered<MemoryDisk, AppendLog>) -> ExecutorId {
        *self.starts.entry((recovered.replica.chain().epoch(), recovered.executor.local().state.digest())).or_insert_with(|| {
            self.histories.push(History { journal: journal.to_vec(), commands: Vec::new() });
            self.histories.len() - 1
        })
    }

    pub(crate) fn step(&mut self, cluster: &Cluster, records: &Records, executor: ExecutorId, command: CommandId) -> ExecutorStep {
        if let Some(step) = self.steps.get(&(executor, command)) {
            return *step;
        }
        let mut history = self.histories[executor].clone();
        let recovered = records.recover(cluster, &history.journal);
        let mut execution = ExecutionStage::new(recovered.executor, Vec::new(), recovered.fetched, u64::MAX);
        for earlier in &history.commands {
            // The result was checked when the command first ran.
            let _ = handle(cluster, &mut execution, &self.commands[*earlier]);
        }
        let (notices, finding) = match handle(cluster, &mut execution, &self.commands[command]) {
            Ok(notices) => {
                let finding = judge(cluster, &self.commands[command], &notices);
                (notices, finding)
            }
            Err(_) => (Vec::new(), Some(SAME_STATE)),
        };
        history.commands.push(command);
        self.histories.push(history);
        let step = ExecutorStep { next: self.histories.len() - 1, report: intern(&mut self.reports, notices), finding };
        self.steps.insert((executor, command), step);
        step
    }
}

fn intern<T: PartialEq>(known: &mut Vec<T>, value: T) -> usize {
    known.iter().position(|other| *other == value).unwrap_or_else(|| {
        known.push(value);
        known.len() - 1
    })
}

fn handle(
    cluster: &Cluster,
    execution: &mut ExecutionStage<AppendLog, MemoryDisk>,
    command: &Command,
) -> Result<Vec<Notice>, ExecutionError> {
    let effects = match command {
        Command::Perform(action) => execution.handle(World::now(0).monotonic, executor_command(action, View(0)).unwrap())?,
        Command::EnterEpoch(chain) => {
            execution.enter_epoch(chain, chain.head().replica_with(cluster.secret.public()).expect("only a member enters an epoch"))
        }
    };
    let notice = |effect| match effect {
        ExecutionEffect::Tell(FromExecutor::Executed { sequence, checkpoint }) => Some(Notice::Executed(sequence, checkpoint)),
        ExecutionEffect::Tell(FromExecutor::Clients { sequence, windows }) => Some(Notice::Clients(sequence, windows)),
        _ => None,
    };
    let epoch_notices = std::iter::from_fn(|| execution.poll_epoch()).map(Notice::Epoch);
    Ok(effects.into_iter().filter_map(notice).chain(epoch_notices).collect())
}

/// Compares the handling of a batch with the history on which the other replicas agree.
fn judge(cluster: &Cluster, command: &Command, notices: &[Notice]) -> Option<&'static str> {
    let Command::Perform(action) = command else { return None };
    let Action::Execute(ordered) = &**action else { return None };
    let state = notices.iter().find_map(|notice| if let Notice::Executed(_, state) = notice { *state } else { None });
    if ordered.body.as_ref() == Some(&cluster.void) {
        Some(if state.is_none() { VOID_BATCH_SKIPPED } else { NOTHING_AFTER_THE_END })
    } else if ordered.sequence == END {
        (state != Some(cluster.hand_off.certificate.digest)).then_some(SAME_STATE)
    } else {
        Some(if state == Some(cluster.state_after_first) { EXECUTES_IN_NEW_EPOCH } else { SAME_STATE })
    }
}
