//! Everything before a replica runs: command line, configuration, home directory, recovery and runtime.

pub mod arguments;
pub mod config;
pub mod held_ports;
pub mod home;
pub mod home_error;
pub mod keys;
pub mod membership;
pub mod open_files;
pub mod pairing;
mod promotion;
pub mod recovery;
pub mod rejoin;
pub mod routes;
pub mod runtime;
pub mod safe_range;
pub mod signer;
pub mod signer_times;
pub mod tcp;
pub mod transport;
pub mod warnings;
