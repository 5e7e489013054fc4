//! The idle time after which the primary pads the log to the next checkpoint (R9).
//!
//! Padding costs up to a checkpoint interval of agreements, so a trickle of requests must not trigger it in every pause. The delay
//! therefore adapts to the recent pauses between batches. Backups record them too, or each new primary would start without them.

use crate::agreement::context::Context;
use std::time::Duration;

/// The longest delay, in multiples of `timing.idle_checkpoint`.
const MAX_FACTOR: u32 = 16;

/// The recent pauses between batches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct IdleDelay {
    /// The time at which the last batch was proposed.
    last_batch: Option<Duration>,
    /// The longest pause, which fades with each later batch.
    longest_pause: Duration,
}

impl IdleDelay {
    /// Records a batch that is proposed now.
    pub fn record_batch(&mut self, context: &Context) {
        let now = context.now.monotonic;
        let base = context.config.timing.idle_checkpoint;
        let interval = context.parameters().checkpoint_interval;
        let pause = self.last_batch.replace(now).map_or(Duration::ZERO, |last| now.saturating_sub(last));
        let fade = self.longest_pause.checked_div(u32::try_from(interval).unwrap_or(u32::MAX)).unwrap_or_default();
        // No allowed delay bridges a longer pause, so waiting would save nothing.
        let can_bridge = pause < base.saturating_mul(MAX_FACTOR);
        self.longest_pause = if can_bridge { self.longest_pause.saturating_sub(fade).max(pause) } else { Duration::ZERO };
    }

    /// Forgets the pauses, so that the delay is `base` again.
    pub fn reset(&mut self) {
        self.longest_pause = Duration::ZERO;
    }

    /// The time at which to pad, unless another batch is proposed first.
    pub fn deadline(&self, base: Duration) -> Duration {
        let delay = self.longest_pause.saturating_mul(2).clamp(base, base.saturating_mul(MAX_FACTOR));
        self.last_batch.unwrap_or_default().saturating_add(delay)
    }
}
