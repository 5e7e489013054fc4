//! The manifest of one backup. It is not encrypted, so that old backups can be removed without the key.

use crate::backup::object::Object;
use pbft_admin::ceremony::ClusterFile;
use pbft_crypto::Digest;
use pbft_replica::BACKUP_FILE;
use pbft_storage::{CHUNK_DIRECTORY, is_chunk_file};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::SystemTime;

pub const FORMAT: u32 = 1;
/// Enough for a million files.
pub const MAX_BYTES: u64 = 256 << 20;
/// The public files of the home that are stored with each backup, for the day when every other copy is lost.
pub const HOME_FILES: [&str; 2] = ["genesis.toml", ClusterFile::FILE];

/// A backup's entry in a listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// Backups are ordered by number, because a clock can go back.
    pub number: u32,
    /// The cluster that was backed up.
    pub cluster_id: Digest,
    /// When the backup began.
    #[serde(with = "humantime_serde")]
    pub time: SystemTime,
    /// The last sequence number in the backup.
    pub last_sequence: u64,
    /// Whether the backup holds all that was acknowledged at `time`.
    pub current: bool,
    /// Whether its files are encrypted.
    pub encrypted: bool,
}

impl Description {
    /// Whether the backup is encrypted, in words.
    pub const fn protection(&self) -> &'static str {
        if self.encrypted { "encrypted" } else { "NOT encrypted" }
    }
}

#[derive(Serialize, Deserialize)]
pub struct Manifest {
    pub format: u32,
    pub backup: Description,
    pub recipients: Vec<String>,
    /// The object for each path in the backup directory.
    pub files: BTreeMap<String, Object>,
}

#[derive(Deserialize)]
struct Version {
    format: u32,
}

impl Manifest {
    pub fn parse(bytes: &[u8], number: u32) -> Result<Self, String> {
        let damaged = |cause: String| format!("it is damaged ({cause}): delete it to give up that backup");
        let Version { format } = serde_json::from_slice(bytes).map_err(|error| damaged(error.to_string()))?;
        if format != FORMAT {
            return Err(format!("it has format {format}: use the pbft that wrote it"));
        }
        let manifest: Self = serde_json::from_slice(bytes).map_err(|error| damaged(error.to_string()))?;
        // The paths are written to, so they must not lead out of the directory.
        let is_expected = |path: &String| is_chunk(path) || path == BACKUP_FILE || HOME_FILES.contains(&path.as_str());
        if manifest.backup.number != number || !manifest.files.contains_key(BACKUP_FILE) || !manifest.files.keys().all(is_expected)
        {
            return Err(damaged("it has a wrong number or file name".to_owned()));
        }
        Ok(manifest)
    }
}

pub fn is_chunk(path: &str) -> bool {
    path.split_once('/').is_some_and(|(directory, name)| directory == CHUNK_DIRECTORY && is_chunk_file(name))
}
