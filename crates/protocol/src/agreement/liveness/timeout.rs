//! The current timeout, and the times that follow from it (R10, R18).

use crate::agreement::context::Context;
use crate::agreement::timers::{fraction, multiple};
use pbft_message::{TimeoutCause, TimeoutReport};
use std::time::Duration;

/// A request needs up to this many rounds of messages and syncs: two for the batch ahead of it, and two for its own.
const ROUNDS: u32 = 4;
/// The tolerance includes the timeout divided by this.
const TOLERANCE_DIVISOR: u32 = 8;
/// A message is presumed queued for this many average stalls per replica. A factor of 1 is too low for 16 replicas on one core.
const STALLS_PER_REPLICA: usize = 3;

impl Context {
    /// The current timeout for the primary, T.
    pub fn timeout(&self) -> Duration {
        let timing = &self.config.timing;
        let measured = self.local_delays.peak().saturating_mul(ROUNDS).min(timing.max_timeout).max(timing.base_timeout);
        measured.saturating_mul(2_u32.saturating_pow(self.doublings))
    }

    /// The longest wait for a new-view, or for a client's turn: P.
    pub fn patience(&self) -> Duration {
        self.timeout().saturating_mul(2)
    }

    /// The age at which a request is overdue, so that the primary may be overloaded or lack it (R2).
    pub fn tolerance(&self) -> Duration {
        let rounds = self.local_delays.usual().saturating_mul(ROUNDS);
        fraction(self.timeout(), TOLERANCE_DIVISOR).saturating_add(rounds)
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

    /// The current timeout, and the reasons why it is above the base timeout.
    pub fn timeout_report(&self) -> TimeoutReport {
        let Context { config, doublings, local_delays, .. } = self;
        let raising = |delay: Duration| {
            let needed = delay.saturating_mul(ROUNDS).min(config.timing.max_timeout);
            (needed > config.timing.base_timeout).then(|| millis(delay))
        };
        let causes = [
            (*doublings > 0).then_some(TimeoutCause::ViewChanges(*doublings)),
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
