//! The specification's bounds on delay and on the loss of throughput (R18).

use super::arena::{Arena, Goal, SLOWNESS};
use super::measure::{Delays, Throughput};
use super::schedule::Schedule;
use crate::checks::{Invariant, Violation};
use crate::world::World;
use crate::world::costs::COSTLY_TIME;
use std::time::Duration;

/// The size of a backup's window, in batches.
const WINDOW_BATCHES: u32 = 8;
/// A client broadcasts its oldest small request within this time.
const BROADCAST_TIME: Duration = Duration::from_millis(500);
/// The least throughput that liars must leave, in percent: over a whole run, and over any two minutes.
const LEAST_SHARE: Throughput = Throughput { overall: 60, worst_window: 50 };

pub struct Bounds {
    /// The wait of a client's oldest small request, if no correct replica has to catch up.
    pub turn: Duration,
    /// The wait of any other request, and of a read for its barrier.
    other: Duration,
}

impl Bounds {
    /// The bounds while the correct replicas have this timeout. They are 0.5 s + f(P + X + E) and f + 1 view changes, beyond what a
    /// correct primary needs, with a term in place of P for the other waits.
    pub fn of(arena: Arena, schedule: &Schedule, timeout: Duration) -> Self {
        let plan = arena.plan();
        let liars = (plan.replicas - 1) / 3;
        let patience = timeout * 2;
        let term = patience * 6 * 9 / 8;
        let bandwidth = plan.network.bandwidth.expect("an arena limits its links");
        let batch = Duration::from_millis(plan.parameters.max_batch_bytes as u64 / bandwidth);
        let execution = execution_time(schedule);
        let view_change = plan.timing.base_timeout / 4;
        let service = plan.timing.base_timeout / 2;
        let fixed = BROADCAST_TIME + (batch + execution) * liars + view_change * (liars + 1) + service;
        Self { turn: fixed + patience * liars, other: fixed + term * liars }
    }

    pub fn check(arena: Arena, world: &World, schedule: &Schedule, delays: &Delays) {
        let bounds = Self::of(arena, schedule, delays.highest_timeout);
        let expect_within = |what: &str, time: Duration, bound: Duration| {
            let detail = || format!("{what} is {time:?}, and exceeds {bound:?} under {schedule:?}");
            world.verdict.expect(time <= bound, Invariant::DelayIsBounded, detail);
        };
        // Each of the view changes may have to carry a full log.
        let leftovers = delays.catch_up + world.network.slowest_view_message * 2 * (arena.liars() + 1);
        expect_within("the wait for a turn", delays.longest_turn, bounds.turn + leftovers);
        expect_within("the wait of a read", delays.longest_read, bounds.other + leftovers);
        if arena.goal == Goal::Queue {
            expect_within("the time for all requests", delays.slowest_request, bounds.other + leftovers);
        }
        // The timeout can rise while correct replicas cope with real work that liars have caused.
        let base = world.plan.timing.base_timeout;
        if arena.has_fast_links && !schedule.pads() {
            expect_within("the timeout", delays.highest_timeout, base);
        }
        world.verdict.expect(base * 2 * delays.deposed <= world.now, Invariant::NoNeedlessViewChange, || {
            format!("{} correct primaries were replaced in {:?} under {schedule:?}", delays.deposed, world.now)
        });
    }
}

/// The time to execute one window of a schedule's requests: E.
pub fn execution_time(schedule: &Schedule) -> Duration {
    let slowness = if schedule.machines.slow.is_some() { SLOWNESS } else { 1 };
    if schedule.is_costly() { COSTLY_TIME * WINDOW_BATCHES * slowness } else { Duration::ZERO }
}

/// Checks the share of the throughput that the liars have left.
pub fn check_share(share: Throughput, schedule: &Schedule) -> Option<Violation> {
    let is_kept = share.overall >= LEAST_SHARE.overall && share.worst_window >= LEAST_SHARE.worst_window;
    let detail = format!("the liars leave {share:?}, in percent, under {schedule:?}");
    (!is_kept).then_some(Violation { invariant: Invariant::ThroughputIsKept, detail })
}
