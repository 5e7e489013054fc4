//! The state on which execution runs (R7).

use pbft_crypto::Digest;
use pbft_message::{CommitCertificate, PrePrepare, SequenceNumber, Verified};
use std::collections::BTreeMap;

/// The committed batches, and the progress of execution.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ordering {
    pub(in crate::agreement::rules) committed: BTreeMap<SequenceNumber, Verified<CommitCertificate>>,
    pub(super) dispatched: SequenceNumber,
    /// Every sequence number up to this one is committed with its body, or covered by a state installed or being fetched.
    pub frontier: SequenceNumber,
    /// The last sequence number that the executor has executed.
    pub executed: SequenceNumber,
    /// The checkpoint whose state the executor is fetching (R14).
    pub transferring: Option<SequenceNumber>,
}

impl Ordering {
    /// The last sequence number passed to the executor.
    pub const fn dispatched(&self) -> SequenceNumber {
        self.dispatched
    }

    /// The last executed sequence number, or the target of the running state transfer if that is higher.
    pub fn executed_or_fetching(&self) -> SequenceNumber {
        self.executed.max(self.transferring.unwrap_or_default())
    }

    pub fn committed(&self, sequence: SequenceNumber) -> Option<&Verified<CommitCertificate>> {
        self.committed.get(&sequence)
    }

    pub fn committed_digest(&self, sequence: SequenceNumber) -> Option<Digest> {
        self.committed(sequence).map(|certificate| certificate.digest)
    }

    /// The certificate of a different batch committed at this proposal's sequence number. It forbids voting for the proposal (R6).
    pub fn other_committed(&self, header: &PrePrepare) -> Option<&Verified<CommitCertificate>> {
        self.committed(header.sequence).filter(|certificate| certificate.digest != header.digest)
    }

    pub fn committed_above(&self, sequence: SequenceNumber) -> impl DoubleEndedIterator<Item = &Verified<CommitCertificate>> {
        self.committed.range(sequence.next()..).map(|(_, certificate)| certificate)
    }

    /// Forgets the other certificates. That can only delay execution, which then needs them from a peer, or a state.
    pub fn retain(&mut self, is_kept: impl Fn(&CommitCertificate) -> bool) {
        self.committed.retain(|_, certificate| is_kept(certificate));
    }

    /// Records that the executor has installed or restored the state at `sequence`. A transfer to a newer target continues.
    pub fn installed(&mut self, sequence: SequenceNumber) {
        self.transferring = self.transferring.filter(|target| *target > sequence);
        self.executed = self.executed.max(sequence);
        self.dispatched = self.dispatched.max(sequence);
        self.frontier = self.frontier.max(sequence);
    }

    /// The start of the next epoch. The batches above the `end` of this one are void, so their numbers are used again (R22).
    pub fn after_epoch(&self, end: SequenceNumber) -> Self {
        let dispatched = self.dispatched.min(end).max(self.executed);
        Self { dispatched, frontier: dispatched, executed: self.executed, ..Self::default() }
    }
}
