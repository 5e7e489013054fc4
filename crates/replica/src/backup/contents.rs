//! The certified contents of a backup, apart from the state's chunks.

use crate::committed_batch::CommittedBatch;
use pbft_message::{HandOff, SequenceNumber, StableCertificate};
use pbft_protocol::agreement::Record;

/// A backup's stable certificate and later batches.
#[derive(Clone, Debug)]
pub struct BackupContents {
    pub(super) certificate: Option<StableCertificate>,
    /// The hand-offs up to the checkpoint. They lead to the epoch of the batches (R22).
    pub(super) hand_offs: Vec<HandOff>,
    /// Consecutive, starting right after the checkpoint.
    pub(super) batches: Vec<CommittedBatch>,
    /// The newest stable checkpoint among the batches, against which a replay is checked. Only a backup that was copied without
    /// executing has one.
    pub(super) later_certificate: Option<StableCertificate>,
}

impl BackupContents {
    /// The certificate of the state. It is `None` if no checkpoint was stable yet; the batches then start at the genesis.
    pub const fn certificate(&self) -> Option<&StableCertificate> {
        self.certificate.as_ref()
    }

    /// The verified hand-offs that lead from the genesis to the epoch of the backup's batches (R22).
    pub fn hand_offs(&self) -> &[HandOff] {
        &self.hand_offs
    }

    /// The sequence number of the state.
    pub fn checkpoint(&self) -> SequenceNumber {
        self.certificate.as_ref().map_or(SequenceNumber::GENESIS, |certificate| certificate.sequence)
    }

    /// The journal records from which a replica executes the batches.
    pub(crate) fn records(&self) -> impl Iterator<Item = Record> {
        let stable = self.later_certificate.clone().map(Record::Stable);
        stable.into_iter().chain(self.batches.iter().flat_map(CommittedBatch::records))
    }

    /// The last sequence number whose effects the backup holds.
    pub fn last_sequence(&self) -> SequenceNumber {
        self.checkpoint().plus(self.batches.len() as u64)
    }
}
