//! The execution stage's records of its clock reports and its announcements of epochs.

use pbft_message::{ClientId, SequenceNumber, Timestamp};
use std::time::Duration;

/// This replica's part in the reports.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reporter {
    pub(super) replica: ClientId,
    /// The timestamp of the last report sent, and the monotonic time of sending it.
    pub(super) sent: Option<(Timestamp, Duration)>,
    /// The highest reading of the clock since then.
    pub(super) highest_clock: u64,
}

/// The ends of epochs for which each notice has been given.
#[derive(Debug)]
pub(super) struct Announced {
    pub ending: Option<SequenceNumber>,
    pub ended: Option<SequenceNumber>,
}
