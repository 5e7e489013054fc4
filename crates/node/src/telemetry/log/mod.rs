//! The log lines that describe a replica's events.

pub mod events;
pub mod signer;
pub mod stalls;
