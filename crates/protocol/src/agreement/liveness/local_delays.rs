//! The delays that a replica measures without the primary's help: those of its disk, its processor and its links (R10).

use crate::agreement::config::Timing;
use crate::agreement::effects::JournalPosition;
use crate::agreement::timers::fraction;
use std::time::Duration;

/// A peak is remembered for one or two windows of this many base timeouts.
const WINDOW_TIMEOUTS: u32 = 16;
/// The most by which one sample raises a floor.
const FLOOR_STEP: Duration = Duration::from_micros(100);
/// A disk is slow if even its quickest recent syncs take this long.
const SLOW_SYNC: Duration = Duration::from_millis(1);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LocalDelays {
    /// The time from casting a vote until it is durable.
    pub sync: Estimate,
    /// The time by which the driver runs the core late.
    pub stall: Estimate,
    /// The round trip to the nearest quorum. Faulty peers cannot raise it above that to a correct one.
    pub round_trip: Duration,
    timed_sync: Option<TimedSync>,
    last_awaited: Option<JournalPosition>,
    window_end: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TimedSync {
    position: JournalPosition,
    began: Duration,
}

/// The moving average, the floor and the recent peak of one delay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Estimate {
    average: Duration,
    /// Falls to any shorter sample at once, and rises slowly. Queues and a busy processor therefore hardly affect it.
    floor: Duration,
    peak: Duration,
    previous_peak: Duration,
}

impl Estimate {
    pub fn record(&mut self, delay: Duration, timing: &Timing) {
        self.peak = self.peak.max(delay);
        self.floor = delay.min(self.floor.saturating_add(FLOOR_STEP));
        self.average = moving_average(self.average, delay.min(timing.max_timeout));
    }

    pub const fn average(self) -> Duration {
        self.average
    }

    pub fn peak(self) -> Duration {
        self.peak.max(self.previous_peak)
    }

    const fn start_window(&mut self) {
        self.previous_peak = self.peak;
        self.peak = Duration::ZERO;
    }
}

impl LocalDelays {
    /// Forgets old peaks, and starts to time the sync of `awaited` if that is new and no other is being timed.
    pub fn update(&mut self, now: Duration, awaited: Option<JournalPosition>, timing: &Timing) {
        if now >= self.window_end {
            self.window_end = now.saturating_add(timing.base_timeout.saturating_mul(WINDOW_TIMEOUTS));
            self.sync.start_window();
            self.stall.start_window();
        }
        match self.timed_sync {
            // The first slow sync must count before it ends, or the timeout would expire meanwhile.
            Some(timed) => self.sync.peak = self.sync.peak.max(now.saturating_sub(timed.began)),
            None if awaited == self.last_awaited => {}
            None => self.timed_sync = awaited.map(|position| TimedSync { position, began: now }),
        }
        self.last_awaited = awaited;
    }

    pub fn record_durable(&mut self, now: Duration, position: JournalPosition, timing: &Timing) {
        if let Some(timed) = self.timed_sync.take_if(|timed| timed.position <= position) {
            self.sync.record(now.saturating_sub(timed.began), timing);
        }
    }

    /// The usual time for one round of votes.
    pub const fn usual(&self) -> Duration {
        self.round_trip.saturating_add(self.sync.average).saturating_add(self.stall.average)
    }

    /// The part of a round of votes in which the processor has nothing to do for it.
    pub const fn idle_per_round(&self) -> Duration {
        self.round_trip.saturating_add(self.sync.floor)
    }

    /// The average time of a sync if the disk is slow, and otherwise zero. A busy processor raises the average too, but not the floor.
    pub fn slow_sync_time(&self) -> Duration {
        if self.sync.floor >= SLOW_SYNC { self.sync.average } else { Duration::ZERO }
    }

    /// The time by which correct replicas' votes may differ: another disk may be a whole sync behind, and links have jitter.
    pub fn vote_spread(&self) -> Duration {
        self.sync.average.saturating_add(fraction(self.round_trip, 4))
    }

    pub fn peak(&self) -> Duration {
        self.round_trip.max(self.sync.peak()).max(self.stall.peak())
    }
}

pub(crate) fn moving_average(average: Duration, sample: Duration) -> Duration {
    fraction(average.saturating_mul(7).saturating_add(sample), 8)
}
