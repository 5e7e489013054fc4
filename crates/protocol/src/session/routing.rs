//! Decides which new requests go to all replicas, and not only to the primary (R2).
//!
//! Backups can time only the requests that they see (R18), but a broadcast costs every replica a verification and its relays.

use std::time::Duration;

/// The interval between the requests that are broadcast as samples.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
/// The time for which all small requests are broadcast, once the primary has ignored two in a row.
const BROADCAST_TIME: Duration = Duration::from_secs(10);
/// A request that is sent this soon after a timeout follows it in a row.
const IN_A_ROW: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Routing {
    last_sample: Option<Duration>,
    last_timeout: Option<Duration>,
    broadcast_until: Duration,
    /// The recent peak of the time from a broadcast to its answer. A primary cannot raise it without the backups noticing.
    pub watched_latency: Duration,
}

impl Routing {
    /// Whether a small request that is sent now goes to all replicas.
    pub fn is_sample_due(&self, now: Duration) -> bool {
        now < self.broadcast_until || self.last_sample.is_none_or(|last| now >= last.saturating_add(SAMPLE_INTERVAL))
    }

    pub const fn record_sample(&mut self, now: Duration) {
        self.last_sample = Some(now);
    }

    /// Records the timeout of a request that went only to the primary. One pause of the cluster makes many requests time out
    /// together, and those count as one.
    pub fn record_timeout(&mut self, sent_at: Duration, now: Duration) {
        if self.last_timeout.is_some_and(|last| last < sent_at && sent_at.saturating_sub(last) <= IN_A_ROW) {
            self.broadcast_until = now.saturating_add(BROADCAST_TIME);
        }
        if self.last_timeout.is_none_or(|last| last < sent_at) {
            self.last_timeout = Some(now);
        }
    }

    /// Gives a new primary a clean record.
    pub const fn forget_timeouts(&mut self) {
        self.last_timeout = None;
        self.broadcast_until = Duration::ZERO;
    }

    pub fn record_latency(&mut self, latency: Duration) {
        let faded = self.watched_latency.saturating_mul(7).checked_div(8).unwrap_or_default();
        self.watched_latency = faded.max(latency);
    }
}
