//! Runs one schedule against a cluster with the default settings.

use super::adversary::Adversary;
use super::arena::{Arena, BYSTANDER, Goal, QUEUED_REQUESTS, SLOWNESS, VICTIM};
use super::bounds::Bounds;
use super::measure::{Delays, Stopwatch, Throughput};
use super::schedule::{Machines, Schedule};
use crate::plan::Plan;
use crate::run::{Outcome, run_catching_panics};
use crate::world::World;
use pbft_protocol::Bandwidth;
use std::time::Duration;

/// A trial without closed-loop clients ends early at this many events for each replica, so that floods do not use up the search.
const MAX_EVENTS: u64 = 40_000;
const SCALE: usize = 16;
/// A stalling replica pauses for this many ticks, and then runs for as many.
const STALL_TICKS: u32 = 4;
/// The base timeouts for which hostile clients act alone, and for which liars try to replace correct primaries.
const CLIENTS_TIMEOUTS: u32 = 12;
const VIEWS_TIMEOUTS: u32 = 32;
/// Closed-loop clients pause for up to this many ticks before each request. Without pauses, minutes could not be simulated.
const MAX_PAUSE_TICKS: u64 = 20;

/// A schedule and its result.
#[derive(Clone)]
pub struct Trial {
    pub schedule: Schedule,
    pub delays: Delays,
    pub throughput: Throughput,
    pub late_answers: u64,
    /// The number of liars that all correct replicas avoid at the end.
    pub avoided_liars: u32,
    pub outcome: Outcome,
}

impl Arena {
    /// Runs a schedule. If it has no rules, the faulty replicas are merely stopped. Closed-loop clients run for `length`.
    ///
    /// Hashing full batches would take most of their runs, so those are scaled as in [`Self::estimate`].
    pub fn run(self, schedule: Schedule, length: Duration, verbose: bool) -> Trial {
        self.run_at_scale(schedule, length, if self.goal.is_closed_loop() { SCALE } else { 1 }, verbose)
    }

    /// Runs a schedule more quickly. Hashing full batches takes most of a run, so this divides their size, the memory and the
    /// bandwidth alike. A violation is confirmed at full size.
    pub fn estimate(self, schedule: Schedule) -> Trial {
        let length = self.round();
        if !schedule.pads() || self.goal == Goal::Clients || self.goal.is_closed_loop() {
            return self.run(schedule, length, false);
        }
        let trial = self.run_at_scale(schedule, length, SCALE, false);
        if trial.outcome.violation.is_some() { self.run(trial.schedule, length, false) } else { trial }
    }

    /// The time in which each replica has the longest term once, the liars have theirs again, and their successor copes.
    pub fn round(self) -> Duration {
        self.plan().timing.base_timeout * (13 * (self.replicas + self.liars()) + 6)
    }

    fn run_at_scale(self, schedule: Schedule, length: Duration, scale: usize, verbose: bool) -> Trial {
        let ids: Vec<u32> = (0..self.replicas).collect();
        let is_faulty = |id: u32| (id + self.replicas - schedule.first_liar) % self.replicas < self.liars();
        let mut world = World::new(0, scaled(self.plan(), scale), &ids, is_faulty, verbose);
        world.network.body_scale = scale;
        let mut stopwatch = Stopwatch::default();
        let mut avoided_liars = 0;
        let outcome = run_catching_panics(0, &mut world, |world| {
            world.trace.note(Duration::ZERO, || format!("{self:?}\n{schedule:#?}"));
            world.healed = true;
            ids.iter().filter(|id| !is_faulty(**id)).for_each(|id| world.start(*id));
            equip(world, schedule.machines);
            world.run_until(world.plan.timing.base_timeout / 4);
            let mut adversary = Adversary::new(&schedule, world);
            self.play(world, &mut adversary, length, &mut stopwatch);
            avoided_liars = adversary.avoided_liars();
            Bounds::check(self, world, &schedule, &stopwatch.delays);
        });
        let throughput = stopwatch.throughput(world.adversary_tick());
        Trial { schedule, delays: stopwatch.delays, throughput, late_answers: stopwatch.late_answers(), avoided_liars, outcome }
    }

