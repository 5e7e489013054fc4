//! Saves, examines and restores the data of PBFT replicas, and founds a successor cluster.
//!
//! | module | purpose |
//! |---|---|
//! | [`snapshot`] | saves, verifies and restores a backup |
//! | [`backup`] | keeps many backups in one repository |
//! | [`journal`] | reads and checks the journal of a stopped replica |
//! | [`audit`] | compares journals to find replicas that signed conflicting messages |
//! | [`successor`] | rebuilds the state of a cluster that has lost its quorum, and founds a successor |
//! | [`data`] | opens a replica's data directory |
//!
//! A function that executes batches takes the service from its caller, so it works for any service. Nothing here prints.

pub mod audit;
pub mod backup;
pub mod data;
mod error;
pub mod journal;
pub mod snapshot;
pub mod successor;

pub use error::Error;
