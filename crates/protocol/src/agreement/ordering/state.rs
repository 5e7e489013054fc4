//! The committed batches, the progress of execution, and the primary's counters.

use super::bulk::BulkPacer;
use super::idle::IdleDelay;
use crate::agreement::requests::delays::NotCompared;
use pbft_crypto::Digest;
use pbft_message::{CommitCertificate, PrePrepare, SequenceNumber, Verified};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A batch is large if it reaches the maximum size divided by this.
pub(crate) const LARGE_BATCH_DIVISOR: usize = 4;
/// A batch that has this many operations may deny a client its second turn (R19).
pub(crate) const LARGE_BATCH_OPERATIONS: usize = 1024;

/// The counters that a replica uses as primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Proposer {
    /// The next sequence number to propose.
    pub next_sequence: SequenceNumber,
    /// The counter in the last heartbeat sent.
    pub heartbeat: u64,
    /// The last null request of a burst of padding that did not reach the checkpoint.
    pub padding_paused_at: Option<SequenceNumber>,
    /// The time at which waiting requests may get a further batch, if they wait for that.
    pub next_batch_at: Option<Duration>,
    pub(super) idle: IdleDelay,
    pub(super) pace: ExecutionPace,
    pub(super) bulk: NotCompared<BulkPacer>,
}

impl Proposer {
    /// The counters at the start of an epoch that follows `start`.
    pub fn after(start: SequenceNumber) -> Self {
        let (idle, pace) = (IdleDelay::default(), ExecutionPace::default());
        Self {
            next_sequence: start.next(),
            heartbeat: 0,
            padding_paused_at: None,
            next_batch_at: None,
            idle,
            pace,
            bulk: NotCompared::default(),
        }
    }
}

/// The committed batches, and the progress of execution.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ordering {
    pub(super) committed: BTreeMap<SequenceNumber, Committed>,
    /// Every sequence number up to this one is committed with its body, or covered by a state installed or being fetched.
    pub frontier: SequenceNumber,
    /// The last sequence number passed to the executor.
    pub dispatched: SequenceNumber,
    /// The last sequence number that the executor has executed.
    pub executed: SequenceNumber,
    /// The checkpoint whose state the executor is fetching (R14).
    pub transferring: Option<SequenceNumber>,
    /// Consecutive status periods that ended below h with nothing executed.
    pub stalled_periods: u32,
    /// The proposals that were parked because the window had no room (R19).
    pub beyond_window: BTreeSet<SequenceNumber>,
}

/// A committed batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Committed {
    pub certificate: Verified<CommitCertificate>,
    /// The time at which this replica learnt of the commit.
    pub at: Duration,
}

impl Ordering {
    /// Whether `sequence` is the next one to execute, once a running state transfer has ended.
    pub fn is_executed_next(&self, sequence: SequenceNumber) -> bool {
        sequence == self.executed_or_fetching().next()
    }

    /// The number of batches that the executor has yet to finish, and the time since the first of them was committed. Batches that a
    /// state transfer holds back are not the executor's lag.
    pub fn execution_lag(&self, now: Duration) -> (u64, Duration) {
        let oldest = self.committed(self.executed.next());
        let age = oldest.map_or(Duration::ZERO, |oldest| now.saturating_sub(oldest.at));
        (self.dispatched.above(self.executed), age)
    }

    pub fn committed(&self, sequence: SequenceNumber) -> Option<&Committed> {
        self.committed.get(&sequence)
    }

    pub fn committed_digest(&self, sequence: SequenceNumber) -> Option<Digest> {
        self.committed.get(&sequence).map(|committed| committed.certificate.digest)
    }

    /// The certificate of a different batch committed at this proposal's sequence number. It forbids voting for the proposal (R6).
    pub fn other_committed(&self, header: &PrePrepare) -> Option<&CommitCertificate> {
        self.committed.get(&header.sequence).map(|known| &*known.certificate).filter(|known| known.digest != header.digest)
    }

    pub fn committed_above(&self, sequence: SequenceNumber) -> impl Iterator<Item = (SequenceNumber, &Committed)> {
        self.committed.range(sequence.next()..).map(|(sequence, committed)| (*sequence, committed))
    }

    pub fn insert(&mut self, certificate: Verified<CommitCertificate>, at: Duration) {
        self.committed.insert(certificate.sequence, Committed { certificate, at });
    }

    /// The last executed sequence number, or the target of the running state transfer if that is higher.
    pub fn executed_or_fetching(&self) -> SequenceNumber {
        self.executed.max(self.transferring.unwrap_or_default())
    }

    /// Records that the state at `target` is being fetched. Batches are collected from there on (R14).
    pub(super) fn transfer(&mut self, target: SequenceNumber) {
        self.transferring = Some(target);
        self.frontier = self.frontier.max(target);
        self.stalled_periods = 0;
    }

    /// Cancels the state transfer: the batches after the last dispatched one are needed again.
    pub fn transfer_failed(&mut self) {
        self.transferring = None;
        self.frontier = self.dispatched;
    }

    /// Records that the state at `sequence` is installed or restored. A transfer to a newer target continues.
    pub fn installed(&mut self, sequence: SequenceNumber) {
        self.transferring = self.transferring.filter(|target| *target > sequence);
        self.executed = self.executed.max(sequence);
        self.dispatched = self.dispatched.max(sequence);
        self.frontier = self.frontier.max(sequence);
        self.stalled_periods = 0;
    }

    /// The lowest sequence number from which all committed batches up to the frontier are still held.
    pub fn oldest_served(&self) -> SequenceNumber {
        let mut oldest = self.frontier.next();
        for sequence in self.committed.range(..oldest).rev().map(|(sequence, _)| *sequence) {
            if sequence.next() != oldest {
                break;
            }
            oldest = sequence;
        }
        oldest
    }

    /// Drops stable certificates more than a window above the frontier: a replica that far behind fetches a state instead.
    /// Otherwise a replica that receives commits but cannot fetch bodies would accumulate certificates without limit (R19).
    pub(super) fn prune_out_of_reach(&mut self, low: SequenceNumber, window: u64) {
        let reach = self.frontier.plus(window);
        self.committed.retain(|sequence, _| *sequence <= reach || *sequence > low);
    }

    /// Drops the certificates that are executed and at or below `settled`.
    pub(super) fn prune_through(&mut self, settled: SequenceNumber) {
        self.committed = self.committed.split_off(&settled.min(self.executed_or_fetching()).next());
    }
}

/// The primary's record of its executor's speed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ExecutionPace {
    /// The time at which the last batch was finished.
    pub finished_at: Duration,
    /// Execution counts as slow until this sequence number is executed.
    pub slow_until: SequenceNumber,
}
