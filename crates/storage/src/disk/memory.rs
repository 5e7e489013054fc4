//! [`MemoryDisk`]: an in-memory [`Disk`] that simulates crashes, I/O errors, corruption and a full disk.

use super::{DIRECTORY, Disk, DiskError};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// Sector size in bytes. A crash keeps or loses each unsynced sector as a whole.
const SECTOR: u64 = 512;

/// An in-memory directory that tracks which changes were synced, for tests and the simulator. Clones are independent.
///
/// Every operation that changes or syncs something is counted, and [`fail_at`](Self::fail_at) makes one of them fail.
/// [`crash`](Self::crash) lets the caller choose which unsynced changes survive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemoryDisk {
    files: BTreeMap<u64, MemoryFile>,
    names: BTreeMap<String, u64>,
    durable_names: BTreeMap<String, u64>,
    unsynced_names: Vec<NameChange>,
    created: u64,
    operations: u64,
    fail_at: Option<u64>,
    capacity: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct MemoryFile {
    durable: Vec<u8>,
    unsynced: Vec<(u64, Vec<u8>)>,
    /// Writes whose sync failed. They stay readable, but no later sync makes them durable. This models a kernel that marks the
    /// pages clean after a failed sync.
    stranded: Vec<(u64, Vec<u8>)>,
}

impl MemoryFile {
    /// The writes that are visible to readers but not durable, oldest first.
    fn volatile(&self) -> impl Iterator<Item = &(u64, Vec<u8>)> {
        self.stranded.iter().chain(&self.unsynced).filter(|(_, bytes)| !bytes.is_empty())
    }

    fn size(&self) -> u64 {
        self.volatile().map(|(offset, bytes)| offset.saturating_add(bytes.len() as u64)).fold(self.durable.len() as u64, u64::max)
    }

    fn read(&self, start: u64, length: u64) -> Vec<u8> {
        let end = start.saturating_add(length).min(self.size());
        let mut content = inside(0, &self.durable, start, end).to_vec();
        content.resize(end.saturating_sub(start) as usize, 0);
        for (offset, bytes) in self.volatile() {
            overwrite(&mut content, offset.saturating_sub(start), inside(*offset, bytes, start, end));
        }
        content
    }

    fn strand(&mut self) {
        self.stranded.append(&mut self.unsynced);
    }

    /// Makes the unsynced writes durable, and discards the parts of stranded writes that they overwrite.
    fn sync(&mut self) {
        for (offset, bytes) in std::mem::take(&mut self.unsynced) {
            overwrite(&mut self.durable, offset, &bytes);
            let end = offset.saturating_add(bytes.len() as u64);
            let stranded = std::mem::take(&mut self.stranded);
            self.stranded = stranded.iter().flat_map(|lost| outside(lost, offset, end)).collect();
        }
    }
}

/// A change to the directory: an entry is removed, added, or both for a rename.
#[derive(Clone, Debug, PartialEq, Eq)]
struct NameChange {
    removed: Option<String>,
    added: Option<(String, u64)>,
}

/// A change that was not yet synced at the time of a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsynced<'a> {
    /// A file was created, renamed to, or removed.
    Name {
        /// The file's name.
        file: &'a str,
    },
    /// The part of a write that falls within one sector.
    Write {
        /// The file's name.
        file: &'a str,
        /// The offset of the part in the file.
        offset: u64,
        /// The bytes written.
        bytes: &'a [u8],
    },
}

impl MemoryDisk {
    /// The number of operations so far that changed or synced something.
    pub fn operations(&self) -> u64 {
        self.operations
    }

    /// Makes the operation fail that starts when `operations()` equals `operation`. As on a real disk, a failed operation may
    /// still take effect: its change stays unsynced, and `crash` decides whether it survives.
    pub fn fail_at(&mut self, operation: u64) {
        self.fail_at = Some(operation);
    }

    /// Limits the total size of all files; `None` removes the limit. A write that does not fit fails and writes nothing.
    pub fn set_capacity(&mut self, bytes: Option<u64>) {
        self.capacity = bytes;
    }

    /// The total size of all files in bytes.
    pub fn used(&self) -> u64 {
        let files = self.names.values().filter_map(|id| self.files.get(id));
        files.fold(0, |sum, file| sum.saturating_add(file.size()))
    }

