//! The rate at which a replica follows a peer that is *stranded*: waiting alone in the next view (R10).
//!
//! A stranded replica can never vote in its old view again, so the others must move up to it. A faulty replica can pretend to be
//! stranded in every view, so the pause before each further move doubles.

use crate::agreement::config::Timing;
use pbft_message::View;
use std::time::Duration;

/// The longest pause between two moves for one peer.
const MAX_PAUSE: Duration = Duration::from_secs(60 * 60);
/// The time without a stranding after which a peer is followed without a pause again.
const FORGET_AFTER: Duration = Duration::from_secs(24 * 60 * 60);

/// The history of one peer's strandings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Strandings {
    /// The view that the peer last waited for alone, and the time at which that was first seen.
    latest: Option<(View, Duration)>,
    /// The time from which the peer is followed to that view.
    follow_at: Duration,
    /// The last stranding that counts towards the pause: its view, and the time at which it was last seen.
    counted: Option<(View, Duration)>,
    /// The pause after that stranding.
    pause: Duration,
    /// The last view to which the peer was followed.
    followed: Option<View>,
}

/// The response to a sign that a peer is stranded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Follow {
    /// It is too early.
    NotYet,
    /// Ask for the view change, for the first time in this view.
    Start,
    /// Ask again.
    Repeat,
}

impl Strandings {
    /// Records that the peer waits for `view`. In an ordinary view change some replica is always the first to leave, so a peer
    /// counts as stranded only after a base timeout.
    pub fn observe(&mut self, view: View, now: Duration, timing: &Timing) -> Follow {
        let since = match self.latest {
            Some((latest, since)) if latest == view => since,
            _ => self.begin(view, now, timing),
        };
        // Count it before following is due: the view may end first, through replicas that noticed a little earlier.
        if now.saturating_sub(since) >= timing.base_timeout.checked_div(2).unwrap_or_default()
            && self.counted.replace((view, now)).is_none_or(|(counted, _)| counted != view)
        {
            self.pause = self.pause.saturating_mul(2).max(timing.max_timeout).min(MAX_PAUSE);
        }
        if now < self.follow_at {
            return Follow::NotYet;
        }
        if self.followed.replace(view) == Some(view) { Follow::Repeat } else { Follow::Start }
    }

    /// Starts a new stranding, and returns its start.
    fn begin(&mut self, view: View, now: Duration, timing: &Timing) -> Duration {
        let previous = self.counted.map_or(Duration::ZERO, |(_, last_seen)| last_seen);
        if now.saturating_sub(previous) >= FORGET_AFTER {
            self.pause = Duration::ZERO;
        }
        self.latest = Some((view, now));
        self.follow_at = now.saturating_add(timing.base_timeout).max(previous.saturating_add(self.pause));
        now
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::arithmetic_side_effects)]

    use super::*;

    const STEP: Duration = Duration::from_millis(250);

    /// Advances `now` until the peer is followed to `view`, and returns the wait in milliseconds.
    fn wait(strandings: &mut Strandings, view: u64, now: &mut Duration) -> u128 {
        let start = *now;
        while strandings.observe(View(view), *now, &Timing::default()) != Follow::Start {
            *now += STEP;
        }
        assert_eq!(strandings.observe(View(view), *now, &Timing::default()), Follow::Repeat);
        (*now - start).as_millis()
    }

    #[test]
    fn r10_the_pause_doubles_up_to_an_hour_and_is_forgotten_after_a_day() {
        let (mut strandings, mut now) = (Strandings::default(), Duration::ZERO);
        let seconds: Vec<u128> = (1..14).map(|view| wait(&mut strandings, view, &mut now) / 1_000).collect();
        assert_eq!(seconds, [0, 4, 8, 16, 32, 64, 128, 256, 512, 1_024, 2_048, 3_600, 3_600]);
        now += FORGET_AFTER;
        assert_eq!([14, 15].map(|view| wait(&mut strandings, view, &mut now)), [500, 4_000]);
    }

    #[test]
    fn r10_being_the_first_to_leave_a_view_causes_no_pause() {
        let (mut strandings, mut now) = (Strandings::default(), Duration::ZERO);
        for view in 1..10 {
            assert_eq!(strandings.observe(View(view), now, &Timing::default()), Follow::NotYet);
            now += STEP;
        }
        assert_eq!(wait(&mut strandings, 10, &mut now), 500);
    }
}
