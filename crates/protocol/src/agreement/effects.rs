//! The replica's output, split by type so that no action can run before the journal records that it depends on (R15).

use super::alarm::Alarm;
use super::reason::Reason;
use super::record::Record;
use crate::execution::Ordered;
use pbft_message::{
    Chain, ClientId, EvidenceKind, Invalid, Message, ReplicaId, SequenceNumber, StableCertificate, Timestamp, Verified, View, codec,
};
use std::collections::VecDeque;

/// The number of records that a replica has emitted since it started. Records are numbered from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct JournalPosition(pub u64);

/// An instruction from the replica to its driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send to all other replicas.
    Broadcast(Message),
    /// Send to one replica.
    Send(ReplicaId, Message),
    /// Pass a batch to the executor. Batches come in order, without gaps.
    Execute(Ordered),
    /// Notify the executor that this checkpoint is stable.
    Stable(Verified<StableCertificate>),
    /// Have the executor fetch the state of this checkpoint from the other replicas (R14).
    TransferState(Verified<StableCertificate>),
    /// Have the executor reply to a request that is already ordered, once it is executed.
    Answer(ClientId, Timestamp),
    /// Report an event to logs and metrics.
    Tell(Event),
}

/// An event of interest to operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The replica left its view for a higher one.
    ViewChange {
        /// The view that it is trying to enter.
        view: View,
        /// The reason for leaving.
        reason: Reason,
    },
    /// The replica entered a view.
    ViewEntered {
        /// The view.
        view: View,
        /// Its primary.
        primary: ReplicaId,
    },
    /// A checkpoint became stable.
    StableCheckpoint {
        /// The checkpoint's sequence number.
        sequence: SequenceNumber,
    },
    /// A replica is proven faulty (R17).
    Evidence {
        /// The faulty replica.
        accused: ReplicaId,
        /// The kind of misbehaviour.
        kind: EvidenceKind,
    },
    /// After a restart, a quorum has reported this replica's earlier votes, and it takes part again (R16).
    Recovered,
    /// A certified state has replaced the diverged one (R9).
    Repaired {
        /// The sequence number of the certified state.
        sequence: SequenceNumber,
    },
    /// A condition that never occurs in a healthy cluster.
    Alarm(Alarm),
    /// The replica entered the newest epoch of this chain (R22). The event comes twice, among the immediate actions and among
    /// those that wait for the journal. In each, the actions after it belong to the new epoch.
    EpochEntered(Chain),
    /// The newest epoch of this chain does not have the replica's key (R22).
    Retired(Chain),
    /// A vote that the driver passed in unverified has proved invalid (R33).
    InvalidVote {
        /// The sender.
        peer: ReplicaId,
        /// The defect.
        reason: Invalid,
    },
}

/// The replica's output, in order. Immediate actions can be taken out directly. The others are released only after their
/// records are durable (R15).
#[must_use]
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Effects {
    at_once: Vec<Action>,
    rest: Unpersisted,
}

/// Records that are not durable yet, and the actions that wait for them.
#[must_use]
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Unpersisted {
    records: Vec<Record>,
    base: Option<Vec<Record>>,
    adopt: bool,
    after: Vec<Action>,
    position: JournalPosition,
}

/// Estimated size of a waiting action. Most are votes to be sent.
const ACTION_BYTES: usize = 256;

/// The actions released by a journal write, and the position to report to the replica.
pub type Durable = (Vec<Action>, JournalPosition);

/// Durable storage for a replica's records: the journal.
///
/// A *base* is a compaction point: a set of records that, together with a snapshot, replaces all earlier records.
pub trait Persist {
    /// The storage error.
    type Error;

    /// Durably appends a prefix of `records`, at least one, and returns how many it appended.
    fn append(&mut self, records: &[Record]) -> Result<usize, Self::Error>;

    /// Durably appends a new compaction point. An implementation may skip it, and then keeps all its records.
    fn begin_base(&mut self, records: &[Record]) -> Result<(), Self::Error>;

    /// Deletes the records before the newest compaction point, if there is one.
    fn adopt_base(&mut self) -> Result<(), Self::Error>;
}

impl Effects {
    /// Splits into the immediate actions and the part that must go through the journal.
    pub fn split(self) -> (Vec<Action>, Unpersisted) {
        (self.at_once, self.rest)
    }

    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.at_once.is_empty() && self.rest.is_empty()
    }
}

impl Unpersisted {
    /// Whether there is nothing to write and no waiting action.
    pub fn is_empty(&self) -> bool {
        self.base.is_none() && !self.adopt && self.records.is_empty() && self.after.is_empty()
    }

    /// Whether anything waits for this to become durable. A commit certificate is not a promise and can be fetched again. A
    /// proposal has either been sent already (R15), or comes with the PREPARE that depends on it.
    pub fn is_awaited(&self) -> bool {
        let is_promise = |record: &Record| !matches!(record, Record::Committed(_) | Record::Body(_) | Record::PrePrepare(_));
        let promises = self.records.iter().any(is_promise);
        promises || !self.after.is_empty() || self.base.is_some() || self.adopt
    }

