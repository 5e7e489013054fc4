//! The checkpoints above H, for which the log has no room yet (R9).

use crate::agreement::rejection::Rejection;
use pbft_message::{Checkpoint, ReplicaId, SequenceNumber, Signed, Verified};
use std::collections::BTreeMap;

/// Each sender's newest checkpoint above H. A weak quorum of these means that this replica is behind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LaterCheckpoints(BTreeMap<ReplicaId, Verified<Signed<Checkpoint>>>);

impl LaterCheckpoints {
    pub fn insert(&mut self, checkpoint: Verified<Signed<Checkpoint>>) -> Result<(), Rejection> {
        if self.0.get(&checkpoint.replica).is_some_and(|known| known.sequence >= checkpoint.sequence) {
            return Err(Rejection::Duplicate);
        }
        self.0.insert(checkpoint.replica, checkpoint);
        Ok(())
    }

    /// Removes and returns the checkpoints that H has reached.
    pub fn take_through(&mut self, high: SequenceNumber) -> Vec<Verified<Signed<Checkpoint>>> {
        self.0.extract_if(.., |_, checkpoint| checkpoint.sequence <= high).map(|(_, checkpoint)| checkpoint).collect()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Verified<Signed<Checkpoint>>> {
        self.0.values()
    }
}
