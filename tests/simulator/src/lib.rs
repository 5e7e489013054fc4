//! A deterministic simulator for a whole cluster. See docs/internals/testing.md.
//!
//! It runs the daemon's real replica, journal, executor, service and client session. One seed determines time, network, disks,
//! crashes and Byzantine behaviour. [`run()`] runs one seed and is the place to start reading: `plan` draws the configuration,
//! `world` simulates the cluster, `clients` and `operators` use and change it, `faults` disturbs it, `checks` verifies invariants
//! after each event, and `scenarios` tests the cluster once the faults have stopped. `twins` replaces random faults with enumerated
//! partitions, and `delay` with an adversary that searches for the longest wait. `program` is a ledger that some runs
//! replicate instead of the store.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    reason = "the simulator is a test, so it may panic"
)]
#![allow(clippy::cast_possible_truncation)]

mod campaign;
mod checks;
mod clients;
mod delay;
mod faults;
mod genesis;
mod operators;
mod options;
mod plan;
mod program;
mod run;
mod scenarios;
mod service;
#[cfg(test)]
mod tests;
mod twins;
mod world;

pub use campaign::{Extent, Summary, run_all};
pub use checks::{Invariant, Situation, Violation};
pub use delay::{Delays, Throughput, WorstSchedule, search_delay};
pub use options::{Fault, Options, UnknownFault};
pub use plan::Workload;
pub use run::{Outcome, run, run_accounts, run_membership, run_program, run_store, run_with_situations};
pub use twins::run_twins;