    /// Simulates a power loss. `keep` returns whether an unsynced change survives, so `|_| false` loses them all. It is called
    /// for the directory changes in order, then for each file's writes in order.
    pub fn crash(&mut self, mut keep: impl FnMut(Unsynced<'_>) -> bool) {
        for change in std::mem::take(&mut self.unsynced_names) {
            let file = change.added.as_ref().map(|(name, _)| name).or(change.removed.as_ref());
            if keep(Unsynced::Name { file: file.map_or("", String::as_str) }) {
                change.apply(&mut self.durable_names);
            }
        }
        self.names = self.durable_names.clone();
        self.forget_unnamed_files();
        for (name, id) in &self.names {
            let Some(file) = self.files.get_mut(id) else { continue };
            file.strand();
            for (offset, bytes) in std::mem::take(&mut file.stranded) {
                for (offset, part) in sectors(offset, &bytes) {
                    if keep(Unsynced::Write { file: name, offset, bytes: part }) {
                        overwrite(&mut file.durable, offset, part);
                    }
                }
            }
        }
        self.fail_at = None;
    }

    /// Durably modifies a file's contents to simulate corruption, truncation or tampering. Does nothing if the file does not
    /// exist.
    pub fn damage(&mut self, file: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let Some(file) = self.names.get(file).and_then(|id| self.files.get_mut(id)) else { return };
        *file = MemoryFile { durable: file.read(0, u64::MAX), ..MemoryFile::default() };
        change(&mut file.durable);
    }

    fn file(&self, operation: &'static str, name: &str) -> Result<&MemoryFile, DiskError> {
        let file = self.names.get(name).and_then(|id| self.files.get(id));
        file.ok_or_else(|| DiskError::new(operation, name, io::ErrorKind::NotFound.into()))
    }

    fn file_mut(&mut self, operation: &'static str, name: &str) -> Result<&mut MemoryFile, DiskError> {
        let file = self.names.get(name).and_then(|id| self.files.get_mut(id));
        file.ok_or_else(|| DiskError::new(operation, name, io::ErrorKind::NotFound.into()))
    }

    fn change_name(&mut self, change: NameChange) {
        change.apply(&mut self.names);
        self.unsynced_names.push(change);
    }

    /// Counts an operation, and fails if `fail_at` selected it.
    fn count(&mut self, operation: &'static str, file: &str) -> Result<(), DiskError> {
        let fails = self.fail_at == Some(self.operations);
        self.operations = self.operations.saturating_add(1);
        if fails {
            return Err(DiskError::new(operation, file, io::Error::other("injected failure")));
        }
        Ok(())
    }

    fn forget_unnamed_files(&mut self) {
        let pending = self.unsynced_names.iter().filter_map(|change| change.added.as_ref().map(|(_, id)| id));
        let named: BTreeSet<u64> = self.names.values().chain(self.durable_names.values()).chain(pending).copied().collect();
        self.files.retain(|id, _| named.contains(id));
    }
}

impl NameChange {
    fn apply(&self, names: &mut BTreeMap<String, u64>) {
        if let Some(name) = &self.removed {
            names.remove(name);
        }
        if let Some((name, id)) = &self.added {
            names.insert(name.clone(), *id);
        }
    }
}

/// Splits a write at sector boundaries.
fn sectors(mut offset: u64, mut bytes: &[u8]) -> impl Iterator<Item = (u64, &[u8])> {
    std::iter::from_fn(move || {
        let to_boundary = SECTOR.saturating_sub(offset.checked_rem(SECTOR)?) as usize;
        let (part, rest) = bytes.split_at(to_boundary.min(bytes.len()));
        let start = offset;
        offset = offset.saturating_add(part.len() as u64);
        bytes = rest;
        (!part.is_empty()).then_some((start, part))
    })
}

/// The part of a write that lies within `start..end`.
fn inside(offset: u64, bytes: &[u8], start: u64, end: u64) -> &[u8] {
    let at = |target: u64| target.saturating_sub(offset).min(bytes.len() as u64) as usize;
    bytes.get(at(start)..at(end)).unwrap_or_default()
}

/// The parts of a write that lie outside `start..end`.
fn outside((offset, bytes): &(u64, Vec<u8>), start: u64, end: u64) -> impl Iterator<Item = (u64, Vec<u8>)> {
    let parts = [(0, start), (end, u64::MAX)].map(|(start, end)| (start.max(*offset), inside(*offset, bytes, start, end).to_vec()));
    parts.into_iter().filter(|(_, part)| !part.is_empty())
}

fn overwrite(content: &mut Vec<u8>, offset: u64, bytes: &[u8]) {
    let start = offset as usize;
    if start == content.len() {
        return content.extend_from_slice(bytes);
    }
    let end = start.saturating_add(bytes.len());
    if content.len() < end && !bytes.is_empty() {
        content.resize(end, 0);
    }
    if let Some(target) = content.get_mut(start..end) {
        target.copy_from_slice(bytes);
    }
}

impl Disk for MemoryDisk {
    fn list(&mut self) -> Result<Vec<String>, DiskError> {
        Ok(self.names.keys().cloned().collect())
    }

