//! A replica's configuration: cluster, timeouts and resource limits.

use pbft_message::Authenticator;
use std::time::Duration;

/// A replica's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The cluster and its keys.
    pub authenticator: Authenticator,
    /// This replica's timeouts and intervals.
    pub timing: Timing,
    /// This replica's resource limits.
    pub limits: Limits,
}

/// A replica's timeouts and intervals (R10, R23). They may differ between replicas. The defaults suit a single site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Time to wait for a heartbeat before suspecting the primary. The patience and the term are multiples of it.
    pub base_timeout: Duration,
    /// The highest timeout to which measured delays lead. Repeated view changes can raise the timeout further.
    pub max_timeout: Duration,
    /// Interval between the primary's heartbeats.
    pub heartbeat: Duration,
    /// Interval between status broadcasts while there is work.
    pub status: Duration,
    /// Interval between status broadcasts while idle.
    pub idle_status: Duration,
    /// Interval between retransmissions of a wish and of VIEW-CHANGE.
    pub resend: Duration,
    /// Time to wait for a missing batch body before asking the next replica.
    pub fetch: Duration,
    /// Minimum idle time after which the primary pads the log to the next checkpoint (R9).
    pub idle_checkpoint: Duration,
    /// Maximum lead of a proposed time over the local clock (R3).
    pub clock_drift: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            base_timeout: Duration::from_millis(500),
            max_timeout: Duration::from_secs(4),
            heartbeat: Duration::from_millis(100),
            status: Duration::from_millis(100),
            idle_status: Duration::from_millis(500),
            resend: Duration::from_millis(200),
            fetch: Duration::from_millis(100),
            idle_checkpoint: Duration::from_millis(500),
            clock_drift: Duration::from_secs(5),
        }
    }
}

/// A replica's resource limits (R19).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of batches that the primary has in flight. Further requests wait and form larger batches.
    pub pipeline: u64,
    /// Maximum number of requests in a batch that this replica proposes.
    pub batch_requests: usize,
    /// Maximum number of unexecuted batches at the executor. At this limit, no more are dispatched or proposed.
    pub execution_lag: u64,
    /// Maximum number of requests waiting to be ordered.
    pub pending_requests: usize,
    /// Maximum total size of requests waiting to be ordered, in bytes.
    pub pending_bytes: usize,
    /// Maximum total size of batch bodies in memory, in bytes.
    pub body_bytes: usize,
}

impl Limits {
    /// The share of `body_bytes` for settled batches (executed, and at or below h), which are kept only to serve lagging
    /// replicas. A replica that lags further fetches the state.
    pub(super) fn settled_bytes(&self) -> usize {
        self.body_bytes / 16
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            pipeline: 4,
            batch_requests: 1024,
            execution_lag: 32,
            pending_requests: 65_536,
            pending_bytes: 64 << 20,
            body_bytes: 128 << 20,
        }
    }
}
