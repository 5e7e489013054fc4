//! `situations FIRST COUNT [membership|store]`: runs COUNT seeds from FIRST on all cores, and prints how many reach each rare
//! situation, and the shortest that does. The last argument selects a workload in which some situations are far more frequent.
//!
//! It also prints a few short seeds that together reach them all, for `COVERING_SEEDS` in src/run.rs.

#![allow(clippy::unwrap_used, reason = "a tool for tests")]
use pbft_simulator::{Extent, Situation, Workload, run_all, run_with_situations};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

struct Run {
    events: u64,
    situations: BTreeSet<Situation>,
}

/// Repeatedly takes the seed with the fewest events for each situation that it adds.
fn covering_seeds(runs: &BTreeMap<u64, Run>) -> BTreeSet<u64> {
    let mut seeds = BTreeSet::new();
    let mut covered = BTreeSet::new();
    loop {
        let cost = |run: &Run| run.events.checked_div(run.situations.difference(&covered).count() as u64);
        let useful = runs.iter().filter(|(_, run)| cost(run).is_some());
        let Some((seed, run)) = useful.min_by_key(|(_, run)| cost(run)) else { break };
        seeds.insert(*seed);
        covered.extend(&run.situations);
    }
    // Later choices may have made earlier ones needless.
    for seed in seeds.clone() {
        let others = runs.iter().filter(|(other, _)| **other != seed && seeds.contains(other));
        if covered == others.flat_map(|(_, run)| run.situations.clone()).collect() {
            seeds.remove(&seed);
        }
    }
    seeds
}

fn main() {
    let number = |index, default| std::env::args().nth(index).map_or(default, |text| text.parse().unwrap());
    let workload = match std::env::args().nth(3).as_deref() {
        None => Workload::Any,
        Some("membership") => Workload::Membership,
        Some("store") => Workload::Store,
        Some(other) => return eprintln!("{other} is no workload: give membership, store or nothing"),
    };
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let reached: Mutex<BTreeMap<u64, Run>> = Mutex::default();
    let run = |seed| {
        let (outcome, situations) = run_with_situations(workload, seed);
        reached.lock().unwrap().insert(seed, Run { events: outcome.events, situations });
        outcome
    };
    let summary = run_all(number(1, 0), Extent::count(number(2, 1000)), threads, run, |_| true);
    let reached = reached.into_inner().unwrap();
    for situation in Situation::ALL {
        let reaching = reached.iter().filter(|(_, run)| run.situations.contains(situation));
        let shortest = reaching.clone().min_by_key(|(_, run)| run.events).map(|(seed, _)| seed.to_string());
        println!("| {} | {} | {} |", situation.description(), reaching.count(), shortest.unwrap_or_default());
    }
    println!("const COVERING_SEEDS: &[u64] = &{:?};", Vec::from_iter(covering_seeds(&reached)));
    for (seed, violation) in &summary.failed {
        println!("seed {seed} fails: {}: {}", violation.invariant.name(), violation.detail);
    }
    println!("{} seeds, {:.1} a second on {threads} threads", summary.seeds, summary.seeds_per_second());
}
