//! The one policy by which clients of the store repeat a command that had no effect.

use super::StoreError;
use std::time::Duration;

/// The pause before a command is repeated, and the longest after `Busy`.
pub const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The number of repetitions after setbacks that waiting may not cure.
const MAX_REPETITIONS: u32 = 7;
/// The repetitions after `Busy` that follow at once. Each is a batch, and these repay the highest debt unless clients compete.
const PROMPT_REPETITIONS: u32 = 12;
/// The pause after those, which then doubles.
const FIRST_BUSY_PAUSE: Duration = Duration::from_millis(2);

/// A failure that may pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setback {
    /// The client has exceeded its rate of work.
    Busy,
    /// The client's clock is ahead of the cluster's.
    ClockAhead,
    /// A read has run, but the replicas no longer have its result.
    ResultGone,
    /// The cluster did not answer.
    Outage,
}

impl Setback {
    /// The setback that an error of the store stands for, unless the error is final.
    pub const fn of(error: &StoreError) -> Option<Self> {
        match error {
            StoreError::Busy => Some(Self::Busy),
            StoreError::ClockAhead => Some(Self::ClockAhead),
            _ => None,
        }
    }
}

/// Decides about the repetitions of one call.
#[derive(Clone, Copy, Debug)]
pub struct RetryPolicy {
    /// The time for which the call waits for a busy store. `None` if it waits for ever, and through outages too.
    deadline: Option<Duration>,
    repetitions: u32,
    busy_repetitions: u32,
}

impl RetryPolicy {
    /// For a call that waits through overload and outages.
    pub const UNTIL_ANSWERED: Self = Self { deadline: None, repetitions: 0, busy_repetitions: 0 };

    /// For a call that waits for a busy store until its deadline, and reports an outage.
    pub const fn within(deadline: Duration) -> Self {
        Self { deadline: Some(deadline), repetitions: 0, busy_repetitions: 0 }
    }

    /// The pause before the next attempt, or `None` to give up. `elapsed` counts from the start of the call.
    pub fn pause(&mut self, setback: Setback, elapsed: Duration) -> Option<Duration> {
        let repeats = match (setback, self.deadline) {
            (Setback::ClockAhead, _) | (Setback::ResultGone, Some(_)) => {
                self.repetitions = self.repetitions.saturating_add(1);
                self.repetitions <= MAX_REPETITIONS
            }
            (Setback::Busy, Some(deadline)) => elapsed < deadline,
            (Setback::Outage, Some(_)) => false,
            (_, None) => true,
        };
        repeats.then(|| if setback == Setback::Busy { self.pause_after_busy() } else { RETRY_PAUSE })
    }

    fn pause_after_busy(&mut self) -> Duration {
        let doublings = self.busy_repetitions.checked_sub(PROMPT_REPETITIONS);
        self.busy_repetitions = self.busy_repetitions.saturating_add(1);
        let Some(doublings) = doublings else { return Duration::ZERO };
        FIRST_BUSY_PAUSE.saturating_mul(2_u32.saturating_pow(doublings)).min(RETRY_PAUSE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_waits_for_a_busy_store_until_its_deadline() {
        let repetitions = |policy: RetryPolicy| {
            [Setback::Busy, Setback::ClockAhead, Setback::ResultGone, Setback::Outage].map(|setback| {
                let mut policy = policy;
                (0..100).map_while(|seconds| policy.pause(setback, Duration::from_secs(seconds))).count()
            })
        };
        assert_eq!(repetitions(RetryPolicy::within(Duration::from_secs(30))), [30, 7, 7, 0]);
        assert_eq!(repetitions(RetryPolicy::UNTIL_ANSWERED), [100, 7, 100, 100]);
    }

    #[test]
    fn a_call_pauses_only_if_the_store_stays_busy() {
        let mut policy = RetryPolicy::UNTIL_ANSWERED;
        let pauses = [(); 60].map(|()| policy.pause(Setback::Busy, Duration::ZERO).unwrap().as_millis());
        assert_eq!(pauses[..12], [0; 12]);
        assert_eq!(pauses[12..18], [2, 4, 8, 16, 32, 64]);
        assert_eq!(pauses[18..], [100; 42]);
    }
}