    fn play(self, world: &mut World, adversary: &mut Adversary<'_>, length: Duration, stopwatch: &mut Stopwatch) {
        let schedule = adversary.schedule;
        let longest_wait = Bounds::of(self, schedule, world.plan.timing.base_timeout).turn * 16;
        let end = if self.goal.is_closed_loop() { length } else { longest_wait };
        let mut next_requests = [None; 2];
        let is_lying = !schedule.rules.is_empty();
        world.adversary_inbox = is_lying.then(Vec::new);
        for tick in 0_u32.. {
            let has_asked = tick > schedule.requests_at;
            if world.verdict.violation().is_some() || world.now >= end || (has_asked && self.is_over(world, adversary)) {
                return;
            }
            if self.goal.is_closed_loop() {
                keep_requesting(world, tick, &mut next_requests);
            } else if tick == schedule.requests_at {
                self.submit_requests(world);
            }
            if let Some(position) = schedule.machines.stalling.filter(|_| tick.is_multiple_of(2 * STALL_TICKS)) {
                world.pause(correct_replica(world, position), world.adversary_tick() * STALL_TICKS);
            }
            if is_lying {
                adversary.tick(world);
            }
            adversary.listen_for_a_tick(world);
            stopwatch.observe(world);
        }
    }

    fn submit_requests(self, world: &mut World) {
        let count = if self.goal == Goal::Queue { QUEUED_REQUESTS } else { 1 };
        for _ in 0..count {
            world.submit_one(VICTIM);
        }
        world.submit_one(BYSTANDER);
    }

    fn is_over(self, world: &World, adversary: &Adversary<'_>) -> bool {
        let is_costly = world.trace.events() > MAX_EVENTS * u64::from(self.replicas);
        let is_served = world.are_clients_done();
        let has_ended = match self.goal {
            Goal::Turn | Goal::Queue => is_served,
            Goal::Throughput | Goal::SteadyTurn => return false,
            Goal::Clients => is_served && world.now > world.plan.timing.base_timeout * CLIENTS_TIMEOUTS,
            Goal::Read => is_served && adversary.primary_signer(world, adversary.view).is_none(),
            Goal::Views => world.now > world.plan.timing.base_timeout * VIEWS_TIMEOUTS,
        };
        is_costly || has_ended
    }
}

/// Lets each correct client that has its answer pause, and then send another request. `due` holds the tick of each one's next.
fn keep_requesting(world: &mut World, tick: u32, due: &mut [Option<u32>; 2]) {
    for (client, due) in [VICTIM, BYSTANDER].into_iter().zip(due) {
        if due.is_none() && world.clients[client as usize].is_idle() {
            *due = Some(tick + world.rng.below(MAX_PAUSE_TICKS) as u32);
        }
        if due.take_if(|due| *due <= tick).is_some() {
            world.submit_one(client);
        }
    }
}

fn scaled(mut plan: Plan, scale: usize) -> Plan {
    plan.parameters.max_batch_bytes /= scale;
    plan.parameters.max_request_bytes /= scale;
    plan.limits.body_bytes /= scale;
    plan.limits.pending_bytes /= scale;
    plan.min_bandwidth = Bandwidth::new(plan.min_bandwidth.bytes_per_second() / scale as u32);
    plan
}

fn equip(world: &mut World, machines: Machines) {
    if let Some(position) = machines.slow {
        let slow = correct_replica(world, position);
        world.processes[slow as usize].slowness = SLOWNESS;
    }
}

fn correct_replica(world: &World, position: u32) -> u32 {
    let ids: Vec<u32> = world.cores().map(|(id, _)| id).collect();
    ids[position as usize % ids.len()]
}
