//! The reference model of the store's keys, against which tests, the simulator and the demo check results.
//!
//! It shares only the types and the size checks of operations with [`KeyValueStore`](super::KeyValueStore), and is written for
//! clarity, not speed. It has no history, leases, rights or quota: the simulator keeps those around it.

mod commands;
mod keys;
mod operations;

pub use commands::Surroundings;
pub use keys::Model;
