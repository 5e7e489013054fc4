//! The lies that bear on watches and leases.

use crate::cluster::{BatchTime, ClockReports, Lie};
use pbft_byzantine::Strategy;
use pbft_random::Rng;

/// Draws the lies about messages, batch times and clock reports independently, so that they also occur together.
pub fn draw(rng: &mut Rng) -> Lie {
    let (equivocate, wrong_replier) = (Some(Strategy::Equivocate), Some(Strategy::WrongReplier));
    let (period, lead) = (rng.between(4_000_000, 14_000_000), rng.pick(&[1_500_000, 3_600_000_000, u64::MAX / 2]));
    let freeze = BatchTime::FreezeAndJump(period);
    Lie {
        strategy: rng.pick(&[None, None, equivocate, wrong_replier, wrong_replier]),
        time: rng.pick(&[BatchTime::Honest, BatchTime::Ahead, freeze, freeze, BatchTime::Zero]),
        reports: rng.pick(&[ClockReports::Honest, ClockReports::Censored, ClockReports::Ahead(lead), ClockReports::Zero]),
    }
}
