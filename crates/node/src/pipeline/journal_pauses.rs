//! The pauses before syncs that nothing waits for (R15).
//!
//! A vote that arrives during such a sync must wait for it. The pauses therefore grow with the time of a sync, so that these syncs
//! occupy a slow disk for only a small share of the time.

use std::time::Duration;

const SYNCS_PER_GROUP_DELAY: u32 = 20;
const MIN_GROUP_DELAY: Duration = Duration::from_millis(20);
const MAX_GROUP_DELAY: Duration = Duration::from_secs(1);
/// A seal takes two syncs.
const SYNCS_PER_SEAL_DELAY: u32 = 2 * SYNCS_PER_GROUP_DELAY;
const MIN_SEAL_DELAY: Duration = Duration::from_secs(1);
const MAX_SEAL_DELAY: Duration = Duration::from_secs(5);

/// The times of the last two writes. The shorter counts, so a single stall changes nothing.
#[derive(Default)]
pub struct Pauses {
    last: Duration,
    previous: Duration,
}

impl Pauses {
    pub const fn record_write(&mut self, time: Duration) {
        self.previous = self.last;
        self.last = time;
    }

    /// Records that no action waits for are delayed this long, to share a sync with later ones.
    pub fn group_delay(&self) -> Duration {
        self.time_of(SYNCS_PER_GROUP_DELAY).clamp(MIN_GROUP_DELAY, MAX_GROUP_DELAY)
    }

    /// The journal is sealed after this long without a record.
    pub fn seal_delay(&self) -> Duration {
        self.time_of(SYNCS_PER_SEAL_DELAY).clamp(MIN_SEAL_DELAY, MAX_SEAL_DELAY)
    }

    fn time_of(&self, syncs: u32) -> Duration {
        self.last.min(self.previous).saturating_mul(syncs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r15_the_pauses_follow_a_slow_disk_but_not_a_single_stall() {
        let mut pauses = Pauses::default();
        let found = [1, 900, 1, 30, 30, 700, 700].map(|millis| {
            pauses.record_write(Duration::from_millis(millis));
            (pauses.group_delay().as_millis(), pauses.seal_delay().as_millis())
        });
        assert_eq!(found, [(20, 1000), (20, 1000), (20, 1000), (20, 1000), (600, 1200), (600, 1200), (1000, 5000)]);
    }
}
