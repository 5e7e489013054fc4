//! Creates and starts the test networks of `pbft`'s commands.

#![allow(missing_docs, reason = "an internal library")]

pub mod cluster;
pub mod link_options;
pub mod network;
