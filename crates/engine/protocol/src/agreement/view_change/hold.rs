//! Spaces out the view changes that one replica causes, by being stranded or by declining to lead (R10).

use std::time::Duration;

/// The successive holds, in base timeouts.
const LENGTHS: [u32; 5] = [0, 4, 32, 256, MAX_LENGTH];
const MAX_LENGTH: u32 = 2048;
/// A view that lasts this many base timeouts resets a hold.
const RESET_AFTER: u32 = 4 * MAX_LENGTH;

/// The age that a view must reach before it is left for one replica's sake.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Hold {
    step: usize,
}

impl Hold {
    pub fn length(self, base_timeout: Duration) -> Duration {
        base_timeout.saturating_mul(*LENGTHS.get(self.step).unwrap_or(&MAX_LENGTH))
    }

    pub const fn lengthen(&mut self) {
        self.step = self.step.saturating_add(1);
    }

    /// Counts the shortest hold as used, so that the next `lengthen` gives a longer one.
    pub fn skip_shortest(&mut self) {
        self.step = self.step.max(1);
    }

    pub fn reset_after_long_view(&mut self, view_age: Duration, base_timeout: Duration) {
        if view_age >= base_timeout.saturating_mul(RESET_AFTER) {
            self.step = 0;
        }
    }
}
