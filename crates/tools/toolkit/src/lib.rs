//! The code that `pbft`'s commands, benchmarks, demo and live view share: errors and output, clients' homes, local clusters, and
//! observing and diagnosing a cluster.
//!
//! This library is internal to `pbft`, and its API may change in any release.

#![allow(missing_docs, reason = "an internal library")]

pub mod ceremony;
pub mod cluster;
pub mod doctor;
pub mod evidence;
pub mod files;
pub mod link_options;
pub mod observer;
pub mod postings;
pub mod profile;
pub mod progress;
pub mod service_options;
pub mod signals;
pub mod submit_change;
pub mod testnet;
pub mod voters;

pub use pbft_command::{client_home, failure, output, signing_key, store_access, usage};
