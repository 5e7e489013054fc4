//! The inbound path: handshakes, rate limits, signature verification and client queries.

pub mod burst;
pub mod clients;
pub mod context;
pub mod handshake;
pub mod known_evidence;
pub mod known_views;
pub mod peer_limits;
pub mod queries;
pub mod rate_limit;
pub mod relays;
pub mod replicas;
pub mod runner;
pub mod verifier;
pub mod verify_budget;
