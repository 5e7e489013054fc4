//! The last sequence numbers of an epoch: the primary pads the log up to the end (R22).
//!
//! Safety does not rest on this. A replica that has not executed the change votes beyond the end, and the executor ignores
//! whatever is ordered there.

use crate::Now;
use crate::agreement::replica::Replica;
use pbft_message::SequenceNumber;

impl Replica {
    /// Reports that the executor has executed a change, so that the epoch ends at `end`.
    pub fn handle_end_of_epoch(&mut self, now: Now, end: SequenceNumber) {
        self.context.now = now;
        // The executor may still be in the previous epoch.
        if end > self.context.chain().start() && self.epochs.end.is_none() {
            self.epochs.end = Some(end);
        }
    }
}
