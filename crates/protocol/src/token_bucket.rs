//! The token bucket used for rate limits.

use std::time::Duration;

/// A token bucket, stored as the time at which it will be full again. Tokens are measured by the time needed to refill them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Bucket(Duration);

impl Bucket {
    /// Takes `tokens` from a bucket of capacity `burst`. If there are too few, returns the time until there are enough.
    pub fn take(&mut self, tokens: Duration, burst: Duration, now: Duration) -> Result<(), Duration> {
        let full_at = now.max(self.0).saturating_add(tokens);
        let wait = full_at.saturating_sub(now).saturating_sub(burst);
        if !wait.is_zero() {
            return Err(wait);
        }
        self.0 = full_at;
        Ok(())
    }

    /// Takes `tokens` unconditionally, going into debt if necessary. Until the debt is repaid, `take` fails even for zero tokens.
    pub fn charge(&mut self, tokens: Duration, now: Duration) {
        self.0 = now.max(self.0).saturating_add(tokens);
    }

    /// Whether the bucket has refilled completely.
    pub fn is_full(self, now: Duration) -> bool {
        self.0 <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_passes_and_then_the_steady_rate_applies() {
        let ms = Duration::from_millis;
        let mut bucket = Bucket::default();
        let mut taken = |at: u64| (0..1000).take_while(|_| bucket.take(ms(10), ms(50), ms(at)).is_ok()).count();
        assert_eq!([taken(7), taken(16), taken(17), taken(46)], [5, 0, 1, 2]);
        assert_eq!((47..=1046).map(&mut taken).sum::<usize>(), 100, "fractions of a token are not lost");
        assert_eq!(taken(1_000_000), 5);
        assert_eq!(bucket.take(ms(10), ms(50), ms(1_000_004)), Err(ms(6)));
        assert!(!bucket.is_full(ms(1_000_049)) && bucket.is_full(ms(1_000_050)));
    }

    #[test]
    fn a_charge_beyond_the_burst_becomes_debt() {
        let ms = Duration::from_millis;
        let mut bucket = Bucket::default();
        bucket.charge(ms(50), ms(0));
        assert_eq!(bucket.take(ms(0), ms(50), ms(0)), Ok(()), "empty, but not in debt");
        bucket.charge(ms(30), ms(0));
        assert_eq!([0, 29, 30].map(|at| bucket.take(ms(0), ms(50), ms(at))), [Err(ms(30)), Err(ms(1)), Ok(())]);
    }
}
