//! Per-client rate limit on resending the replies to executed requests (R19).

use crate::Bucket;
use pbft_message::{ClientId, Outcome, Reply};
use std::collections::BTreeMap;
use std::time::Duration;

/// The token cost of one reply.
const COST_PER_REPLY: Duration = Duration::from_micros(500);
/// The additional cost of each KiB of results.
const COST_PER_KIB: Duration = Duration::from_micros(10);
/// The bucket's capacity. It covers more replies than a client has requests in flight.
const BURST: Duration = Duration::from_secs(1);

/// A token bucket per client. Without it, a hundred-byte request sent repeatedly could trigger megabytes of replies each time.
#[derive(Debug)]
pub struct ReplyLimiter(BTreeMap<ClientId, Bucket>);

impl ReplyLimiter {
    pub const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Whether `reply` may be resent. Its cost is charged after admission, so that no reply is too large to pass.
    pub fn admit(&mut self, reply: &Reply, now: Duration) -> bool {
        let bucket = self.0.entry(reply.client).or_default();
        let admitted = bucket.take(Duration::ZERO, BURST, now).is_ok();
        if admitted {
            bucket.charge(cost(reply), now);
        }
        admitted
    }

    /// Drops the buckets that have refilled, to bound memory.
    pub fn prune(&mut self, now: Duration) {
        self.0.retain(|_, bucket| !bucket.is_full(now));
    }
}

fn cost(reply: &Reply) -> Duration {
    let Outcome::Executed(results) = &reply.outcome else { return COST_PER_REPLY };
    let bytes: usize = results.each().map(<[u8]>::len).sum();
    COST_PER_REPLY.saturating_add(COST_PER_KIB.saturating_mul(u32::try_from(bytes >> 10).unwrap_or(u32::MAX)))
}
