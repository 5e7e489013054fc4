//! Keeps many backups in one repository: a directory, or a bucket of S3-compatible storage.
//!
//! A backup directory of `pbft snapshot save` is stored file by file. `objects/` holds the files, encrypted if there are recipients,
//! and `backups/` holds a manifest for each backup. Backups share the objects of their common chunks. The storage is not trusted:
//! whoever restores a backup checks its certificates against the genesis.
//!
//! This library is internal to `pbft`, and its API may change in any release.

#![allow(missing_docs, reason = "an internal library")]

mod check;
mod encryption;
mod fetch;
mod inventory;
mod manifest;
mod object;
mod repository;
mod retention;
mod scratch;
mod storage;

pub use encryption::Recipient;
pub use fetch::{FetchOptions, Local};
pub use manifest::Description;
pub use repository::Repository;
pub use retention::Retention;
pub use scratch::scratch_directory;
