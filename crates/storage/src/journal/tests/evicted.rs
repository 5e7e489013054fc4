//! Tests a start during which the kernel evicts the pages of a failed sync, which never reached the disk (R15).

use super::{after_crash, committed, fail_each, group, groups, open};
use crate::{Disk, DiskError, MemoryDisk, Unsynced};

/// Loses all unsynced writes just before its first own write, which follows the scan of the journal.
struct EvictingDisk {
    disk: MemoryDisk,
    has_evicted: bool,
}

impl Disk for EvictingDisk {
    fn write_at(&mut self, file: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        if !self.has_evicted {
            self.has_evicted = true;
            self.disk.crash(|unsynced| matches!(unsynced, Unsynced::Name { .. }));
        }
        self.disk.write_at(file, offset, bytes)
    }

    fn list(&mut self) -> Result<Vec<String>, DiskError> {
        self.disk.list()
    }

    fn size(&mut self, file: &str) -> Result<u64, DiskError> {
        self.disk.size(file)
    }

    fn read_at(&mut self, file: &str, offset: u64, length: u64) -> Result<Vec<u8>, DiskError> {
        self.disk.read_at(file, offset, length)
    }

    fn create(&mut self, file: &str) -> Result<(), DiskError> {
        self.disk.create(file)
    }

    fn sync(&mut self, file: &str) -> Result<(), DiskError> {
        self.disk.sync(file)
    }

    fn sync_directory(&mut self) -> Result<(), DiskError> {
        self.disk.sync_directory()
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
        self.disk.rename(from, to)
    }

    fn remove(&mut self, file: &str) -> Result<(), DiskError> {
        self.disk.remove(file)
    }
}

fn assert_recovered_records_are_durable(disk: MemoryDisk) {
    let (journal, records, _) = open(EvictingDisk { disk, has_evicted: false }).unwrap();
    assert_eq!(after_crash(journal.into_disk().disk, |_| false).unwrap(), (records, None));
}

#[test]
fn r15_a_recovered_frame_survives_the_eviction_of_its_pages() {
    fail_each(&committed(2), |journal| journal.commit(&group(3)), |_, disk| assert_recovered_records_are_durable(disk));
}

#[test]
fn r15_a_recovered_compaction_point_survives_the_eviction_of_its_header() {
    fail_each(&committed(8), |journal| journal.compact(&groups(4..7)), |_, disk| assert_recovered_records_are_durable(disk));
}
