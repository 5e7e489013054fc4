//! Per-client limits on resending the replies to executed requests (R19, R24).

use pbft_message::{ClientId, LARGE_BODY_BYTES, Outcome, Reply, Timestamp};
use pbft_protocol::Bandwidth;
use pbft_protocol::Bucket;
use std::collections::BTreeMap;
use std::time::Duration;

/// The token cost of one reply.
const COST_PER_REPLY: Duration = Duration::from_micros(500);
/// The additional cost of each KiB of results.
const COST_PER_KIB: Duration = Duration::from_micros(10);
/// The bucket's capacity. It covers more replies than a client has requests in flight.
const BURST: Duration = Duration::from_secs(1);
/// The most bytes that can be queued ahead of a reply: the size of a client's send queue.
const MAX_QUEUED_BYTES: usize = 4 << 20;

/// Without these limits, a hundred-byte request sent repeatedly could trigger megabytes of replies each time, and a client on a
/// slow link would queue a large reply again with every retry.
#[derive(Debug)]
pub struct ReplyLimiter(BTreeMap<ClientId, ClientReplies>);

#[derive(Debug, Default)]
struct ClientReplies {
    bucket: Bucket,
    /// The time until which each large reply may be in transit.
    in_transit: BTreeMap<Timestamp, Duration>,
}

impl ReplyLimiter {
    pub const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Records that `reply` is being sent. If it is large, it is not resent before it can have arrived.
    pub fn sent(&mut self, reply: &Reply, now: Duration, bandwidth: Bandwidth) {
        let bytes = result_bytes(reply);
        if bytes < LARGE_BODY_BYTES {
            return;
        }
        let in_transit = &mut self.0.entry(reply.client).or_default().in_transit;
        in_transit.retain(|_, until| *until > now);
        let latest_start = now.saturating_add(bandwidth.transmission_time(MAX_QUEUED_BYTES));
        let start = in_transit.values().copied().fold(now, Duration::max).min(latest_start);
        in_transit.insert(reply.timestamp, start.saturating_add(bandwidth.transmission_time(bytes)));
    }

    /// Whether `reply` may be resent. Its cost is charged after admission, so that no reply is too large to pass.
    pub fn admit(&mut self, reply: &Reply, now: Duration, bandwidth: Bandwidth) -> bool {
        let client = self.0.entry(reply.client).or_default();
        let is_in_transit = client.in_transit.get(&reply.timestamp).is_some_and(|until| *until > now);
        if is_in_transit || client.bucket.take(Duration::ZERO, BURST, now).is_err() {
            return false;
        }
        let kibibytes = u32::try_from(result_bytes(reply) >> 10).unwrap_or(u32::MAX);
        client.bucket.charge(COST_PER_REPLY.saturating_add(COST_PER_KIB.saturating_mul(kibibytes)), now);
        self.sent(reply, now, bandwidth);
        true
    }

    /// Forgets the clients to which no limit applies any more, to bound memory.
    pub fn prune(&mut self, now: Duration) {
        self.0.retain(|_, client| !client.bucket.is_full(now) || client.in_transit.values().any(|until| *until > now));
    }
}

fn result_bytes(reply: &Reply) -> usize {
    let Outcome::Executed(results) = &reply.outcome else { return 0 };
    results.each().map(<[u8]>::len).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::{Digest, SecretKey};
    use pbft_message::{Blobs, Epoch, SequenceNumber, View};

    fn reply(timestamp: u64, bytes: usize) -> Reply {
        Reply {
            epoch: Epoch(0),
            view: View(0),
            client: ClientId(SecretKey::from_seed(&[1; 32]).public()),
            timestamp: Timestamp(timestamp),
            request: Digest::ZERO,
            sequence: SequenceNumber(1),
            outcome: Outcome::Executed(Blobs::new(&[vec![0; bytes]])),
        }
    }

    #[test]
    fn r24_a_large_reply_is_resent_only_once_it_and_those_ahead_can_have_arrived() {
        let mut limiter = ReplyLimiter::new();
        let replies = [reply(1, 1 << 20), reply(2, 1 << 20), reply(3, 100)];
        replies.iter().for_each(|reply| limiter.sent(reply, Duration::ZERO, Bandwidth::WAN));
        let mut resent_at =
            |seconds| replies.each_ref().map(|reply| limiter.admit(reply, Duration::from_secs(seconds), Bandwidth::WAN));
        assert_eq!(resent_at(7), [false, false, true]);
        assert_eq!(resent_at(8), [true, false, true]);
        assert_eq!(resent_at(16), [false, true, true]);
    }
}
