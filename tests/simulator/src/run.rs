//! Runs one seed: first a phase with faults, then the liveness checks, the scripted scenarios and the audit.

use crate::checks::{Invariant, Situation, Violation};
use crate::options::Options;
use crate::plan::{Plan, Workload};
use crate::world::event::Event;
use crate::world::trace::Trace;
use crate::world::{TICK, World};
use pbft_message::Epoch;
use std::collections::BTreeSet;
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
    run_catching_panics(seed, &mut draw_world(Workload::Any, seed, options, verbose), run_phases)
}

/// Like [`run()`] with the default options, but the operators always make several changes (R22).
pub fn run_membership(seed: u64, verbose: bool) -> Outcome {
    run_catching_panics(seed, &mut draw_world(Workload::Membership, seed, &Options::default(), verbose), run_phases)
}

/// Like [`run()`] with the default options, but gateways always use watches, leases and locks, and for longer (R25, R26).
pub fn run_store(seed: u64, verbose: bool) -> Outcome {
    run_catching_panics(seed, &mut draw_world(Workload::Store, seed, &Options::default(), verbose), run_phases)
}

/// Like [`run()`] with the default options, but hostile accounts send anything while the policy changes (R28, R29).
pub fn run_accounts(seed: u64, verbose: bool) -> Outcome {
    run_catching_panics(seed, &mut draw_world(Workload::Accounts, seed, &Options::default(), verbose), run_phases)
}

/// Like [`run()`] with the default options, but the replicas run a service program, a ledger, instead of the store.
pub fn run_program(seed: u64, verbose: bool) -> Outcome {
    run_catching_panics(seed, &mut draw_world(Workload::Program, seed, &Options::default(), verbose), run_phases)
}

/// Runs one seed of a workload with the default options, and also returns the rare situations that it reached.
pub fn run_with_situations(workload: Workload, seed: u64) -> (Outcome, BTreeSet<Situation>) {
    let mut world = draw_world(workload, seed, &Options::default(), false);
    (run_catching_panics(seed, &mut world, run_phases), world.situations.reached())
}

pub fn draw_world(workload: Workload, seed: u64, options: &Options, verbose: bool) -> World {
    let plan = Plan::draw_for(workload, seed, options);
    let ids: Vec<u32> = (0..plan.replicas).collect();
    let faulty = plan.faulty();
    World::new(seed, plan, &ids, |id| faulty.contains(&id), verbose)
}

/// Runs `phases` on a world and collects the outcome. A panic is reported as a violation.
pub fn run_catching_panics(seed: u64, world: &mut World, phases: impl FnOnce(&mut World)) -> Outcome {
    let ended = catch_unwind(AssertUnwindSafe(|| phases(world)));
    if let Err(panic) = ended {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        world.verdict.fail(Invariant::NoPanic, || text.unwrap_or_else(|| "panic without a message".to_owned()));
    }
    let violation = world.verdict.violation().cloned();
    let trace = std::mem::replace(&mut world.trace, Trace::new(false));
    Outcome { seed, hash: trace.hash(), events: trace.events(), violation, lines: trace.into_lines() }
}

