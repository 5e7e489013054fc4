//! Creates and starts the test networks of `pbft`'s commands.

pub mod cluster;
pub mod command;
pub mod link_options;
pub mod network;
