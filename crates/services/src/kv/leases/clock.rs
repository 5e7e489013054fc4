//! The store's time, and the limits within which it trusts clocks (R25).

use pbft_message::{ClientId, Epoch, SequenceNumber};
use serde::{Deserialize, Serialize};

pub(super) const SECOND: u64 = 1_000_000;
/// The furthest that a sender's clock may be ahead, in microseconds. A wrong clock then prolongs a lease by at most this.
pub(super) const MAX_CLOCK_LEAD: u64 = 30 * SECOND;
/// A lease that is found this long after its deadline, in microseconds, fell due during an outage.
pub(super) const OVERDUE: u64 = SECOND;
/// The longest grace after an outage, in seconds.
pub(super) const MAX_GRACE: u64 = 60;

/// The part of the state's header that concerns leases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::kv) struct LeaseClock {
    /// The last time that the clock of a correct replica is known to have passed.
    pub(super) certified: u64,
    /// The value of `certified` when a sender's clock seemed ahead. The agreed time may be the one that lags, so clock reports are
    /// wanted until `certified` has moved.
    pub(super) doubted: Option<u64>,
    /// The number of ids that the store has chosen.
    pub chosen_ids: u64,
}

/// The part of the state's header with which the store notices and corrects a step of the clocks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::kv) struct ClockCorrection {
    /// The last batch, and the time that its primary proposed.
    pub proposal: Option<(SequenceNumber, u64)>,
    pub(super) survey: Option<Survey>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Survey {
    /// The batch that a replica must have executed for its reading to count.
    pub(super) since: SequenceNumber,
    /// The latest sender's clock in the grants and renewals since the survey began.
    pub(super) latest_sent: u64,
    /// The epoch whose replicas gave the readings.
    pub(super) epoch: Epoch,
    /// The last reading of each replica, lowest first.
    pub(super) readings: Vec<(ClientId, u64)>,
}

impl Survey {
    pub(super) fn add(&mut self, replica: ClientId, clock: u64, epoch: Epoch) {
        let is_same_epoch = std::mem::replace(&mut self.epoch, epoch) == epoch;
        self.readings.retain(|(other, _)| is_same_epoch && *other != replica);
        self.readings.insert(self.readings.partition_point(|(_, other)| *other < clock), (replica, clock));
    }
}
