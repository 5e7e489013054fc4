//! Saves, verifies and restores a backup: a replica's newest stable state and all later batches, with their certificates.
//!
//! A backup is a file, or a directory to which a later save adds only what is new.

pub(crate) mod backup_file;
mod destination;
mod freshness;
mod restore;
mod save;
mod verify;

pub use backup_file::{Extent, open};
pub use freshness::Replica;
pub use restore::{Restored, restore};
pub use save::{Saved, save};
pub use verify::{Verified, check_epoch, verify};
