//! Runs in which the membership changes (R22), amid crashes, lost messages, isolated replicas and a liar.

mod increments;
mod service;

use crate::cluster::{World, genesis};
use crate::run::Outcome;
use increments::Increments;
use pbft_message::Parameters;
use pbft_random::Rng;

/// The number of clients. The first submits changes, and the others increments.
const CLIENTS: u32 = 3;

/// Runs one seed with changes of membership. With `verbose`, the outcome includes a readable trace.
pub fn run_membership(seed: u64, verbose: bool) -> Outcome {
    draw_world(seed, verbose).into_outcome(seed, run_phases)
}

fn draw_world(seed: u64, verbose: bool) -> World<Increments> {
    let mut rng = Rng::new(seed);
    let (replicas, checkpoint_interval) = (rng.pick(&[4, 4, 4, 5, 6]), rng.pick(&[1, 2, 4, 8]));
    let parameters = Parameters { checkpoint_interval, log_window: 16, requests_in_flight: 4, ..Parameters::default() };
    let liar = rng.percent(70).then(|| rng.below(replicas.into()) as u32);
    let genesis = genesis("membership", replicas, CLIENTS, parameters);
    World::new(Increments::new(CLIENTS as usize), genesis, liar.as_slice(), rng, verbose)
}

fn run_phases(world: &mut World<Increments>) {
    world.start_all();
    let end = world.rng.micros(4_000_000, 12_000_000);
    while world.changes_left > 0 && world.step(end) {}
    let end = world.now + world.rng.micros(0, 1_000_000);
    while world.step(end) {}
    world.heal();
    Increments::expect_exact_counts(world);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Situation;
    use std::collections::BTreeSet;

    #[test]
    fn r22_changes_are_safe_and_live_and_the_seeds_reach_every_risky_situation() {
        let mut reached = BTreeSet::new();
        for seed in 0..16 {
            let mut world = draw_world(seed, false);
            run_phases(&mut world);
            assert_eq!(world.checks.violation, None, "seed {seed}");
            reached.append(&mut world.checks.reached);
        }
        assert_eq!(reached, Situation::ALL.into());
    }

    #[test]
    fn r27_a_receipt_is_obtained_if_attestations_arrive_before_their_hand_off() {
        assert_eq!(run_membership(37, false).violation, None);
    }

    #[test]
    fn r21_a_lying_primary_may_force_reads_to_be_ordered() {
        // This seed draws a primary that races the window. About one schedule in twenty then keeps the backups behind.
        let forces_ordering = |schedule| {
            let mut world = draw_world(194, false);
            world.rng = Rng::new(schedule);
            run_phases(&mut world);
            assert_eq!(world.checks.violation, None, "schedule {schedule}");
            world.clients.iter().all(|client| !client.has_read_when_healed)
        };
        assert!((0..200).any(forces_ordering), "a schedule must reach this situation");
    }

    #[test]
    fn the_same_seed_gives_the_same_run() {
        assert_eq!(run_membership(3, false), run_membership(3, false));
    }
}