    /// The records to be appended.
    pub fn records(&self) -> &[Record] {
        &self.records
    }

    /// The journal's next compaction point, to be written after [`records`](Self::records).
    pub fn base(&self) -> Option<&[Record]> {
        self.base.as_deref()
    }

    /// Whether the journal should delete the records before its newest compaction point.
    pub const fn adopts_base(&self) -> bool {
        self.adopt
    }

    /// The approximate memory held until this is durable, in bytes.
    pub fn size(&self) -> usize {
        let actions = self.after.len().saturating_mul(ACTION_BYTES);
        let records = self.records.iter().chain(self.base.iter().flatten());
        records.map(codec::encoded_size).fold(actions, usize::saturating_add)
    }

    /// The journal position reached once this is durable.
    pub const fn position(&self) -> JournalPosition {
        self.position
    }

    /// Merges `later` into this, so that one fsync serves both. Returns `later` if either begins or adopts a compaction point.
    pub fn join(&mut self, later: Self) -> Result<(), Self> {
        if [&*self, &later].into_iter().any(|effects| effects.base.is_some() || effects.adopt) {
            return Err(later);
        }
        self.records.extend(later.records);
        self.after.extend(later.after);
        self.position = later.position;
        Ok(())
    }

    /// Makes the records durable, then returns the waiting actions and the position for
    /// [`Replica::handle_durable`](super::Replica::handle_durable).
    ///
    /// On an error, returns `self` without the records already written. The journal decides whether a retry is allowed (R15).
    pub fn persist<P: Persist>(mut self, journal: &mut P) -> Result<Durable, (Box<Self>, P::Error)> {
        while !self.records.is_empty() {
            match journal.append(&self.records) {
                Ok(count) => drop(self.records.drain(..count.min(self.records.len()))),
                Err(error) => return Err((Box::new(self), error)),
            }
        }
        if let Some(base) = &self.base
            && let Err(error) = journal.begin_base(base)
        {
            return Err((Box::new(self), error));
        }
        if self.adopt
            && let Err(error) = journal.adopt_base()
        {
            return Err((Box::new(self), error));
        }
        Ok((self.after, self.position))
    }
}

/// One of this replica's votes or promises, which takes effect once its record is durable (R15).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Deferred {
    Prepare(View, SequenceNumber),
    Commit(View, SequenceNumber),
    Checkpoint(SequenceNumber),
    ViewChange(View),
    NewView(View),
    Opened(View),
}

/// Collects effects between two polls.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Output {
    at_once: Vec<Action>,
    records: Vec<Record>,
    after: Vec<Action>,
    recorded: JournalPosition,
    deferred: VecDeque<(JournalPosition, Deferred)>,
    /// Whether the journal has a hand-off to an epoch that this core does not enter.
    has_left_epoch: bool,
}

impl Output {
    pub fn at_once(&mut self, action: Action) {
        self.at_once.push(action);
    }

    pub fn report(&mut self, event: Event) {
        self.at_once(Action::Tell(event));
    }

    /// Stops journaling the records of this epoch. After a rotation of the replica's keys, recovery would take any that follow the
    /// hand-off for the next epoch's, and refuse their signatures (R22).
    pub const fn leave_epoch(&mut self) {
        self.has_left_epoch = true;
    }

    pub fn record(&mut self, record: Record) {
        if self.has_left_epoch && !matches!(record, Record::Learner | Record::Halted(_) | Record::Repair | Record::Repaired) {
            return;
        }
        self.recorded.0 = self.recorded.0.saturating_add(1);
        self.records.push(record);
    }

    /// Queues an action to run after all records so far are durable.
    pub fn after(&mut self, action: Action) {
        self.after.push(action);
    }

    /// Queues an internal step to run after all records so far are durable.
    pub fn await_durable(&mut self, deferred: Deferred) {
        self.deferred.push_back((self.recorded, deferred));
    }

    /// Drops the steps that still wait. They name no epoch, so in the next one they would make votes count too early.
    pub fn forget_deferred(&mut self) {
        self.deferred.clear();
    }

    /// The position that the latest internal step waits for.
    pub fn last_awaited(&self) -> Option<JournalPosition> {
        self.deferred.back().map(|(position, _)| *position)
    }

    pub fn next_durable(&mut self, position: JournalPosition) -> Option<Deferred> {
        let (due, _) = self.deferred.front()?;
        if *due > position {
            return None;
        }
        self.deferred.pop_front().map(|(_, deferred)| deferred)
    }

    /// Takes the collected effects, adding the next compaction point and whether to adopt it.
    pub fn take(&mut self, base: Option<Vec<Record>>, adopt: bool) -> Effects {
        let (records, after) = (std::mem::take(&mut self.records), std::mem::take(&mut self.after));
        let rest = Unpersisted { records, base, adopt, after, position: self.recorded };
        Effects { at_once: std::mem::take(&mut self.at_once), rest }
    }
}
