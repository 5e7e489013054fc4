use pbft_crypto::PublicKey;
use pbft_replica::Bucket;
use std::collections::HashMap;
use std::time::Duration;

/// What a client may send before it is held to its rate, as time at that rate.
const BURST: Duration = Duration::from_secs(1);

/// Beyond so many buckets those that are full are dropped.
const MAX_BUCKETS: usize = 4096;

/// A token bucket for each client (R19): what it sends a replica beyond its rate costs that replica no signature check. What others
/// pass on is not counted.
#[derive(Debug)]
pub struct ClientRateLimiter {
    interval: Duration,
    buckets: HashMap<PublicKey, Bucket>,
}

impl ClientRateLimiter {
    /// So many messages a second of each client; at least one.
    pub fn new(per_second: u32) -> Self {
        Self { interval: BURST.checked_div(per_second).unwrap_or(BURST), buckets: HashMap::new() }
    }

    /// Takes a token, if there is one; otherwise tells how long to wait for the next.
    pub fn admit(&mut self, client: PublicKey, now: Duration) -> Result<(), Duration> {
        self.buckets.entry(client).or_default().take(self.interval, BURST, now)
    }

    /// What it sent turned out to cost more. It may owe tokens, and is then given none.
    pub fn charge(&mut self, client: PublicKey, cost: Duration, now: Duration) {
        self.buckets.entry(client).or_default().charge(cost, now);
    }

    /// A connection of it is gone: its bucket stays until it is full.
    pub fn disconnected(&mut self, client: &PublicKey, now: Duration) {
        if self.buckets.get(client).is_some_and(|bucket| bucket.is_full(now)) {
            self.buckets.remove(client);
        }
        if self.buckets.len() > MAX_BUCKETS {
            self.buckets.retain(|_, bucket| !bucket.is_full(now));
        }
    }
}

/// What a signature that fails among so many requests costs, as time at its sender's rate: they were verified once more, one by one.
pub fn bad_signature_penalty(group_size: usize) -> Duration {
    Duration::from_millis(100).saturating_mul(u32::try_from(group_size.div_ceil(64)).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::SecretKey;

    #[test]
    fn r19_a_forgery_costs_more_where_it_spoils_more() {
        assert_eq!([1, 64, 65, 256].map(|group_size| bad_signature_penalty(group_size).as_millis()), [100, 100, 200, 400]);
    }

    #[test]
    fn r19_a_client_has_a_burst_and_then_its_rate_and_costs_no_other_client_anything() {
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
        assert!(limiter.admit(one, Duration::from_millis(60_004)).is_err(), "who comes back has no new bucket");
        limiter.disconnected(&one, Duration::from_millis(62_000));
        assert_eq!(limiter.buckets.len(), 1);
    }
}
