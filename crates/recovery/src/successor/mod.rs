//! Founds the successor of a cluster that has lost more than f replicas (R22).
//!
//! 1. [`Recovery::begin`] prepares the output directory, and [`Recovery::add`] reads each surviving journal or backup.
//! 2. [`Recovery::finish`] rebuilds the newest state that they prove.
//! 3. Advance any counter whose values must not be issued twice, through [`Recovered::service_mut`]. For the key-value store,
//!    [`raise_revision`] does that.
//! 4. [`Recovered::plan`] gives the state its new replicas, and [`Plan::write`] writes the files for them and for the operators.
//! 5. If signatures were missing then, [`write_genesis`] completes the files once the operators have signed the proposal.

mod cluster_file;
mod loss;
mod plan;
mod revision;
mod sources;
mod work_files;

pub use cluster_file::NewReplica;
pub use loss::{Source, describe_loss};
pub use plan::{Plan, Recovered, Successor, write_genesis};
pub use revision::{RaisedRevision, raise_revision};
pub use sources::Recovery;
