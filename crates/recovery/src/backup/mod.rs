//! Keeps many backups in one repository: a directory, or a bucket of S3-compatible storage.
//!
//! A backup directory of `pbft snapshot save` is stored file by file. `objects/` holds the files, encrypted if there are recipients,
//! and `backups/` holds a manifest for each backup. Backups share the objects of their common chunks. The storage is not trusted:
//! whoever restores a backup checks its certificates against the genesis.
//!
//! | item | purpose |
//! |---|---|
//! | [`Staging`] | saves and verifies a local backup of a replica |
//! | [`Repository`] | stores that backup and removes the expired ones; lists and checks backups |
//! | [`Fetch`] | copies a backup out of a repository, for [`snapshot`](crate::snapshot) to read |
//! | [`with_metrics`] | reports the result of a run to Prometheus |
//!
//! Nothing here prints or handles signals. See [`pbft_os::remove_temporaries`] for the decrypted files of an interrupted fetch.
//!
//! A timer runs backups as a command, so the daemon links no client for the storage and holds none of its credentials.

mod check;
mod encryption;
mod error;
mod fetch;
mod inventory;
mod manifest;
mod metrics;
mod object;
mod repository;
mod retention;
mod staging;
mod storage;
mod store;

pub use encryption::Recipient;
pub use error::{Defect, Error};
pub use fetch::{Fetch, Fetched};
pub use manifest::Description;
pub use metrics::with_metrics;
pub use repository::Repository;
pub use retention::Retention;
pub use staging::{Staged, Staging};
pub use store::Stored;
