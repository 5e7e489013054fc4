//! The code that every command of a client needs: errors, output, and connecting from a client's home.
//!
//! The trusted `pbft-gateway` builds on it, so it must import neither the daemon nor test networks. This library
//! is internal, and its API may change in any release.

#![allow(missing_docs, reason = "an internal library")]

pub mod client_home;
pub mod failure;
pub mod input;
pub mod output;
pub mod progress;
pub mod signals;
pub mod signing_key;
pub mod store_access;
pub mod usage;
