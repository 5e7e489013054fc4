//! The inbound path: handshakes, rate limits, signature verification and client queries.

pub mod burst;
pub mod handshake;
pub mod known_evidence;
pub mod queries;
pub mod rate_limit;
pub mod verify;
pub mod verify_budget;
