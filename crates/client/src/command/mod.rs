//! The code with which PBFT's commands load a client's home and keys, and connect. Its API may change in any release.

#![allow(missing_docs, reason = "an internal module")]

pub mod client_home;
pub mod signing_key;