/// Runs all phases of a seeded run.
pub fn run_phases(world: &mut World) {
    let checker = world.checkers.of(Epoch(0));
    checker.check_domain();
    checker.check_limits();
    checker.check_collusion();
    checker.check_new_view_rule(&mut world.rng.clone());
    world.sample_one_disk();
    start_all(world);
    world.run_with_faults(world.plan.safety);
    world.heal();
    world.expect_trickler_replaced();
    world.check_liveness();
    world.expect_evidence_everywhere();
    world.salvage_with_learners();
    world.run_idle_checks_and_scenarios();
    world.expect_accurate_audit();
    if world.plan.activities.has_program {
        return world.salvage_some_disks();
    }
    world.exercise_store();
    world.history.reference.store.check_compactions();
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
    if world.plan.activities.needs_ticks() {
        world.schedule(TICK, Event::Tick);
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
            // The scenarios time single requests, and need sessions that know only this epoch's views.
            (self.plan.activities.has_queries, self.plan.activities.salvages) = (false, false);
            for client in &mut self.clients {
                client.coalesces = false;
                client.operations.may_hang = false;
                if client.session.chain().epoch() > Epoch(0) && client.is_idle() {
                    client.restart(&self.authenticator, self.plan.min_bandwidth);
                }
            }
            self.settle();
            self.expect_idle();
            self.expect_snapshots();
            self.run_scenarios();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_services::kv::NEWEST_STORE_VERSION;
    use pbft_storage::FetchedChunks;

    /// Default seeds that together reach every situation but those below. The example `situations` prints a new list.
    const COVERING_SEEDS: &[u64] = &[1123, 1124, 1129, 1145, 1150, 1173, 1190, 1201, 1233, 1293, 1297, 1776];
    /// This has a test of its own.
    const RAREST: Situation = Situation::TransferRemovalFails;
    /// These are frequent only among changes of the membership.
    const DURING_CHANGES: [Situation; 4] = [
        Situation::ViewChangeWhileEpochEnds,
        Situation::CrashBeforeHandOffIsDurable,
        Situation::CrashBeforeFirstVote,
        Situation::RequestAboveNewLimit,
    ];
    /// Only every fourth seed of the workload `Membership` can reach these.
    const OF_ORGANISATIONS: [Situation; 4] = [
        Situation::OrganisationAdmitted,
        Situation::OrganisationExpelled,
        Situation::OrganisationReplaced,
        Situation::OrganisationRefused,
    ];
    /// This is frequent only in the store's workload.
    const IN_THE_STORE: Situation = Situation::WatchWithinRevision;
    /// This depends on the exact timing of a run, and no seed is known for it.
    const UNCOVERED: Situation = Situation::LearnerSkipsEpoch;

    /// Runs seeds that must pass, and together reach all of `wanted`.
    fn expect_reached(workload: Workload, seeds: &[u64], wanted: &[Situation]) {
        let mut missing: BTreeSet<Situation> = wanted.iter().copied().collect();
        for &seed in seeds {
            let (outcome, reached) = run_with_situations(workload, seed);
            assert_eq!(outcome.violation, None, "seed {seed}");
            missing = &missing - &reached;
        }
        assert!(missing.is_empty(), "{seeds:?} no longer reach {missing:?}: find new seeds with the example `situations`");
    }

    #[test]
    fn r21_r22_r25_r26_r27_r28_r29_r33_the_invariants_hold_in_risky_situations() {
        let elsewhere = [&[RAREST, IN_THE_STORE, UNCOVERED][..], &DURING_CHANGES, &OF_ORGANISATIONS].concat();
        let wanted: Vec<Situation> = Situation::ALL.iter().copied().filter(|situation| !elsewhere.contains(situation)).collect();
        expect_reached(Workload::Any, COVERING_SEEDS, &wanted);
    }

    #[test]
    fn r22_the_invariants_hold_in_the_risky_moments_of_a_change() {
        expect_reached(Workload::Membership, &[67, 70, 93, 97], &DURING_CHANGES);
    }

    #[test]
    #[ignore = "a long scenario"]
    fn r22_an_organisation_changes_whole_or_not_at_all_despite_restarts_and_state_transfers() {
        let mut missing = BTreeSet::from(OF_ORGANISATIONS);
        missing.extend([Situation::RestartInLaterEpoch, Situation::StateFetchedInLaterEpoch]);
        for seed in (1..120).step_by(4) {
            let (outcome, reached) = run_with_situations(Workload::Membership, seed);
            assert_eq!(outcome.violation, None, "seed {seed}");
            if OF_ORGANISATIONS.iter().any(|situation| reached.contains(situation)) {
                missing = &missing - &reached;
            }
            if missing.is_empty() {
                return;
            }
        }
        panic!("no seed reaches {missing:?}");
    }

    #[test]
    fn r25_a_page_of_events_may_end_within_a_revision() {
        expect_reached(Workload::Store, &[12], &[IN_THE_STORE]);
    }

    #[test]
    #[ignore = "a long scenario"]
    fn r22_a_retired_replica_restarts_with_new_keys() {
        expect_reached(Workload::Membership, &[0, 4], &[Situation::KeysRotated]);
    }

    #[test]
    fn a_program_gives_the_results_of_sequential_calls_despite_a_liar_crashes_and_a_state_transfer() {
        let outcome = run_program(97, true);
        assert_eq!(outcome.violation, None);
        for event in ["strategy: FalseReporter", "crashes", "installed the state"] {
            assert!(outcome.lines.iter().any(|line| line.contains(event)), "the seed no longer has `{event}`: find another");
        }
    }

    #[test]
    fn a_disk_may_fail_while_recovery_removes_a_finished_transfer() {
        let mut world = World::new(0, Plan::calm(4), &[0, 1, 2, 3], |_| false, false);
        world.healed = true;
        start_all(&mut world);
        // Each round fails a later operation of the recovery.
        for operations in 0..20 {
            world.run_until(world.now + TICK * 4);
            world.crash(3);
            let disk = world.processes[3].disk.clone();
            FetchedChunks::new(disk.clone()).open(0).unwrap();
            disk.fail_after(operations);
            world.start(3);
            disk.clear_failure();
        }
        world.check_liveness();
        assert_eq!(world.verdict.violation(), None);
        assert!(world.situations.reached().contains(&Situation::TransferRemovalFails));
    }

    #[test]
    fn most_seeds_run_the_newest_versions_and_some_combine_everything() {
        let plans: Vec<Plan> = (0..1000).map(|seed| Plan::draw(seed, &Options::default())).collect();
        let count = |matches: fn(&Plan) -> bool| plans.iter().filter(|plan| matches(plan)).count();
        assert!(count(|plan| plan.activities.store.version == NEWEST_STORE_VERSION) > 600);
        assert!(count(|plan| plan.activities.store.version == 1 && plan.activities.changes > 0) > 20);
        assert!(count(|plan| plan.activities.has_accounts) > 50);
        let does_everything = |plan: &Plan| {
            let (activities, is_lying) = (&plan.activities, !plan.liars.is_empty());
            is_lying && plan.trouble.crash > 0 && activities.changes > 0 && activities.gateways > 0 && activities.has_queries
        };
        assert!(count(does_everything) > 0);
    }

    #[test]
    #[ignore = "simulates several runs"]
    fn the_same_seed_of_a_workload_gives_the_same_run() {
        assert_eq!(run_membership(3, false), run_membership(3, false));
        assert_eq!(run_store(5, false), run_store(5, false));
    }
}
