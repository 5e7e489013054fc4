//! The built-in services: a key-value store, and a null service for benchmarks.
//!
//! Services must be deterministic, so this crate uses no clocks, files, threads, randomness or hash maps. To write your own,
//! implement [`pbft_protocol::service::Service`]; `crates/cli/examples/counter.rs` is a short example.

pub mod kv;
pub mod null;
