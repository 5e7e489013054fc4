//! The measurements that show when catching up has stalled.

use pbft_message::SequenceNumber;

/// Status periods to wait for progress before fetching the state, even if a peer claims to serve the next batch.
pub(super) const MAX_STALLED_PERIODS: u32 = 20;

/// Progress measurements, updated once per status period.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CatchUp {
    /// Consecutive status periods that ended with the whole log executed and no stable checkpoint.
    pub(super) full_periods: u32,
    /// Consecutive status periods that ended below h with nothing executed.
    pub stalled_periods: u32,
    /// The last executed sequence number at the end of the previous status period.
    pub(super) executed_before: SequenceNumber,
}
