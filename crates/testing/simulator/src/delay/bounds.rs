//! The specification's bounds on delay (R18), computed from the settings and never from a core.

use super::adversary::Adversary;
use super::arena::{Arena, QUEUED_REQUESTS};
use super::measure::Delays;
use crate::checks::Invariant;
use crate::world::World;
use crate::world::costs::COSTLY_TIME;
use std::time::Duration;

/// The size of a backup's window, in batches and in full batches.
const WINDOW_BATCHES: u32 = 8;
const WINDOW_FULL_BATCHES: u32 = 4;

pub struct Bounds {
    /// The wait of a client's oldest request, if no correct replica has to catch up.
    pub turn: Duration,
    /// The wait of a read for its barrier.
    read: Duration,
    /// The time for the victim's whole queue, unless the primary pads its batches.
    queue: Duration,
    /// The age that a view must reach before liars can end it. Each later hold is longer.
    first_hold: Duration,
    has_liars: bool,
}

impl Bounds {
    pub fn of(arena: Arena) -> Self {
        let plan = arena.plan();
        let liars = (plan.replicas - 1) / 3;
        let timeout = plan.timing.base_timeout;
        let batch = plan.min_bandwidth.transmission_time(plan.parameters.max_batch_bytes);
        let ceiling = timeout * 8 + batch * 5;
        let view_change = timeout * 2;
        let window = batch * WINDOW_FULL_BATCHES + COSTLY_TIME * WINDOW_BATCHES;
        let full_log = timeout * plan.parameters.log_window as u32 / 128;
        // The client broadcasts within one timeout, and a correct primary serves it within another.
        let service = timeout * 2;
        let payments = (timeout / 512 + plan.min_bandwidth.transmission_time(512)) * QUEUED_REQUESTS;
        Self {
            turn: (ceiling + view_change + window) * liars + service,
            read: (ceiling + view_change + window + full_log) * liars + service,
            queue: (timeout * 2 + batch + view_change + full_log) * liars + payments + service,
            first_hold: timeout * 4,
            has_liars: arena.liars() > 0,
        }
    }

    pub fn check(&self, world: &World, delays: &Delays, adversary: &Adversary<'_>) {
        let schedule = adversary.schedule;
        let expect_within = |what: &str, time: Duration, bound: Duration| {
            let detail = || format!("{what} exceeds {bound:?} under {schedule:?}");
            world.verdict.expect(time <= bound, Invariant::DelayIsBounded, detail);
        };
        expect_within("the wait for a turn", delays.longest_turn, self.turn + delays.catch_up);
        expect_within("the wait of a read", delays.longest_read, self.read + delays.catch_up);
        // Views can fail, and the timeout can rise, while correct replicas cope with real work that liars have caused.
        let has_filled_links = LinkUse::of(world, adversary).has_filled_links(world.plan.timing.base_timeout);
        if self.has_liars && (schedule.pads() || has_filled_links) {
            return;
        }
        expect_within("the timeout", delays.highest_timeout, world.plan.timing.base_timeout);
        if !schedule.pads() {
            expect_within("the time for all requests", delays.slowest_request, self.queue);
        }
        let is_allowed = if self.has_liars { self.first_hold * delays.deposed <= world.now } else { delays.deposed == 0 };
        world.verdict.expect(is_allowed, Invariant::NoNeedlessViewChange, || {
            format!("{} correct primaries were replaced in {:?} under {schedule:?}", delays.deposed, world.now)
        });
    }
}

/// The time for which work that liars can cause has occupied a link.
#[derive(Clone, Copy)]
struct LinkUse {
    slowest_view_message: Duration,
    /// The time of all useless requests that liars have relayed, at the minimum bandwidth.
    relayed_junk: Duration,
    has_fast_links: bool,
}

impl LinkUse {
    fn of(world: &World, adversary: &Adversary<'_>) -> Self {
        Self {
            slowest_view_message: world.network.slowest_view_message,
            relayed_junk: world.plan.min_bandwidth.transmission_time(adversary.relayed_junk_bytes),
            has_fast_links: adversary.schedule.machines.has_fast_links,
        }
    }

    fn has_filled_links(self, base_timeout: Duration) -> bool {
        let limit = base_timeout / 2;
        let is_flooded = self.relayed_junk > limit && !self.has_fast_links;
        is_flooded || self.slowest_view_message > limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_filled_only_by_more_than_half_a_timeout_of_junk_on_slow_links_or_of_one_view_message() {
        let timeout = Duration::from_millis(500);
        let over_half = Duration::from_millis(251);
        let half = LinkUse { slowest_view_message: timeout / 2, relayed_junk: timeout / 2, has_fast_links: false };
        assert!(!half.has_filled_links(timeout));
        assert!(LinkUse { relayed_junk: over_half, ..half }.has_filled_links(timeout));
        assert!(!LinkUse { relayed_junk: over_half, has_fast_links: true, ..half }.has_filled_links(timeout));
        assert!(LinkUse { slowest_view_message: over_half, has_fast_links: true, ..half }.has_filled_links(timeout));
    }
}
