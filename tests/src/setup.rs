//! The seeds, rounds, ports and files with which a test starts.

use pbft_crypto::seeded::Rng;
use std::net::SocketAddr;
use std::path::Path;

/// A generator seeded from `PBFT_TEST_SEED`, or from `seed` if that is not set. The output of a failed test shows the seed.
pub fn test_rng(seed: u64) -> Rng {
    let seed = std::env::var("PBFT_TEST_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(seed);
    println!("PBFT_TEST_SEED={seed}");
    Rng::new(seed)
}

/// Whether the tests run at their full length and load, as in `.ci/deep`.
pub(crate) fn is_full_run() -> bool {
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
    pbft_admin::ceremony::home::write_toml(path, value).unwrap();
}
