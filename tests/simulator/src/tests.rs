//! Tests of the simulator's public interface: the regression seeds pass, and runs are deterministic.

use crate::{Extent, Fault, Options, run, run_all};

/// The seeds in corpus.txt, each with the failure that it once exposed.
fn corpus() -> Vec<(u64, &'static str)> {
    let lines = include_str!("../corpus.txt").lines().filter(|line| !line.starts_with('#') && !line.is_empty());
    lines.map(|line| line.split_once("  # ").unwrap()).map(|(seed, found)| (seed.parse().unwrap(), found)).collect()
}

#[test]
#[ignore = "runs over thirty seeds"]
fn every_corpus_seed_passes() {
    let seeds = corpus();
    let options = Options::default();
    let threads = std::thread::available_parallelism().unwrap().get();
    let play = |index: u64| run(seeds[index as usize].0, &options, false);
    let summary = run_all(0, Extent::count(seeds.len() as u64), threads, play, |_| true);
    assert_eq!(summary.seeds, seeds.len() as u64);
    let failed = summary.failed.iter().map(|(index, violation)| {
        let (seed, found) = seeds[*index as usize];
        format!("seed {seed} ({found}): {}: {}", violation.invariant.name(), violation.detail)
    });
    let failed: Vec<String> = failed.collect();
    assert!(failed.is_empty(), "{failed:#?}");
}

#[test]
#[ignore = "simulates ten replicas"]
fn r18_an_unfair_primary_of_a_large_cluster_is_replaced() {
    let options = Options { replicas: Some(10), requests: Some(5), ..small(false, false) };
    // Which seeds draw this scenario changes with the simulator and the protocol.
    let is_played = (0..50).any(|seed| {
        let outcome = run(seed, &options, true);
        assert_eq!(outcome.violation, None);
        let after_start = outcome.lines.iter().skip_while(|line| !line.contains("scenario UnfairPrimary")).skip(1);
        after_start.take_while(|line| !line.contains(" scenario ")).any(|line| line.contains("reason: LateRequest"))
    });
    assert!(is_played);
}

/// Options for a short run.
fn small(lies: bool, faults: bool) -> Options {
    let all = Options::default();
    Options {
        replicas: Some(4),
        lies: if lies { all.lies } else { Vec::new() },
        faults: if faults { all.faults } else { [].into() },
        requests: Some(40),
    }
}

#[test]
fn a_seed_gives_the_same_run_with_and_without_a_trace() {
    for seed in [1, 2, 3] {
        let options = small(true, true);
        let (first, again, verbose) = (run(seed, &options, false), run(seed, &options, false), run(seed, &options, true));
        assert_eq!(first, again);
        assert_eq!((first.hash, first.events, &first.violation), (verbose.hash, verbose.events, &verbose.violation));
        assert!(first.lines.is_empty() && verbose.lines.len() as u64 > verbose.events);
    }
}

#[test]
#[ignore = "simulates several runs"]
fn a_different_seed_or_option_gives_a_different_run() {
    let one = run(7, &small(true, true), false).hash;
    assert_ne!(one, run(8, &small(true, true), false).hash);
    assert_ne!(one, run(7, &Options { requests: Some(80), ..small(true, true) }, false).hash);
    assert_ne!(one, run(7, &Options { replicas: Some(5), ..small(true, true) }, false).hash);
}

#[test]
#[ignore = "simulates several runs"]
fn a_cluster_without_lies_or_faults_passes() {
    for seed in 0..4 {
        let outcome = run(seed, &small(false, false), false);
        assert_eq!((outcome.violation, outcome.seed), (None, seed));
    }
}

#[test]
fn fault_names_parse() {
    for fault in Fault::ALL {
        assert_eq!(fault.name().parse(), Ok(fault));
        assert_eq!(Fault::parse_list(fault.name()), Ok([fault].into()));
    }
    assert_eq!(Fault::parse_list("all"), Ok(Fault::ALL.into()));
    assert_eq!(Fault::parse_list("none"), Ok([].into()));
    assert_eq!(Fault::parse_list("crash,loss"), Ok([Fault::Loss, Fault::Crash].into()));
    for wrong in ["", "crash,", "Crash", "crash,all"] {
        assert!(Fault::parse_list(wrong).unwrap_err().to_string().contains("slow-disk"), "{wrong}");
    }
}
