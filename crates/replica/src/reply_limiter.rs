use crate::Bucket;
use pbft_message::{ClientId, Outcome, Reply};
use std::collections::BTreeMap;
use std::time::Duration;

/// What an answer costs, and each KiB of its results; and what may be asked for at once: more than a client has in flight.
const COST_PER_REPLY: Duration = Duration::from_micros(500);
const COST_PER_KIB: Duration = Duration::from_micros(10);
const BURST: Duration = Duration::from_secs(1);

/// Bounds what each client is answered again (R19): a hundred bytes can ask for megabytes, as often as they are sent.
#[derive(Debug)]
pub struct ReplyLimiter(BTreeMap<ClientId, Bucket>);

impl ReplyLimiter {
    pub const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Whether a reply may be sent again. One that may is paid for afterwards: none is too large.
    pub fn admit(&mut self, reply: &Reply, now: Duration) -> bool {
        let bucket = self.0.entry(reply.client).or_default();
        let admitted = bucket.take(Duration::ZERO, BURST, now).is_ok();
        if admitted {
            bucket.charge(cost(reply), now);
        }
        admitted
    }

    /// Forgets who has not asked lately.
    pub fn prune(&mut self, now: Duration) {
        self.0.retain(|_, bucket| !bucket.is_full(now));
    }
}

fn cost(reply: &Reply) -> Duration {
    let Outcome::Executed(results) = &reply.outcome else { return COST_PER_REPLY };
    let bytes: usize = results.each().map(<[u8]>::len).sum();
    COST_PER_REPLY.saturating_add(COST_PER_KIB.saturating_mul(u32::try_from(bytes >> 10).unwrap_or(u32::MAX)))
}
