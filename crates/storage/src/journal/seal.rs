//! Writes the end file, so that a reader can tell whether the journal is complete (R15).

use super::Journal;
use super::end::{End, EndFile};
use crate::{Disk, DiskError};

impl<D: Disk> Journal<D> {
    /// Takes over the end file before the first commit, or creates it.
    ///
    /// This does not happen in `open`, because a journal without the file may already have lost its end. Its replica commits votes
    /// only after its peers have found none missing (R16).
    pub(super) fn take_over_end_file(&mut self) -> Result<(), DiskError> {
        let end = End::new(&self.segment, self.chain.counter);
        match self.end_file {
            EndFile::Current => {}
            EndFile::Inherited => end.write(&mut self.disk)?,
            EndFile::Absent => match end.create(&mut self.disk) {
                // The frame may still fit into its segment. The next commit tries again.
                Err(error) if error.is_full() => return Ok(()),
                created => created?,
            },
        }
        self.end_file = EndFile::Current;
        Ok(())
    }

    /// Records that the newest segment and all frames so far exist.
    pub(super) fn record_end(&mut self) -> Result<(), DiskError> {
        if self.end_file != EndFile::Current {
            return Ok(());
        }
        End::new(&self.segment, self.chain.counter).write(&mut self.disk)
    }
}
