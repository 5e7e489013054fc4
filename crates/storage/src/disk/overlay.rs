//! [`Overlay`]: a [`Disk`] that keeps its changes in memory.

use crate::{Disk, DiskError, MemoryDisk};
use std::collections::BTreeSet;

/// A view of a directory that can be changed without changing the directory. It lets code that writes, such as recovery, run as a
/// trial. A file is copied into memory when it is first changed.
#[derive(Debug)]
pub struct Overlay<D> {
    base: D,
    changed: MemoryDisk,
    /// The names for which `changed` replaces `base`. One that `changed` lacks has been removed.
    covered: BTreeSet<String>,
}

impl<D: Disk> Overlay<D> {
    /// Creates a view of `base`, which is only ever read.
    pub fn new(base: D) -> Self {
        Self { base, changed: MemoryDisk::default(), covered: BTreeSet::new() }
    }

    fn copy_to_memory(&mut self, file: &str) -> Result<(), DiskError> {
        if self.covered.contains(file) {
            return Ok(());
        }
        let bytes = self.base.read_at(file, 0, u64::MAX)?;
        self.create(file)?;
        self.changed.write_at(file, 0, &bytes)
    }
}

impl<D: Disk> Disk for Overlay<D> {
    fn list(&mut self) -> Result<Vec<String>, DiskError> {
        let mut files = self.base.list()?;
        files.retain(|file| !self.covered.contains(file));
        files.extend(self.changed.list()?);
        files.sort();
        Ok(files)
    }

    fn size(&mut self, file: &str) -> Result<u64, DiskError> {
        if self.covered.contains(file) { self.changed.size(file) } else { self.base.size(file) }
    }

    fn read_at(&mut self, file: &str, offset: u64, length: u64) -> Result<Vec<u8>, DiskError> {
        if self.covered.contains(file) {
            self.changed.read_at(file, offset, length)
        } else {
            self.base.read_at(file, offset, length)
        }
    }

    fn create(&mut self, file: &str) -> Result<(), DiskError> {
        self.covered.insert(file.to_owned());
        self.changed.create(file)
    }

    fn write_at(&mut self, file: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.copy_to_memory(file)?;
        self.changed.write_at(file, offset, bytes)
    }

    fn sync(&mut self, _file: &str) -> Result<(), DiskError> {
        Ok(())
    }

    fn sync_directory(&mut self) -> Result<(), DiskError> {
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
        self.copy_to_memory(from)?;
        self.covered.insert(to.to_owned());
        self.changed.rename(from, to)
    }

    fn remove(&mut self, file: &str) -> Result<(), DiskError> {
        self.size(file)?;
        if self.covered.insert(file.to_owned()) { Ok(()) } else { self.changed.remove(file) }
    }

    fn chunk_directory(&self) -> Option<Box<dyn Disk + Send>> {
        Some(Box::new(Overlay::new(self.base.chunk_directory()?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contents(disk: &mut impl Disk) -> Vec<(String, Vec<u8>)> {
        disk.list().unwrap().into_iter().map(|file| (file.clone(), disk.read_at(&file, 0, u64::MAX).unwrap())).collect()
    }

    fn change(disk: &mut impl Disk) {
        disk.write_at("a", 1, b"more").unwrap();
        disk.rename("b", "c").unwrap();
        disk.remove("d").unwrap();
        disk.create("new").unwrap();
        disk.create("gone").unwrap();
        disk.remove("gone").unwrap();
        for removed in ["b", "d", "gone"] {
            assert!(disk.size(removed).is_err() && disk.remove(removed).is_err() && disk.write_at(removed, 0, b"x").is_err());
        }
    }

    #[test]
    fn changes_have_their_usual_effect_but_leave_the_base_alone() {
        let mut base = MemoryDisk::default();
        for file in ["a", "b", "c", "d", "e"] {
            base.create(file).unwrap();
            base.write_at(file, 0, file.as_bytes()).unwrap();
        }
        let (before, mut direct) = (base.clone(), base.clone());
        let mut overlay = Overlay::new(&mut base);
        change(&mut overlay);
        change(&mut direct);
        assert_eq!(contents(&mut overlay), contents(&mut direct));
        assert_eq!(base, before);
    }
}
