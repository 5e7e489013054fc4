//! Scenarios: real cores under a fake clock, network, disk and executor. One program, as each would be compiled for long.

#![allow(
    clippy::arithmetic_side_effects,
    clippy::disallowed_methods,
    clippy::indexing_slicing,
    clippy::unwrap_used,
    clippy::panic,
    reason = "tests"
)]

mod cluster;

mod accountability;
mod amnesia;
mod batching;
mod bounds;
mod catch_up;
mod checkpoints;
mod divergence;
mod missing_bodies;
mod normal_case;
mod progress;
mod restarts;
mod slow_primary;
mod suspicion;
mod view_change;
