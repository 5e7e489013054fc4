//! Chooses the sequence numbers to trace. All replicas choose the same ones, so a traced request is complete.

use serde::{Deserialize, Serialize};

/// Up to this many batches a second, all are traced.
const MAX_FULL_RATE: u64 = 20;
/// The most batches a second that are traced under load.
const SAMPLED_RATE: u64 = 6;
/// An idle primary fills the interval up to a checkpoint with null requests. One in this many is traced.
const NULL_STRIDE: u64 = 64;
/// A new stride starts this far ahead, plus a tenth of a second's batches, so that it splits no request in flight.
const LEAD: u64 = 8;

/// One sequence number in `stride` is traced. Below `start`, the `earlier` stride applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sampling {
    pub stride: u64,
    start: u64,
    earlier: u64,
}

impl Sampling {
    pub const ALL: Self = Self::every(1);

    pub const fn every(stride: u64) -> Self {
        Self { stride, start: 0, earlier: stride }
    }

    pub fn includes(&self, sequence: u64, is_null: bool) -> bool {
        let stride = if sequence < self.start { self.earlier } else { self.stride };
        sequence.is_multiple_of(if is_null { stride.max(NULL_STRIDE) } else { stride })
    }

    /// The sampling for `rate` batches a second, when `executed` is the last sequence number. A slightly lower rate changes nothing.
    pub fn adapted(self, rate: u64, executed: u64) -> Self {
        if rate <= MAX_FULL_RATE {
            return Self::ALL;
        }
        let stride = rate.div_ceil(SAMPLED_RATE).checked_next_power_of_two().unwrap_or(u64::MAX);
        if (self.stride / 2..=self.stride).contains(&stride) {
            return self;
        }
        Self { stride, start: executed.saturating_add(LEAD).saturating_add(rate / 10), earlier: self.stride }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn traced(sampling: Sampling, sequences: std::ops::Range<u64>, is_null: bool) -> usize {
        sequences.filter(|sequence| sampling.includes(*sequence, is_null)).count()
    }

    #[test]
    fn a_light_load_is_traced_in_full_except_for_null_requests() {
        let sampling = Sampling::every(64).adapted(MAX_FULL_RATE, 500);
        assert_eq!((traced(sampling, 1..129, false), traced(sampling, 1..129, true)), (128, 2));
    }

    #[test]
    fn any_load_leaves_a_few_batches_a_second() {
        for rate in [21, 100, 1_000, 50_000] {
            let count = traced(Sampling::ALL.adapted(rate, 0), 100_000..100_000 + rate, false);
            assert!((2..=6).contains(&count), "{rate}: {count}");
        }
    }

    #[test]
    fn a_new_stride_spares_the_requests_in_flight_and_does_not_flap() {
        let sampling = Sampling::ALL.adapted(1_000, 500);
        assert_eq!((sampling.stride, traced(sampling, 500..600, false)), (256, 100));
        assert_eq!(sampling.adapted(700, 900), sampling);
        assert_eq!(sampling.adapted(100, 900).stride, 32);
    }
}
