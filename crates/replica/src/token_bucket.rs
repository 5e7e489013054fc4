use std::time::Duration;

/// A token bucket, kept as the time at which it is full again. Tokens are counted by the time that it takes to get them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Bucket(Duration);

impl Bucket {
    /// Takes tokens of so much time out of a bucket that holds `burst`; or tells how long to wait until they are there.
    pub fn take(&mut self, tokens: Duration, burst: Duration, now: Duration) -> Result<(), Duration> {
        let full_at = now.max(self.0).saturating_add(tokens);
        let wait = full_at.saturating_sub(now).saturating_sub(burst);
        if !wait.is_zero() {
            return Err(wait);
        }
        self.0 = full_at;
        Ok(())
    }

    /// Takes tokens whether they are there or not. What is missing must be earned before anything else is given, were it no token.
    pub fn charge(&mut self, tokens: Duration, now: Duration) {
        self.0 = now.max(self.0).saturating_add(tokens);
    }

    /// Whether it is as good as new.
    pub fn is_full(self, now: Duration) -> bool {
        self.0 <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_passes_and_then_the_steady_rate_however_often_it_is_asked() {
        let ms = Duration::from_millis;
        let mut bucket = Bucket::default();
        let mut taken = |at: u64| (0..1000).take_while(|_| bucket.take(ms(10), ms(50), ms(at)).is_ok()).count();
        assert_eq!([taken(7), taken(16), taken(17), taken(46)], [5, 0, 1, 2]);
        assert_eq!((47..=1046).map(&mut taken).sum::<usize>(), 100, "what is left of an interval is not lost");
        assert_eq!(taken(1_000_000), 5);
        assert_eq!(bucket.take(ms(10), ms(50), ms(1_000_004)), Err(ms(6)));
        assert!(!bucket.is_full(ms(1_000_049)) && bucket.is_full(ms(1_000_050)));
    }

    #[test]
    fn what_is_charged_beyond_the_burst_is_owed() {
        let ms = Duration::from_millis;
        let mut bucket = Bucket::default();
        bucket.charge(ms(50), ms(0));
        assert_eq!(bucket.take(ms(0), ms(50), ms(0)), Ok(()), "empty, but nothing is owed");
        bucket.charge(ms(30), ms(0));
        assert_eq!([0, 29, 30].map(|at| bucket.take(ms(0), ms(50), ms(at))), [Err(ms(30)), Err(ms(1)), Ok(())]);
    }
}
