//! The last sequence numbers of an epoch: the primary pads the log up to the end, and the backups time it (R22).
//!
//! Safety does not rest on this. A replica that has not executed the change votes beyond the end, and the executor ignores
//! whatever is ordered there.

use super::state::Ending;
use crate::Now;
use crate::agreement::replica::Replica;
use pbft_message::SequenceNumber;

impl Replica {
    /// Reports that the executor has executed a change, so that the epoch ends at `end`.
    pub fn handle_end_of_epoch(&mut self, now: Now, end: SequenceNumber) {
        self.context.now = now;
        // The executor may still be in the previous epoch.
        if end > self.context.chain().start() && self.epochs.ending.is_none() {
            self.epochs.ending = Some(Ending { end, progress: (self.ordering.frontier, now.monotonic) });
        }
    }

    /// Runs at every poll: restarts the timer when the frontier has moved.
    pub(crate) fn track_ending(&mut self) {
        if let Some(ending) = self.epochs.ending.as_mut().filter(|ending| ending.progress.0 != self.ordering.frontier) {
            ending.progress = (self.ordering.frontier, self.context.now.monotonic);
        }
    }
}
