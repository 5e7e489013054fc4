//! The measurements that show when catching up has stalled.

use pbft_message::SequenceNumber;

/// Status periods to wait for progress before fetching the state, even if a peer claims to serve the next batch.
pub(super) const MAX_STALLED_PERIODS: u32 = 20;

/// Progress measurements, updated once per status period.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CatchUp {
    /// Consecutive status periods that ended with the whole log executed and no stable checkpoint.
    pub(super) full_periods: u32,
    /// The last executed sequence number at the end of the previous status period.
    pub(super) executed_before: SequenceNumber,
    pub(super) rate: CatchUpRate,
}

/// The rate at which a replica below h closes the gap, measured from the last sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CatchUpRate {
    executed: SequenceNumber,
    /// The distance to h at the last sample.
    distance: u64,
    /// Status periods since the last sample.
    periods: u32,
}

impl CatchUpRate {
    /// Counts a status period. At each sample, returns whether the replica executed less than an eighth of the gap, or the gap
    /// shrank by less than that and exceeds the `window` that correct replicas serve. Without this check, a faulty peer that
    /// serves an occasional batch could keep the replica behind for ever (R14).
    pub(super) fn is_too_slow(&mut self, window: u64, executed: SequenceNumber, stable: SequenceNumber) -> bool {
        if self.periods < MAX_STALLED_PERIODS {
            self.periods = self.periods.saturating_add(1);
            return false;
        }
        let (distance, an_eighth) = (stable.above(executed), self.distance / 8);
        let is_not_closing = distance > window && distance > self.distance.saturating_sub(an_eighth);
        let is_too_slow = executed.above(self.executed) < an_eighth || is_not_closing;
        *self = Self { executed, distance, periods: 0 };
        is_too_slow
    }
}
