//! A simulated disk that can fail, fill up, lose unsynced writes and corrupt its files.

use crate::options::Fault;
use crate::world::disk_samples::{Change, Sample, Sampler};
use pbft_crypto::seeded::Rng;
use pbft_storage::{Disk, DiskError, MemoryDisk, Unsynced, is_chunk_file};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

pub const SECTOR: usize = 512;
/// The number of recent journal writes that a fault may lose or misdirect.
const RECENT_WRITES: usize = 4;

/// A handle on one process's disk and its recent writes. The journal and the snapshot store each hold a clone.
#[derive(Clone, Debug, Default)]
pub struct SharedDisk {
    disk: Arc<Mutex<MemoryDisk>>,
    recent_writes: Arc<Mutex<VecDeque<Write>>>,
    sampler: Arc<Mutex<Option<Sampler>>>,
    is_chunk_directory: bool,
}

/// A frame written to the journal.
#[derive(Clone, Debug)]
struct Write {
    file: String,
    offset: usize,
    bytes: Vec<u8>,
}

impl Write {
    fn overlaps(&self, file: &str, offset: usize, length: usize) -> bool {
        self.file == file && self.offset < offset + length && offset < self.offset + self.bytes.len()
    }
}

/// Whether the simulator made this operation fail.
pub fn is_injected(error: &DiskError) -> bool {
    error.is_full() || error.source.to_string() == "injected failure"
}

impl SharedDisk {
    pub fn of(disk: MemoryDisk) -> Self {
        Self { disk: Arc::new(Mutex::new(disk)), ..Self::default() }
    }

    fn disk(&self) -> MutexGuard<'_, MemoryDisk> {
        self.disk.lock().expect("a panic ends the run")
    }

    fn recent_writes(&self) -> MutexGuard<'_, VecDeque<Write>> {
        self.recent_writes.lock().expect("a panic ends the run")
    }

    fn sampler(&self) -> MutexGuard<'_, Option<Sampler>> {
        self.sampler.lock().expect("a panic ends the run")
    }

    pub fn start_sampling(&self, rng: Rng) {
        *self.sampler() = Some(Sampler::new(rng));
    }

    /// The copies that were taken since the last call.
    pub fn take_samples(&self) -> Vec<Sample> {
        self.sampler().as_mut().map(|sampler| std::mem::take(&mut sampler.samples)).unwrap_or_default()
    }

    fn sample(&self, change: Change, file: &str) {
        if let Some(sampler) = &mut *self.sampler() {
            sampler.observe(&self.disk(), change, file);
        }
    }

    /// An independent copy of the disk.
    pub fn copy(&self) -> MemoryDisk {
        let mut copy = self.disk().clone();
        // Keep all unsynced writes and clear any scheduled failure.
        copy.crash(|_| true);
        copy
    }

    /// An independent copy of the disk that has only its synced writes.
    pub fn after_power_failure(&self) -> Self {
        let copy = Self::of(self.disk().clone());
        copy.crash(|_| false);
        copy.set_free_space(None);
        copy
    }

    /// Replaces the contents of the disk for all handles.
    pub fn replace(&self, other: MemoryDisk) {
        *self.disk() = other;
    }

    /// Lets `operations` more operations succeed and fails the next one.
    pub fn fail_after(&self, operations: u64) {
        let mut disk = self.disk();
        let at = disk.operations() + operations;
        disk.fail_at(at);
    }

    /// Cancels a scheduled failure.
    pub fn clear_failure(&self) {
        self.fail_after(u64::MAX / 2);
    }

    /// The number of operations so far.
    pub fn operations(&self) -> u64 {
        self.disk().operations()
    }

    /// Limits the free space to `bytes`, or lifts the limit with `None`.
    pub fn set_free_space(&self, bytes: Option<u64>) {
        let mut disk = self.disk();
        let used = disk.used();
        disk.set_capacity(bytes.map(|bytes| used + bytes));
    }

    /// Applies a destructive fault while the process is down, and returns a description of the damage.
    pub fn damage(&self, fault: Fault, rng: &mut Rng) -> Option<String> {
        match fault {
            Fault::MisdirectedWrite | Fault::LostWrite => {
                let recent = self.recent_writes();
                let Write { file, offset, bytes } = recent.get(rng.below(recent.len() as u64) as usize)?;
                let mut description = format!("{} bytes at offset {offset} of {file} were never written", bytes.len());
                self.overwrite(file, *offset, &vec![0; bytes.len()]);
                if fault == Fault::MisdirectedWrite {
                    let (other, at) = self.random_sector(rng)?;
                    self.overwrite(&other, at, bytes);
                    description.push_str(&format!("; they went to offset {at} of {other}"));
                }
                Some(description)
            }
            _ => {
                let (file, at) = self.random_sector(rng)?;
                match rng.below(3) {
                    0 => {
                        let at = at + rng.below(SECTOR as u64) as usize;
                        self.disk().damage(&file, |content| content.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 4));
                        Some(format!("a bit flips at offset {at} of {file}"))
                    }
                    1 => {
                        self.overwrite(&file, at, &[0; SECTOR]);
                        Some(format!("the sector at offset {at} of {file} is zeroed"))
                    }
                    _ => {
                        let junk: Vec<u8> = (0..SECTOR).map(|_| rng.next_u64() as u8).collect();
                        self.overwrite(&file, at, &junk);
                        Some(format!("the sector at offset {at} of {file} is filled with random bytes"))
                    }
                }
            }
        }
    }

    /// Flips a bit in a random chunk file, cuts it off or removes it, and returns a description of the damage.
    pub fn rot_chunk(&self, rng: &mut Rng) -> Option<String> {
        let mut disk = self.disk();
        let files: Vec<String> = disk.list().ok()?.into_iter().filter(|file| is_chunk_file(file)).collect();
        let file = rng.choose(&files)?;
        let at = rng.below(disk.size(file).ok()?) as usize;
        match rng.below(3) {
            0 => disk.damage(file, |content| content.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 4)),
            1 => disk.damage(file, |content| content.truncate(at)),
            _ => return disk.remove(file).ok().map(|()| format!("{file} is removed")),
        }
        Some(format!("{file} is damaged at offset {at}"))
    }

    /// The name of a random file and the offset of a random sector in it.
    fn random_sector(&self, rng: &mut Rng) -> Option<(String, usize)> {
        let mut disk = self.disk();
        let files = disk.list().ok()?;
        let file = files.get(rng.below(files.len() as u64) as usize)?.clone();
        let sectors = disk.size(&file).ok()?.div_ceil(SECTOR as u64);
        Some((file, rng.below(sectors) as usize * SECTOR))
    }

    /// Overwrites existing bytes without extending the file.
    fn overwrite(&self, file: &str, offset: usize, bytes: &[u8]) {
        let change = |content: &mut Vec<u8>| {
            content.iter_mut().skip(offset).zip(bytes).for_each(|(byte, new)| *byte = *new);
        };
        self.disk().damage(file, change);
    }

    /// Simulates a power failure. `keep` selects the unsynced changes that survive.
    pub fn crash(&self, keep: impl FnMut(Unsynced<'_>) -> bool) {
        self.disk().crash(keep);
    }
}

