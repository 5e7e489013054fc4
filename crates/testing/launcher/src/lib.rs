//! The commands of `pbft` that launch test networks and liars. It is the only testing crate that `pbft` imports.
//!
//! `devnet`, `testnet`, `byzantine` and `sim` are one command each, and `demo` and `bench` come from crates of their own. `control`
//! injects faults into a running devnet, for `pbft devnet lie` and the live view, and `trace` connects the devnet to its replicas.
//!
//! This library is internal to `pbft`, and its API may change in any release.

#![allow(missing_docs, reason = "an internal library")]

mod byzantine;
mod control;
mod devnet;
mod hints;
mod sim;
mod testnet;
mod trace;

pub use byzantine::Byzantine;
pub use devnet::Devnet;
pub use pbft_bench::Bench;
pub use pbft_demo::Demo;
pub use sim::Sim;
pub use testnet::Testnet;
