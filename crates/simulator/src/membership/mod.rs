//! Runs in which the membership changes (R22), amid crashes, lost messages, isolated replicas and a liar.
//!
//! The world of the other runs identifies a replica by its id, which means nothing across epochs. This one identifies it by its
//! key. It runs the same real components: the core, the journal, recovery, execution, routing and the client's session.

mod attacks;
mod checks;
mod clients;
mod machine;
mod operator;
mod service;
mod world;

use crate::checks::{Invariant, Violation};
use crate::run::Outcome;
use std::panic::{AssertUnwindSafe, catch_unwind};
use world::World;

/// Runs one seed with changes of membership. With `verbose`, the outcome includes a readable trace.
pub fn run_membership(seed: u64, verbose: bool) -> Outcome {
    let mut world = World::new(seed, verbose);
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| world.run())) {
        let detail = panic.downcast_ref::<String>().cloned().unwrap_or_else(|| "panic without a message".to_owned());
        world.checks.violation.get_or_insert(Violation { invariant: Invariant::NoPanic, detail });
    }
    let (hash, events) = (world.trace.hash(), world.trace.events());
    Outcome { seed, hash, events, violation: world.checks.violation, lines: world.trace.into_lines() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn r22_changes_are_safe_and_live_and_the_seeds_reach_every_risky_situation() {
        let mut reached = BTreeSet::new();
        for seed in 0..16 {
            let mut world = World::new(seed, false);
            world.run();
            assert_eq!(world.checks.violation, None, "seed {seed}");
            reached.append(&mut world.checks.reached);
        }
        assert_eq!(reached, checks::Situation::ALL.into());
    }

    #[test]
    fn the_same_seed_gives_the_same_run() {
        assert_eq!(run_membership(3, false), run_membership(3, false));
    }
}