    fn size(&mut self, file: &str) -> Result<u64, DiskError> {
        Ok(self.file("read the size of", file)?.size())
    }

    fn read_at(&mut self, file: &str, offset: u64, length: u64) -> Result<Vec<u8>, DiskError> {
        Ok(self.file("read", file)?.read(offset, length))
    }

    fn create(&mut self, file: &str) -> Result<(), DiskError> {
        if self.capacity.is_some_and(|capacity| self.used() >= capacity) {
            return Err(DiskError::new("create", file, io::ErrorKind::StorageFull.into()));
        }
        let id = self.created;
        self.created = self.created.saturating_add(1);
        self.files.insert(id, MemoryFile::default());
        self.change_name(NameChange { removed: None, added: Some((file.to_owned(), id)) });
        self.count("create", file)
    }

    fn write_at(&mut self, file: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        let size = self.file("write", file)?.size();
        let growth = offset.saturating_add(bytes.len() as u64).saturating_sub(size);
        if growth > 0 && self.capacity.is_some_and(|capacity| self.used().saturating_add(growth) > capacity) {
            return Err(DiskError::new("write", file, io::ErrorKind::StorageFull.into()));
        }
        self.file_mut("write", file)?.unsynced.push((offset, bytes.to_vec()));
        self.count("write", file)
    }

    fn sync(&mut self, file: &str) -> Result<(), DiskError> {
        if let Err(error) = self.count("sync", file) {
            self.file_mut("sync", file)?.strand();
            return Err(error);
        }
        self.file_mut("sync", file)?.sync();
        Ok(())
    }

    fn sync_directory(&mut self) -> Result<(), DiskError> {
        self.count("sync", DIRECTORY)?;
        self.durable_names = self.names.clone();
        self.unsynced_names.clear();
        self.forget_unnamed_files();
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
        let not_found = || DiskError::new("rename", from, io::ErrorKind::NotFound.into());
        let id = *self.names.get(from).ok_or_else(not_found)?;
        self.change_name(NameChange { removed: Some(from.to_owned()), added: Some((to.to_owned(), id)) });
        self.count("rename", from)
    }

