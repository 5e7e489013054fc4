//! Measurements with a large state. They take minutes and gigabytes, so they are ignored by default. To print their results:
//!
//! `cargo test --release --package pbft-tests --test large_state -- --ignored --nocapture`
//!
//! `PBFT_STATE_MB` sets the size of the state (default 1024).

// A panic fails the test.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, clippy::arithmetic_side_effects)]
#![allow(clippy::print_stdout, reason = "the results are printed")]

mod open_load;
mod pauses;
mod state_transfer;

use std::time::Duration;

/// The size of each value, in bytes.
const VALUE_BYTES: usize = 1000;

/// The number of keys in a state of the requested size.
fn keys() -> u64 {
    let megabytes = std::env::var("PBFT_STATE_MB").ok().map_or(1024, |text| text.parse().expect("PBFT_STATE_MB is a number"));
    megabytes * 1_000_000 / VALUE_BYTES as u64
}

fn key(number: u64) -> String {
    format!("key {number}")
}

/// A random value, so that no deduplication can shrink the state.
fn value(seed: u64) -> Vec<u8> {
    let mut random = pbft_tests::Rng::new(seed);
    (0..VALUE_BYTES / 8).flat_map(|_| random.next_u64().to_le_bytes()).collect()
}

/// The given percentile of sorted durations.
fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    sorted.get((sorted.len() * percent / 100).min(sorted.len().saturating_sub(1))).copied().unwrap_or_default()
}
