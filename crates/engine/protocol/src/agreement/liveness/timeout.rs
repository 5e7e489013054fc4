//! The current timeout, and the times that follow from it (R10, R18).

use crate::agreement::context::Context;
use crate::agreement::requests::waits::RelayTime;
use crate::agreement::timers::{fraction, multiple};
use pbft_message::{TimeoutCause, TimeoutReport};
use std::time::Duration;

/// A request needs up to this many rounds of messages and syncs: two for the batch ahead of it, and two for its own.
const ROUNDS: u32 = 4;
/// The tolerance includes the timeout divided by this.
const TOLERANCE_DIVISOR: u32 = 8;
/// Each sequence number in flight may take the timeout divided by this.
const SLOT_DIVISOR: u32 = 128;
/// A message is presumed queued for this many average stalls per replica. A factor of 1 is too low for 16 replicas on one core.
const STALLS_PER_REPLICA: usize = 3;
const CEILING_TIMEOUTS: u32 = 8;
/// The number of batches that a request may wait for: the default pipeline, and its own.
pub(super) const BATCHES_AHEAD: usize = 5;

impl Context {
    /// The current timeout for the primary, T.
    pub fn timeout(&self) -> Duration {
        self.backoff.scale(self.measured_timeout())
    }

    /// The timeout without its backoff.
    pub(super) fn measured_timeout(&self) -> Duration {
        let timing = &self.config.timing;
        self.local_delays.peak().saturating_mul(ROUNDS).min(timing.max_timeout).max(timing.base_timeout)
    }

    /// The factor by which a large cluster may be slower, because each batch needs more votes. It is 1 up to nine replicas.
    pub(super) fn size_factor(&self) -> usize {
        self.members().max_faulty().saturating_sub(1).max(1)
    }

    /// The time after which a wait that is due becomes overdue, under this timeout.
    pub(super) fn tolerance_under(&self, timeout: Duration) -> Duration {
        let rounds = self.local_delays.usual().saturating_mul(ROUNDS);
        let share = multiple(fraction(timeout, TOLERANCE_DIVISOR), self.size_factor());
        share.saturating_add(rounds).min(timeout.saturating_mul(2))
    }

    pub fn tolerance(&self) -> Duration {
        self.tolerance_under(self.timeout())
    }

    /// The minimum wait before a retransmission, which is zero unless the core has been running late. On an overloaded processor, a
    /// missing message probably waits in a queue, and copies from every peer would keep the cluster overloaded (R23).
    pub fn overload_pause(&self) -> Duration {
        // Only a voting replica measures its stalls.
        if !self.is_voting() {
            return Duration::ZERO;
        }
        let stalls = self.members().replica_count().saturating_mul(STALLS_PER_REPLICA);
        let queueing = multiple(self.local_delays.stall.average(), stalls);
        queueing.saturating_sub(self.config.timing.status).min(fraction(self.timeout(), 2))
    }

    /// After a faulty peer has failed to deliver a request, the primary waits for the next reminder (R24).
    pub fn relay_time(&self) -> RelayTime {
        let attempts = self.members().weak_quorum();
        let reminders = multiple(fraction(self.timeout(), 2), self.members().max_faulty());
        let pauses = multiple(self.delivery_time(0), attempts).saturating_add(reminders);
        RelayTime { bandwidth: self.bandwidth, attempts, pauses, rounds: self.local_delays.usual().saturating_mul(ROUNDS) }
    }

    pub(super) fn time_for_slots(&self, slots: impl TryInto<u32>) -> Duration {
        multiple(fraction(self.timeout(), SLOT_DIVISOR), slots)
    }

    /// The transmission time, which doubles with the timeout in case the links are slower than configured.
    pub(super) fn time_for_bytes(&self, bytes: usize) -> Duration {
        self.backoff.scale(self.transmission_time(bytes))
    }

    pub(super) fn time_for_largest_batch(&self) -> Duration {
        self.time_for_bytes(self.parameters().max_batch_bytes)
    }

    /// The longest wait, whatever else the primary orders meanwhile: C.
    pub(super) fn ceiling(&self) -> Duration {
        self.timeout().saturating_mul(CEILING_TIMEOUTS).saturating_add(multiple(self.time_for_largest_batch(), BATCHES_AHEAD))
    }

    /// The current timeout, and the reasons why it is above the base timeout.
    pub fn timeout_report(&self) -> TimeoutReport {
        let Context { config, backoff, local_delays, .. } = self;
        let raising = |delay: Duration| {
            let needed = delay.saturating_mul(ROUNDS).min(config.timing.max_timeout);
            (needed > config.timing.base_timeout).then(|| millis(delay))
        };
        let causes = [
            (backoff.doublings() > 0).then(|| TimeoutCause::ViewChanges(backoff.doublings())),
            raising(local_delays.sync.peak()).map(TimeoutCause::SlowDisk),
            raising(local_delays.stall.peak()).map(TimeoutCause::BusyCpu),
            raising(local_delays.round_trip).map(TimeoutCause::SlowLinks),
        ];
        TimeoutReport {
            timeout: millis(self.timeout()),
            base_timeout: millis(config.timing.base_timeout),
            max_timeout: millis(config.timing.max_timeout),
            causes: causes.into_iter().flatten().collect(),
            sync_time: millis(local_delays.slow_sync_time()),
        }
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
