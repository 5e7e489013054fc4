//! Runs in which gateways use the store's history, watches, leases and locks (R25, R26), amid faults and f liars.
//!
//! `recorder` notes what the store does, `oracle` compares that with the reference `model`, and `watch` and `contender` are the
//! parts of a gateway. [`Invariant`](crate::Invariant) is a released type and cannot gain variants, so the detail of a violation
//! starts with the broken [`Property`](property::Property).

mod commands;
mod contender;
mod coverage;
mod gateways;
mod liars;
mod locks;
mod model;
mod oracle;
mod property;
mod recorder;
mod watch;

use crate::cluster::{World, genesis};
use crate::run::Outcome;
use gateways::{GATEWAYS, Gateways};
use pbft_message::{Parameters, ServiceSettings};
use pbft_random::Rng;
use std::time::Duration;

/// Runs one seed with watches, leases and locks. With `verbose`, the outcome includes a readable trace.
pub fn run_store(seed: u64, verbose: bool) -> Outcome {
    draw_world(seed, verbose).into_outcome(seed, run_phases)
}

fn draw_world(seed: u64, verbose: bool) -> World<Gateways> {
    let mut rng = Rng::new(seed);
    let (replicas, checkpoint_interval) = (rng.pick(&[4, 4, 4, 4, 5, 7]), rng.pick(&[4, 8]));
    let parameters = Parameters { checkpoint_interval, log_window: 16, requests_in_flight: 16, ..Parameters::default() };
    let mut genesis = genesis("store", replicas, 1 + GATEWAYS as u32, parameters);
    genesis.service.buckets = 4;
    genesis.set_service_settings(ServiceSettings { version: if seed % 5 == 4 { 2 } else { 3 }, ..ServiceSettings::default() });
    // Most lies need a primary, so the liars lead the first or the second view.
    let first_liar = rng.pick(&[0, 0, 0, 1]);
    let liars: Vec<u32> = (first_liar..).take(if rng.percent(90) { genesis.max_faulty() } else { 0 }).collect();
    let mut world = World::new(Gateways::new(genesis.service.clone()), genesis, &liars, rng, verbose);
    // A removal could leave two liars among fewer than seven replicas.
    if liars.len() > 1 || world.rng.percent(70) {
        world.changes_left = 0;
    }
    let max_skew = Duration::from_millis(world.rng.pick(&[0, 100, 400, 1_000]));
    world.skew_clocks(max_skew);
    world
}

fn run_phases(world: &mut World<Gateways>) {
    world.start_all();
    // Faults soon depose a lying primary, so some runs have none.
    let end = if world.rng.percent(35) { Duration::ZERO } else { world.rng.micros(3_000_000, 12_000_000) };
    while world.step(end) {}
    world.workload.healed_at = Some(world.now);
    world.heal();
    let coverage = &world.workload.coverage;
    world.trace.note(world.now, || format!("the run has covered {coverage:?}"));
}

#[cfg(test)]
mod tests {
    use super::*;
    use coverage::Coverage;

    #[test]
    fn r25_r26_watches_leases_and_locks_are_safe_and_the_seeds_reach_every_risky_situation() {
        let run = |seed| {
            let mut world = draw_world(seed, false);
            run_phases(&mut world);
            assert_eq!(world.checks.violation, None, "seed {seed}");
            (world.workload.coverage, world.checks.transfers, world.checks.chain.epoch().0)
        };
        let runs: Vec<_> = (4..8).map(run).collect();
        let is_reached = |count: fn(&Coverage) -> u64| runs.iter().any(|(coverage, ..)| count(coverage) > 0);
        assert!(is_reached(|coverage| coverage.false_pages), "no liar sent false events");
        assert!(is_reached(|coverage| coverage.split_revisions), "no page ended within a revision");
        assert!(is_reached(|coverage| coverage.compacted_watches), "no watch was told of a compaction");
        assert!(is_reached(|coverage| coverage.late_renewals), "no renewal came too late");
        assert!(is_reached(|coverage| coverage.renewals_at_false_time), "no primary dated a renewal falsely");
        assert!(runs.iter().any(|(_, transfers, _)| *transfers > 0), "no replica fetched a state");
        assert!(runs.iter().any(|(.., epoch)| *epoch > 0), "the membership never changed");
    }

    #[test]
    fn the_same_seed_gives_the_same_run() {
        assert_eq!(run_store(5, false), run_store(5, false));
    }
}
