//! `situations FIRST COUNT`: runs COUNT default seeds from FIRST on all cores, and prints how many reach each rare situation.

#![allow(clippy::unwrap_used, reason = "a tool for tests")]
use pbft_simulator::{Extent, Options, Situation, run_all, run_with_situations};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

fn main() {
    let number = |index, default| std::env::args().nth(index).map_or(default, |text| text.parse().unwrap());
    let (options, threads) = (Options::default(), std::thread::available_parallelism().map_or(1, usize::from));
    let reached: Mutex<BTreeMap<u64, BTreeSet<Situation>>> = Mutex::default();
    let run = |seed| {
        let (outcome, situations) = run_with_situations(seed, &options);
        reached.lock().unwrap().insert(seed, situations);
        outcome
    };
    let summary = run_all(number(1, 0), Extent::count(number(2, 1000)), threads, run, |_| true);
    let reached = reached.into_inner().unwrap();
    for situation in Situation::ALL {
        println!("| {} | {} |", situation.description(), reached.values().filter(|all| all.contains(situation)).count());
    }
    for (seed, violation) in &summary.failed {
        println!("seed {seed} fails: {}: {}", violation.invariant.name(), violation.detail);
    }
    println!("{} seeds, {:.1} a second on {threads} threads", summary.seeds, summary.seeds_per_second());
}
