//! Deprecated names of renamed public items.

use crate::{Disk, Journal, JournalError, Location};

/// Former name of [`Location`].
#[deprecated(note = "renamed to `Location`")]
pub type Place<'a> = Location<'a>;

impl<D: Disk> Journal<D> {
    /// Former name of [`begin_compaction`](Self::begin_compaction).
    #[deprecated(note = "renamed to `begin_compaction`")]
    pub fn begin_base(&mut self, live: &[impl AsRef<[u8]>]) -> Result<(), JournalError> {
        self.begin_compaction(live)
    }

    /// Former name of [`finish_compaction`](Self::finish_compaction).
    #[deprecated(note = "renamed to `finish_compaction`")]
    pub fn adopt_base(&mut self) -> Result<(), JournalError> {
        self.finish_compaction()
    }
}
