//! The harness for tests with real replica processes, sockets and disks. It builds on `pbft-localnet` and does not need root.
//!
//! - [`Network`]: a `Cluster` whose files come from a [`Plan`]; kills, pauses and restarts replicas.
//! - [`Links`]: emulated links between the replicas that drop, delay and duplicate datagrams.
//! - [`Load`]: clients that keep reading and writing, and record a [`History`].
//! - [`RawPeer`]: a bare QUIC connection, for sending malformed input.
//!
//! Tests wait for conditions with [`eventually`] instead of sleeping.

// The harness panics on errors, which fails the calling test.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, clippy::arithmetic_side_effects)]

mod binaries;
mod checks;
mod commands;
mod hooked_store;
mod http;
mod load;
mod network;
mod plan;
mod raw_peer;

pub use binaries::{pbft, pbft_gateway, pbftd, pbftd_with_fail_points};
pub use checks::Agreement;
pub use commands::{get_command, put_command};
pub use hooked_store::HookedStore;
pub use http::{Page, Samples, page};
pub use load::Load;
pub use network::Network;
pub use pbft_localnet::{History, Keys, Link, Links};
pub use pbft_random::Rng;
pub use plan::Plan;
pub use raw_peer::{Frames, RawPeer, frame};

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

/// The default limit for every wait. Only a hung test should reach it.
pub const MAX_WAIT: Duration = Duration::from_secs(90);

/// Calls `poll` until it returns a value. Panics after [`MAX_WAIT`], with `condition` in the message.
pub async fn eventually<T>(condition: &str, poll: impl AsyncFnMut() -> Option<T>) -> T {
    eventually_within(MAX_WAIT, condition, poll).await
}

/// Like [`eventually`], with a custom timeout.
pub async fn eventually_within<T>(timeout: Duration, condition: &str, poll: impl AsyncFnMut() -> Option<T>) -> T {
    pbft_localnet::wait_until(timeout, poll).await.unwrap_or_else(|| panic!("timed out waiting for: {condition}"))
}

/// A generator seeded from `PBFT_TEST_SEED`, or from `seed` if that is not set. The output of a failed test shows the seed.
pub fn test_rng(seed: u64) -> Rng {
    let seed = std::env::var("PBFT_TEST_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(seed);
    println!("PBFT_TEST_SEED={seed}");
    Rng::new(seed)
}

/// Whether the tests run at their full length and load, as in `.ci/deep`.
fn is_full_run() -> bool {
    std::env::var_os("PBFT_TEST_FULL").is_some()
}

/// The number of rounds for a test that repeats a fault: `full` if `PBFT_TEST_FULL` is set, and otherwise two.
pub fn rounds(full: usize) -> usize {
    if is_full_run() { full } else { 2 }
}

/// A free loopback address, reserved until this process exits.
pub fn free_port() -> SocketAddr {
    pbft_localnet::free_ports(1).unwrap()[0]
}

/// Writes `value` to `path` as TOML.
pub fn write_toml(path: &Path, value: &impl serde::Serialize) {
    pbft_ceremony::home::write_toml(path, value).unwrap();
}
