//! The replica's timers and the table of their deadlines.

use std::collections::BTreeMap;
use std::time::Duration;

/// A replica's timers. Each has at most one deadline at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Primary: send a heartbeat.
    Heartbeat,
    /// The pacemaker's deadline: wish for the next view (R10).
    Pace,
    /// Retransmit a wish or a VIEW-CHANGE.
    Resend,
    /// Broadcast this replica's status (R23).
    Status,
    /// Ask the next replica for missing bodies.
    Fetch,
    /// A pre-prepare with a future time becomes acceptable (R3).
    Parked,
    /// Primary: pad the log to the next checkpoint (R9).
    IdleCheckpoint,
}

impl Timer {
    /// All timers.
    pub const ALL: [Self; 7] =
        [Self::Heartbeat, Self::Pace, Self::Resend, Self::Status, Self::Fetch, Self::Parked, Self::IdleCheckpoint];

    /// The timer's name, used as a metric label.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Heartbeat => "heartbeat",
            Self::Pace => "pace",
            Self::Resend => "resend",
            Self::Status => "status",
            Self::Fetch => "fetch",
            Self::Parked => "parked",
            Self::IdleCheckpoint => "idle_checkpoint",
        }
    }
}

/// The deadlines of the running timers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Timers(BTreeMap<Timer, Duration>);

impl Timers {
    pub fn set(&mut self, timer: Timer, deadline: Duration) {
        self.0.insert(timer, deadline);
    }

    /// Starts the timer unless it is already running.
    pub fn set_if_idle(&mut self, timer: Timer, deadline: Duration) {
        self.0.entry(timer).or_insert(deadline);
    }

    /// Starts the timer, or moves its deadline earlier, so that it expires by `deadline`.
    pub fn set_at_most(&mut self, timer: Timer, deadline: Duration) {
        self.0.entry(timer).and_modify(|set| *set = deadline.min(*set)).or_insert(deadline);
    }

    pub fn clear(&mut self, timer: Timer) {
        self.0.remove(&timer);
    }

    /// Runs the timer only if there is a deadline that is still ahead.
    pub fn set_if_ahead(&mut self, timer: Timer, deadline: Option<Duration>, now: Duration) {
        match deadline {
            Some(deadline) if deadline > now => self.set(timer, deadline),
            _ => self.clear(timer),
        }
    }

    pub fn running(&self) -> impl Iterator<Item = (Timer, Duration)> {
        self.0.iter().map(|(timer, deadline)| (*timer, *deadline))
    }

    pub fn next(&self) -> Option<Duration> {
        self.0.values().min().copied()
    }

    /// Removes and returns one expired timer.
    pub fn pop_expired(&mut self, now: Duration) -> Option<Timer> {
        let timer = self.0.iter().find(|(_, deadline)| **deadline <= now).map(|(timer, _)| *timer)?;
        self.0.remove(&timer);
        Some(timer)
    }
}

pub(super) fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// The time divided by `divisor`.
pub(super) fn fraction(time: Duration, divisor: u32) -> Duration {
    time.checked_div(divisor).unwrap_or_default()
}

/// The time multiplied by `count`.
pub(super) fn multiple(time: Duration, count: impl TryInto<u32>) -> Duration {
    time.saturating_mul(count.try_into().unwrap_or(u32::MAX))
}
