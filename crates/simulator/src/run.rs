//! Runs one seed: first a phase with faults, then the liveness checks, the scripted scenarios and the audit.

use crate::checks::{Invariant, Violation};
use crate::options::Options;
use crate::plan::Plan;
use crate::world::World;
use crate::world::event::Event;
use crate::world::trace::Trace;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

/// The result of one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The seed, or the index of the Twins scenario.
    pub seed: u64,
    /// The trace hash, which is equal for identical runs.
    pub hash: u64,
    /// The number of events simulated.
    pub events: u64,
    /// The first violation of an invariant, if any.
    pub violation: Option<Violation>,
    /// The readable trace. It is empty unless the run was verbose.
    pub lines: Vec<String>,
}

/// Runs one seed to its end. With `verbose`, the outcome includes a readable trace.
pub fn run(seed: u64, options: &Options, verbose: bool) -> Outcome {
    let plan = Plan::draw(seed, options);
    let ids: Vec<u32> = (0..plan.replicas).collect();
    let faulty = plan.faulty();
    let mut world = World::new(seed, plan, &ids, |id| faulty.contains(&id), verbose);
    run_catching_panics(seed, &mut world, run_phases)
}

/// Runs `phases` on a world and collects the outcome. A panic is reported as a violation.
pub fn run_catching_panics(seed: u64, world: &mut World, phases: impl FnOnce(&mut World)) -> Outcome {
    let ended = catch_unwind(AssertUnwindSafe(|| phases(world)));
    if let Err(panic) = ended {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        world.checker.fail(Invariant::NoPanic, || text.unwrap_or_else(|| "panic without a message".to_owned()));
    }
    let violation = world.checker.violation().cloned();
    let trace = std::mem::replace(&mut world.trace, Trace::new(false));
    Outcome { seed, hash: trace.hash(), events: trace.events(), violation, lines: trace.into_lines() }
}

/// Runs all phases of a seeded run.
pub fn run_phases(world: &mut World) {
    world.checker.check_limits();
    world.checker.check_collusion();
    start_all(world);
    world.run_with_faults(world.plan.safety);
    world.heal();
    world.expect_trickler_replaced();
    world.check_liveness();
    world.expect_evidence_everywhere();
    world.run_idle_checks_and_scenarios();
    world.expect_accurate_audit();
}

/// Schedules the start of all replicas, clients and faults.
pub fn start_all(world: &mut World) {
    world.trace.note(Duration::ZERO, || format!("{:#?}", world.plan));
    world.apply_outages();
    for process in 0..world.processes.len() as u32 {
        let delay = world.rng.micros(0, 20_000);
        world.schedule(delay, Event::Start { process });
    }
    for client in 0..world.clients.len() as u32 {
        world.schedule(Duration::from_millis(30), Event::Submit { client });
        world.clients[client as usize].submit_scheduled = true;
    }
    if !world.plan.safety.is_zero() {
        world.schedule(Duration::from_millis(100), Event::InjectFault);
    }
    world.schedule_replica_faults();
}

impl World {
    /// Runs the fault phase until `end`, or until all requests have been answered.
    fn run_with_faults(&mut self, end: Duration) {
        while !self.are_clients_done() && self.step(end) {
            self.inspect_periodically();
        }
    }

    /// Lets a healthy cluster go idle, checks it, and runs some scripted scenarios.
    fn run_idle_checks_and_scenarios(&mut self) {
        if self.is_healthy() {
            self.network.restore_links();
            self.clients.iter_mut().filter(|client| client.lies).for_each(|client| client.remaining = 0);
            self.settle();
            self.expect_idle();
            self.expect_snapshots();
            self.run_scenarios();
        }
    }
}
