//! The point that execution must reach before an unordered read is answered (R21).

use crate::agreement::replica::Replica;
use pbft_message::{Epoch, SequenceNumber};

/// A sequence number at or above every committed batch whose certificate holds this replica's vote. Only a voting replica gives one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadBarrier {
    epoch: Epoch,
    sequence: SequenceNumber,
}

impl ReadBarrier {
    /// The epoch in which the barrier holds.
    pub const fn epoch(self) -> Epoch {
        self.epoch
    }

    /// The sequence number that must be executed first.
    pub const fn sequence(self) -> SequenceNumber {
        self.sequence
    }
}

impl Replica {
    /// The barrier for a read that arrives now. `None` if this replica does not vote, because it may have forgotten its votes.
    ///
    /// A driver that answers reads on another thread must publish the barrier before it passes on the effects of the same step.
    pub fn read_barrier(&self) -> Option<ReadBarrier> {
        let accepted = self.log.slots().rev().find(|(_, slot)| slot.accepted().is_some()).map(|(sequence, _)| sequence);
        let sequence = self.log.low().max(self.view_changes.reproposed_through()).max(accepted.unwrap_or_default());
        self.context.is_voting().then(|| ReadBarrier { epoch: self.context.chain().epoch(), sequence })
    }
}
