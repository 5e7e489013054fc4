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
mod setup;
mod waiting;

pub use binaries::{pbft, pbft_gateway, pbftd, pbftd_with_fail_points};
pub use checks::Agreement;
pub use commands::{get_command, put_command};
pub use hooked_store::HookedStore;
pub use http::{Page, Samples, page};
pub use load::Load;
pub use network::Network;
pub use pbft_crypto::seeded::Rng;
pub use pbft_localnet::{History, Keys, Link, Links};
pub use plan::Plan;
pub use raw_peer::{Frames, RawPeer, frame};
pub use setup::{free_port, rounds, test_rng, write_toml};
pub use waiting::{MAX_WAIT, eventually, eventually_within};
