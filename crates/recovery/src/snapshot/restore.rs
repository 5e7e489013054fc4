//! Installs a verified backup in a stopped replica's data directory.

use super::backup_file::{Extent, open};
use crate::error::Error;
use pbft_message::Authenticator;
use pbft_node::Home;
use pbft_os::paths::make_folder;
use pbft_replica::{RestoredInto, restore_backup, verify_backup};
use pbft_storage::{FileDisk, Journal};
use std::path::Path;

/// A backup that was restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    /// Its extent.
    pub extent: Extent,
    /// Whether the replica has no journal, and can therefore only rejoin as a learner (R16).
    pub is_learner: bool,
}

/// Verifies a backup, which may come from any replica of the cluster, and installs it in `home`.
pub fn restore(backup: &Path, home: &Home) -> Result<Restored, Error> {
    let contents = verify_backup(open(backup)?, &Authenticator::new(home.genesis.clone()))?;
    let data = home.data();
    make_folder(&data)?;
    let disk = FileDisk::open(&data)?;
    let identity = home.data_identity()?;
    // The journal of a replica that has never started is not bound to a cluster yet.
    Journal::bind(disk.share(), &identity)?;
    let into = restore_backup((disk.share(), disk), &identity, open(backup)?, &contents)?;
    Ok(Restored { extent: Extent::of(&contents), is_learner: into == RestoredInto::NoJournal })
}
