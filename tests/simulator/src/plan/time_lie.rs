//! A faulty replica's lies about the time.

use pbft_crypto::seeded::Rng;
use pbft_protocol::agreement::Timing;

/// A replica's handling of the time. The default is that of a correct one.
#[derive(Clone, Copy, Debug, Default)]
pub struct TimeLie {
    pub time: BatchTime,
    pub reports: ClockReports,
}

impl TimeLie {
    pub fn draw(rng: &mut Rng) -> Self {
        let (period, lead) = (rng.between(4_000_000, 14_000_000), rng.pick(&[1_500_000, 3_600_000_000, u64::MAX / 2]));
        let freeze = BatchTime::FreezeAndJump(period);
        Self {
            time: rng.pick(&[BatchTime::Honest, BatchTime::Ahead, freeze, freeze, BatchTime::Zero]),
            reports: rng.pick(&[ClockReports::Honest, ClockReports::Censored, ClockReports::Ahead(lead), ClockReports::Zero]),
        }
    }
}

/// The time that a primary puts into its batches (R3).
#[derive(Clone, Copy, Debug, Default)]
pub enum BatchTime {
    #[default]
    Honest,
    /// Ahead by the allowed drift.
    Ahead,
    /// Stands still for this many microseconds, then jumps to half that ahead of the clock, within the allowed drift.
    FreezeAndJump(u64),
    /// Always 0.
    Zero,
}

/// A replica's handling of clock reports (R25).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClockReports {
    #[default]
    Honest,
    /// Sends none, and neither proposes nor relays those of others.
    Censored,
    /// Its own are ahead by this many microseconds.
    Ahead(u64),
    /// Its own are as close to 0 as distinct timestamps can be.
    Zero,
}

impl BatchTime {
    /// The proposed time when the replica's clock reads `wall`.
    pub fn at(self, wall: u64) -> u64 {
        let drift = Timing::default().clock_drift.as_micros() as u64;
        match self {
            Self::Honest => wall,
            Self::Ahead => wall + drift,
            Self::FreezeAndJump(period) => wall - wall % period + drift.min(period / 2),
            Self::Zero => 0,
        }
    }
}