    fn remove(&mut self, file: &str) -> Result<(), DiskError> {
        self.file("remove", file)?;
        self.change_name(NameChange { removed: Some(file.to_owned()), added: None });
        self.count("remove", file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk_with(file: &str, content: &[u8]) -> MemoryDisk {
        let mut disk = MemoryDisk::default();
        disk.create(file).unwrap();
        disk.write_at(file, 0, content).unwrap();
        disk.sync(file).unwrap();
        disk.sync_directory().unwrap();
        disk
    }

    #[test]
    fn a_crash_loses_unsynced_changes() {
        let mut disk = disk_with("a", b"old");
        disk.write_at("a", 0, b"newer").unwrap();
        disk.create("b").unwrap();
        disk.sync("b").unwrap();
        disk.rename("a", "c").unwrap();
        assert_eq!(disk.read_at("c", 0, 9).unwrap(), b"newer");
        disk.crash(|_| false);
        assert_eq!(disk.list().unwrap(), ["a"]);
        assert_eq!(disk.read_at("a", 0, 9).unwrap(), b"old");
    }

    #[test]
    fn reads_see_unsynced_writes() {
        let mut disk = disk_with("a", b"old");
        for (offset, bytes) in [(1, "ne"), (6, "far"), (2, "XY"), (20, "")] {
            disk.write_at("a", offset, bytes.as_bytes()).unwrap();
        }
        let whole = b"onXY\0\0far";
        assert_eq!(disk.size("a").unwrap(), 9);
        for (start, length) in (0..12).flat_map(|start| (0..12).map(move |length| (start, length))) {
            let expected: Vec<u8> = whole.iter().copied().skip(start).take(length).collect();
            assert_eq!(disk.read_at("a", start as u64, length as u64).unwrap(), expected, "{length} from {start}");
        }
    }

    #[test]
    fn a_crash_keeps_the_chosen_sectors_and_names() {
        let mut disk = disk_with("a", &[0; 1024]);
        disk.write_at("a", 510, &[1; 600]).unwrap();
        disk.rename("a", "b").unwrap();
        disk.create("c").unwrap();
        let mut asked = Vec::new();
        disk.crash(|unsynced| match unsynced {
            Unsynced::Name { file } => file == "b",
            Unsynced::Write { offset, bytes, .. } => {
                asked.push((offset, bytes.len()));
                offset != 512
            }
        });
        assert_eq!(asked, [(510, 2), (512, 512), (1024, 86)]);
        assert_eq!(disk.list().unwrap(), ["b"]);
        let content = disk.read_at("b", 0, 2000).unwrap();
        assert_eq!(content.len(), 1110);
        let ones: Vec<usize> = (0..1110).filter(|at| content[*at] == 1).collect();
        assert_eq!(ones, [&[510, 511][..], &(1024..1110).collect::<Vec<_>>()].concat());
    }

    #[test]
    fn writes_from_a_failed_sync_do_not_override_later_writes() {
        for survives in [false, true] {
            let mut disk = disk_with("a", &[0; 6]);
            disk.write_at("a", 1, &[1; 4]).unwrap();
            disk.fail_at(disk.operations());
            assert!(disk.sync("a").is_err());
            for (offset, bytes) in [(2, [2; 2].as_slice()), (0, &[3]), (5, &[3])] {
                disk.write_at("a", offset, bytes).unwrap();
            }
            disk.sync("a").unwrap();
            assert_eq!(disk.read_at("a", 0, 9).unwrap(), [3, 1, 2, 2, 1, 3]);
            disk.crash(|_| survives);
            let left = u8::from(survives);
            assert_eq!(disk.read_at("a", 0, 9).unwrap(), [3, left, 2, 2, left, 3]);
        }
    }

    #[test]
    fn a_full_disk_rejects_growth_but_allows_overwrites() {
        let mut disk = disk_with("a", b"old");
        disk.set_capacity(Some(4));
        let error = disk.write_at("a", 3, b"er").unwrap_err();
        assert!(error.is_full() && error.to_string().contains("write a"));
        disk.write_at("a", 1, b"xyz").unwrap();
        assert!(disk.create("b").unwrap_err().is_full());
        assert_eq!((disk.read_at("a", 0, 9).unwrap(), disk.used()), (b"oxyz".to_vec(), 4));
        disk.remove("a").unwrap();
        disk.sync_directory().unwrap();
        disk.create("b").unwrap();
        assert!(disk.write_at("b", 0, b"12345").unwrap_err().is_full());
        disk.write_at("b", 0, b"1234").unwrap();
    }

    #[test]
    fn the_chosen_operation_fails_once_and_is_left_unsynced() {
        let mut disk = disk_with("a", b"old");
        disk.fail_at(disk.operations() + 1);
        disk.write_at("a", 0, b"new").unwrap();
        assert!(disk.sync("a").is_err());
        let mut lost = disk.clone();
        lost.crash(|_| false);
        assert_eq!(lost.read_at("a", 0, 9).unwrap(), b"old");
        disk.crash(|_| true);
        assert_eq!(disk.read_at("a", 0, 9).unwrap(), b"new");
    }

    #[test]
    fn writes_from_a_failed_sync_become_durable_only_when_rewritten() {
        let mut disk = disk_with("a", b"old");
        disk.write_at("a", 0, b"new").unwrap();
        disk.fail_at(disk.operations());
        assert!(disk.sync("a").is_err());
        disk.sync("a").unwrap();
        assert_eq!(disk.read_at("a", 0, 9).unwrap(), b"new");
        let mut lost = disk.clone();
        lost.crash(|_| false);
        assert_eq!(lost.read_at("a", 0, 9).unwrap(), b"old");
        disk.write_at("a", 0, b"new").unwrap();
        disk.sync("a").unwrap();
        disk.crash(|_| false);
        assert_eq!(disk.read_at("a", 0, 9).unwrap(), b"new");
    }
}
