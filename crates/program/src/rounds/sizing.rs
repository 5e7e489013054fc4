//! Decides how many calls a round has. Halving the rounds also finds a call that fails.

use crate::lines::{MAX_CALLS, MAX_TEXT_BYTES};
use serde::{Deserialize, Serialize};

const FIRST_CALLS: usize = 32;
/// Several calls together get this share of one call's time, so that the ten halvings of a full round cost little more than that call.
const SHARED_DIVISOR: u64 = 8;
const MAX_SHARED_MICROS: u64 = 1_000_000;

/// The time limit of one call, and the times that follow from it. All are in microseconds.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct CallTime(pub u64);

impl Default for CallTime {
    fn default() -> Self {
        Self(5_000_000)
    }
}

impl CallTime {
    /// The time limit of this many calls together.
    pub fn limit(self, calls: usize) -> u64 {
        if calls == 1 { self.0 } else { (self.0 / SHARED_DIVISOR).min(MAX_SHARED_MICROS) }
    }

    /// The time above which a round is slow. It leaves a margin to the limit of several calls.
    pub fn slow(self) -> u64 {
        self.limit(MAX_CALLS) / 4
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Sizing {
    pub max_calls: usize,
    /// Whether the last round was too large. The next one must not grow, or it would undo the search.
    has_shrunk: bool,
    /// The time of the rounds that were slow or failed, for which no caller has paid yet.
    pub unpaid_micros: u64,
}

impl Default for Sizing {
    fn default() -> Self {
        Self { max_calls: FIRST_CALLS, has_shrunk: false, unpaid_micros: 0 }
    }
}

impl Sizing {
    pub fn shrink_to(&mut self, calls: usize) {
        self.max_calls = calls.max(1);
        self.has_shrunk = true;
    }

    /// Adapts to a round that has taken effect, and whose outcome had this many bytes.
    pub fn follow(&mut self, calls: usize, micros: u64, bytes: usize, time: CallTime) {
        if micros > time.slow() {
            let fitting = (calls as u64).saturating_mul(time.slow()).checked_div(micros).unwrap_or(0);
            return self.shrink_to(fitting as usize);
        }
        if std::mem::take(&mut self.has_shrunk) {
            return;
        }
        self.unpaid_micros = 0;
        if calls >= self.max_calls && micros <= time.slow() / 2 && bytes <= MAX_TEXT_BYTES / 4 {
            self.max_calls = self.max_calls.saturating_mul(2).min(MAX_CALLS);
        }
    }
}
