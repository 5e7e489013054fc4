//! Drives one core with its journal in memory, for traces, tests, the model checker, fuzzing and benchmarks.

use super::config::Config;
use super::effects::{Action, JournalPosition, Persist, Unpersisted};
use super::ordering::unverified::UnverifiedVote;
use super::record::{Record, RecoverError, verify_records};
use super::rejection::Rejection;
use super::replica::Replica;
use crate::Now;
use crate::execution::RequestWindow;
use pbft_message::{Authenticator, ClientId, Message, RecoveryResponse, ReplicaId, SequenceNumber, Signer, Votes};
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;

/// A core and its journal. The caller supplies the time, the network and the executor, and decides when a write becomes durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemoryDriver {
    /// The core, or `None` between a crash and the restart.
    pub replica: Option<Replica>,
    /// The durable records.
    pub journal: Vec<Record>,
    /// The writes that are not durable yet, oldest first.
    pub pending: VecDeque<Write>,
    /// The index in `journal` of a compaction point that is written but not yet adopted.
    compaction_point: Option<usize>,
}

/// Records that become durable together, and the actions that wait for them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Write {
    /// The records to append.
    pub records: Vec<Record>,
    /// A compaction point to append after them.
    pub base: Option<Vec<Record>>,
    adopts_base: bool,
    /// The actions that wait.
    pub after: Vec<Action>,
    /// The position to report to the core.
    pub position: JournalPosition,
}

impl MemoryDriver {
    /// Drives a core whose journal is empty.
    pub const fn new(replica: Replica) -> Self {
        Self { replica: Some(replica), journal: Vec::new(), pending: VecDeque::new(), compaction_point: None }
    }

    /// Passes a message to the core as the daemon does: a vote unverified, and any other only if it is valid.
    pub fn receive(&mut self, authenticator: &Authenticator, now: Now, from: ReplicaId, message: Message) -> Result<(), Rejection> {
        let Some(replica) = &mut self.replica else { return Ok(()) };
        if let Some(vote) = UnverifiedVote::of(&message) {
            return replica.handle_vote(now, from, vote);
        }
        let Ok(verified) = authenticator.verify_message(from, message) else { return Ok(()) };
        replica.handle_message(now, from, verified)
    }

    /// Takes the core's effects: it queues their write, if any, and returns the immediate actions. `None` if there are no effects.
    pub fn poll(&mut self) -> Option<Vec<Action>> {
        let effects = self.replica.as_mut()?.poll_effects();
        if effects.is_empty() {
            return None;
        }
        let (at_once, rest) = effects.split();
        if !rest.is_empty() {
            self.pending.push_back(Write::of(rest));
        }
        Some(at_once)
    }

    /// Makes the oldest pending write durable, and tells the core. The caller must then perform the write's actions.
    pub fn sync(&mut self, now: Now) -> Option<Write> {
        let write = self.pending.pop_front()?;
        self.journal.extend_from_slice(&write.records);
        if let Some(base) = &write.base {
            self.compaction_point = Some(self.journal.len());
            self.journal.extend_from_slice(base);
        }
        if write.adopts_base {
            self.journal.drain(..self.compaction_point.take().unwrap_or(0));
        }
        self.replica.as_mut()?.handle_durable(now, write.position);
        Some(write)
    }

    /// Ends the core, and loses its pending writes.
    pub fn crash(&mut self) {
        self.replica = None;
        self.pending.clear();
        self.compaction_point = None;
    }

    /// Crashes, and starts a core from the journal. `restored` is the executor's state, as for [`Replica::recover`].
    pub fn restart(
        &mut self,
        config: &Config,
        signer: Signer,
        now: Now,
        restored: (SequenceNumber, BTreeMap<ClientId, RequestWindow>),
    ) -> Result<(), RecoverError> {
        self.crash();
        let records = verify_records(&config.authenticator, self.journal.clone())?;
        self.replica = Some(Replica::recover(config.clone(), signer, now, restored, records));
        Ok(())
    }

    /// The response of a peer that holds none of this replica's votes (R16). `None` unless the core waits for responses.
    pub fn empty_recovery_response(&self) -> Option<Message> {
        let asked = self.replica.as_ref()?.status().asks?;
        Some(Message::Witness(Box::new(RecoveryResponse { asked, votes: Votes::default() })))
    }
}

impl Write {
    fn of(unpersisted: Unpersisted) -> Self {
        let mut write = Self::default();
        let Ok((after, position)) = unpersisted.persist(&mut write);
        Self { after, position, ..write }
    }
}

/// A write only notes what a journal is asked to do.
impl Persist for Write {
    type Error = Infallible;

    fn append(&mut self, records: &[Record]) -> Result<usize, Infallible> {
        self.records.extend_from_slice(records);
        Ok(records.len())
    }

    fn begin_base(&mut self, records: &[Record]) -> Result<(), Infallible> {
        self.base = Some(records.to_vec());
        Ok(())
    }

    fn adopt_base(&mut self) -> Result<(), Infallible> {
        self.adopts_base = true;
        Ok(())
    }
}
