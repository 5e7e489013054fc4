//! An in-memory disk shared by the journal, the snapshots and the fetched chunks.

use pbft_storage::{Disk, DiskError, MemoryDisk, Unsynced};
use std::cell::RefCell;
use std::rc::Rc;

/// A handle to a [`MemoryDisk`]. Clones refer to the same disk.
#[derive(Clone, Debug, Default)]
pub struct SharedDisk(Rc<RefCell<MemoryDisk>>);

impl SharedDisk {
    /// An independent copy of the disk.
    pub fn copy(&self) -> Self {
        Self(Rc::new(RefCell::new(self.0.borrow().clone())))
    }

    pub fn operations(&self) -> u64 {
        self.0.borrow().operations()
    }

    pub fn fail_after(&self, operations: u64) {
        let at = self.operations() + operations;
        self.0.borrow_mut().fail_at(at);
    }

    pub fn crash(&self, keep: impl FnMut(Unsynced<'_>) -> bool) {
        self.0.borrow_mut().crash(keep);
    }

    /// Limits the free space to `bytes`; `None` removes the limit.
    pub fn set_free_space(&self, bytes: Option<u64>) {
        let mut disk = self.0.borrow_mut();
        let used = disk.used();
        disk.set_capacity(bytes.map(|bytes| used + bytes));
    }

    /// The files of fetched chunks.
    pub fn transfers(&self) -> Vec<String> {
        let files = self.0.borrow_mut().list().unwrap();
        files.into_iter().filter(|file| file.starts_with("transfer-")).collect()
    }
}

impl Disk for SharedDisk {
    fn list(&mut self) -> Result<Vec<String>, DiskError> {
        self.0.borrow_mut().list()
    }

    fn size(&mut self, file: &str) -> Result<u64, DiskError> {
        self.0.borrow_mut().size(file)
    }

    fn read_at(&mut self, file: &str, offset: u64, length: u64) -> Result<Vec<u8>, DiskError> {
        self.0.borrow_mut().read_at(file, offset, length)
    }

    fn create(&mut self, file: &str) -> Result<(), DiskError> {
        self.0.borrow_mut().create(file)
    }

    fn write_at(&mut self, file: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.0.borrow_mut().write_at(file, offset, bytes)
    }

    fn sync(&mut self, file: &str) -> Result<(), DiskError> {
        self.0.borrow_mut().sync(file)
    }

    fn sync_directory(&mut self) -> Result<(), DiskError> {
        self.0.borrow_mut().sync_directory()
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
        self.0.borrow_mut().rename(from, to)
    }

    fn remove(&mut self, file: &str) -> Result<(), DiskError> {
        self.0.borrow_mut().remove(file)
    }
}
