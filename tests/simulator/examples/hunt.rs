//! `hunt FIRST COUNT [twins|accounts|program]`: runs up to COUNT seeds or Twins scenarios from FIRST, on all cores, until one fails.
//!
//! Prints the number of seeds that it took and the violated invariant. Exits with 1 if none failed. The mutation tests use it: see
//! mutants/README.md.

#![allow(clippy::unwrap_used, reason = "a tool for tests")]
use pbft_simulator::{Options, Violation, run, run_accounts, run_program, run_twins};
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let number = |index, default| arguments.get(index).map_or(default, |text: &String| text.parse().unwrap());
    let (first, max): (u64, u64) = (number(0, 0), number(1, 100));
    // A panic is reported as a violation, so the default message is not needed.
    std::panic::set_hook(Box::new(|_| {}));
    let options = Options::default();
    let next = AtomicU64::new(0);
    let end = AtomicU64::new(max);
    let failed: Mutex<BTreeMap<u64, Violation>> = Mutex::default();
    let work = || {
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            if index >= end.load(Ordering::Relaxed) {
                return;
            }
            let seed = first.saturating_add(index);
            let outcome = match arguments.get(2).map(String::as_str) {
                Some("twins") => run_twins(seed, false),
                Some("accounts") => run_accounts(seed, false),
                Some("program") => run_program(seed, false),
                _ => run(seed, &options, false),
            };
            if let Some(violation) = outcome.violation {
                end.fetch_min(index, Ordering::Relaxed);
                failed.lock().unwrap().insert(index, violation);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    // All seeds below the first failure have run, so the result does not depend on the number of cores.
    match failed.into_inner().unwrap().first_key_value() {
        Some((index, violation)) => {
            println!("{} {} {}", index.saturating_add(1), violation.invariant.name(), violation.detail);
            ExitCode::SUCCESS
        }
        None => {
            println!("{max} none");
            ExitCode::FAILURE
        }
    }
}
