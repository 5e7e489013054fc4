//! Reads the lines that are added to a replica's log.

use serde::de::DeserializeOwned;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::PathBuf;

/// Maximum number of bytes read at a time.
const MAX_READ: u64 = 256 << 10;

pub struct LogFollower {
    path: PathBuf,
    offset: u64,
}

impl LogFollower {
    pub const fn at_start(path: PathBuf) -> Self {
        Self { path, offset: 0 }
    }

    pub fn at_end(path: PathBuf) -> Self {
        Self { offset: path.metadata().map_or(0, |metadata| metadata.len()), path }
    }

    /// The new lines that have the form `T`.
    pub fn read<T: DeserializeOwned>(&mut self) -> Vec<T> {
        let bytes = self.read_lines().unwrap_or_default();
        bytes.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok()).collect()
    }

    fn read_lines(&mut self) -> Option<Vec<u8>> {
        let mut file = File::open(&self.path).ok()?;
        file.seek(SeekFrom::Start(self.offset)).ok()?;
        let mut bytes = Vec::new();
        let is_full = file.take(MAX_READ).read_to_end(&mut bytes).ok()? as u64 == MAX_READ;
        let end = bytes.iter().rposition(|byte| *byte == b'\n').map(|last| last.saturating_add(1));
        bytes.truncate(end.or(is_full.then_some(bytes.len()))?);
        self.offset = self.offset.saturating_add(bytes.len() as u64);
        Some(bytes)
    }
}
