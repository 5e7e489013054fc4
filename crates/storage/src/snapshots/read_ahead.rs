//! Serves the short, consecutive reads of a snapshot from one block. Even an empty store has thousands of chunks.

use crate::{Disk, DiskError};

const BLOCK_BYTES: u64 = 16 << 10;

/// The last block that was read from one file.
#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    start: u64,
    block: Vec<u8>,
}

impl ReadAhead {
    /// Returns the same as [`Disk::read_at`].
    pub fn read(&mut self, disk: &mut impl Disk, file: &str, offset: u64, length: u64) -> Result<Vec<u8>, DiskError> {
        if self.held(offset, length).is_none() && length < BLOCK_BYTES {
            match disk.read_at(file, offset, BLOCK_BYTES) {
                Ok(block) => *self = Self { start: offset, block },
                // The unreadable sector may lie beyond the wanted bytes.
                Err(error) if error.is_damage() => {}
                Err(error) => return Err(error),
            }
        }
        match self.held(offset, length) {
            Some(bytes) => Ok(bytes.to_vec()),
            None => disk.read_at(file, offset, length),
        }
    }

    fn held(&self, offset: u64, length: u64) -> Option<&[u8]> {
        let skipped = usize::try_from(offset.checked_sub(self.start)?).ok()?;
        self.block.get(skipped..)?.get(..usize::try_from(length).ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemoryDisk;
    use std::collections::BTreeSet;

    #[test]
    fn short_reads_share_blocks_and_give_the_bytes_of_the_file() {
        let bytes: Vec<u8> = (0..=250).cycle().take(40_000).collect();
        let mut disk = MemoryDisk::default();
        disk.create("file").unwrap();
        disk.write_at("file", 0, &bytes).unwrap();

        let mut ahead = ReadAhead::default();
        let mut starts = BTreeSet::new();
        for (offset, expected) in (0..).step_by(10).zip(bytes.chunks(10)) {
            assert_eq!(ahead.read(&mut disk, "file", offset, 10).unwrap(), expected);
            starts.insert(ahead.start);
        }
        assert_eq!(starts, BTreeSet::from([0, 16_380, 32_760]));
        for (offset, length) in [(5, 30_000), (39_995, 10), (40_000, 8), (50_000, 0), (7, 0)] {
            assert_eq!(ahead.read(&mut disk, "file", offset, length).unwrap(), disk.read_at("file", offset, length).unwrap());
        }
    }
}