impl Disk for SharedDisk {
    fn list(&mut self) -> Result<Vec<String>, DiskError> {
        self.disk().list()
    }

    fn size(&mut self, file: &str) -> Result<u64, DiskError> {
        self.disk().size(file)
    }

    fn read_at(&mut self, file: &str, offset: u64, length: u64) -> Result<Vec<u8>, DiskError> {
        self.disk().read_at(file, offset, length)
    }

    fn create(&mut self, file: &str) -> Result<(), DiskError> {
        self.disk().create(file)
    }

    fn write_at(&mut self, file: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        // A write that has been overwritten can no longer be lost. Nor can the zeros that erase a torn tail, because later frames
        // are written over them.
        let mut recent = self.recent_writes();
        recent.retain(|earlier| !earlier.overlaps(file, offset as usize, bytes.len()));
        if file.ends_with(".log") && bytes.iter().any(|byte| *byte != 0) {
            recent.truncate(RECENT_WRITES - 1);
            recent.push_front(Write { file: file.to_owned(), offset: offset as usize, bytes: bytes.to_vec() });
        }
        self.disk().write_at(file, offset, bytes)?;
        self.sample(if offset == 0 { Change::Header } else { Change::Append }, file);
        Ok(())
    }

    fn sync(&mut self, file: &str) -> Result<(), DiskError> {
        self.disk().sync(file)
    }

    fn sync_directory(&mut self) -> Result<(), DiskError> {
        self.disk().sync_directory()?;
        if let Some(sampler) = self.sampler().as_mut().filter(|_| self.is_chunk_directory) {
            sampler.unsynced_chunks.clear();
        }
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
        self.disk().rename(from, to)?;
        self.sample(Change::Rename, to);
        Ok(())
    }

    fn remove(&mut self, file: &str) -> Result<(), DiskError> {
        self.disk().remove(file)?;
        self.sample(Change::Removal, file);
        Ok(())
    }

    fn chunk_directory(&self) -> Option<Box<dyn Disk + Send>> {
        Some(Box::new(Self { is_chunk_directory: true, ..self.clone() }))
    }
}
