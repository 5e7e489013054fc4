//! Scenario tests: real replica cores on a fake clock, network, disk and executor. They form one binary to save compile time.

#![allow(clippy::arithmetic_side_effects, clippy::indexing_slicing, clippy::unwrap_used, clippy::panic, reason = "tests")]

mod cluster;

mod accountability;
mod amnesia;
mod assertions;
mod batching;
mod bounds;
mod catch_up;
mod checkpoints;
mod declining;
mod delay_bound;
mod divergence;
mod epoch_switch;
mod fast_path;
mod faulty_clients;
mod fetches;
mod lagging;
mod large_bodies;
mod missing_bodies;
mod normal_case;
mod old_protocols;
mod overload;
mod padding;
mod progress;
mod reported_votes;
mod restarts;
mod rotation;
mod skipping;
mod slow_primary;
mod suspicion;
mod timeouts;
mod view_change;
mod window;
mod wishes;
