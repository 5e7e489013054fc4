//! Per-client rate limiting with token buckets (R19).

use pbft_crypto::PublicKey;
use pbft_protocol::Bucket;
use std::collections::HashMap;
use std::time::Duration;

/// Per-client rate limit and burst for queries, which cost far more to answer than to send.
pub const QUERIES_PER_SECOND: u32 = 100;

/// The burst allowance, measured as time at the client's rate.
const BURST: Duration = Duration::from_secs(1);

/// Number of buckets above which full (idle) buckets are evicted.
const MAX_BUCKETS: usize = 4096;

/// One token bucket per client (R19). A message beyond the rate is refused before its signature is checked. Requests that
/// replicas relay are not counted.
#[derive(Debug)]
pub struct ClientRateLimiter {
    interval: Duration,
    buckets: HashMap<PublicKey, Bucket>,
}

impl ClientRateLimiter {
    /// Allows each client `per_second` messages a second, and at least one.
    pub fn new(per_second: u32) -> Self {
        Self { interval: BURST.checked_div(per_second).unwrap_or(BURST), buckets: HashMap::new() }
    }

    /// Takes a token, or returns the time until the next one is available.
    pub fn admit(&mut self, client: PublicKey, now: Duration) -> Result<(), Duration> {
        self.buckets.entry(client).or_default().take(self.interval, BURST, now)
    }

    /// Charges an extra cost. The bucket may go into debt, and the client is refused until that is repaid.
    pub fn charge(&mut self, client: PublicKey, cost: Duration, now: Duration) {
        self.buckets.entry(client).or_default().charge(cost, now);
    }

    /// Handles a closed connection. The client's bucket is kept unless it is full, so reconnecting does not reset the limit.
    pub fn disconnected(&mut self, client: &PublicKey, now: Duration) {
        if self.buckets.get(client).is_some_and(|bucket| bucket.is_full(now)) {
            self.buckets.remove(client);
        }
        if self.buckets.len() > MAX_BUCKETS {
            self.buckets.retain(|_, bucket| !bucket.is_full(now));
        }
    }
}

/// The cost of a large query or answer. It is charged at 16 MB/s: low enough that a second query a moment later, as `pbft doctor`
/// sends, is answered.
pub const fn transfer_cost(bytes: usize) -> Duration {
    Duration::from_micros(bytes as u64 / 16)
}

/// The penalty, as time at the sender's rate, for a bad signature in a group of `group_size` requests. One bad signature forces
/// the whole group to be verified again individually.
pub fn bad_signature_penalty(group_size: usize) -> Duration {
    Duration::from_millis(100).saturating_mul(u32::try_from(group_size.div_ceil(64)).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::SecretKey;

    #[test]
    fn r19_bad_signature_penalty_grows_with_group_size() {
        assert_eq!([1, 64, 65, 256].map(|group_size| bad_signature_penalty(group_size).as_millis()), [100, 100, 200, 400]);
    }

    #[test]
    fn r19_each_client_has_its_own_burst_and_rate() {
        let [one, other] = [1, 2].map(|seed| SecretKey::from_seed(&[seed; 32]).public());
        let mut limiter = ClientRateLimiter::new(100);
        let mut count =
            |client, millis| (0..1000).take_while(|_| limiter.admit(client, Duration::from_millis(millis)).is_ok()).count();
        assert_eq!(count(one, 0), 100);
        assert_eq!(count(one, 9), 0);
        assert_eq!(count(one, 35), 3);
        assert_eq!(count(other, 35), 100);
        assert_eq!(count(one, 60_000), 100);
        assert_eq!(limiter.admit(one, Duration::from_millis(60_004)), Err(Duration::from_millis(6)));
        limiter.disconnected(&one, Duration::from_millis(60_004));
        assert!(limiter.admit(one, Duration::from_millis(60_004)).is_err(), "reconnecting must not reset the bucket");
        limiter.disconnected(&one, Duration::from_millis(62_000));
        assert_eq!(limiter.buckets.len(), 1);
    }
}
