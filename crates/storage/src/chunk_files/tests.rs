//! Tests of chunk files, and of the snapshots and transfers that refer to them.

#![allow(clippy::arithmetic_side_effects, clippy::indexing_slicing, clippy::panic, clippy::unwrap_used, reason = "tests")]

use super::*;
use crate::{FetchedChunks, FileDisk, Identity, MemoryDisk, SnapshotError, SnapshotReader, Snapshots, Unsynced};
use pbft_crypto::PublicKey;

/// A disk in memory that holds its chunk files itself.
#[derive(Clone, Debug, Default)]
struct TestDisk(Arc<Mutex<MemoryDisk>>);

impl TestDisk {
    fn get(&self) -> MutexGuard<'_, MemoryDisk> {
        lock(&self.0)
    }

    fn copy(&self) -> Self {
        Self(Arc::new(Mutex::new(self.get().clone())))
    }

    fn files(&self) -> ChunkFiles {
        ChunkFiles::open(self).unwrap().unwrap()
    }

    fn snapshots(&self) -> Snapshots<Self> {
        Snapshots::open(self.clone(), &identity()).unwrap()
    }

    fn chunk_names(&self) -> BTreeSet<String> {
        self.get().list().unwrap().into_iter().filter(|file| file.starts_with("chunk-")).collect()
    }
}

impl Disk for TestDisk {
    fn list(&mut self) -> Result<Vec<String>, DiskError> {
        self.get().list()
    }
    fn size(&mut self, file: &str) -> Result<u64, DiskError> {
        self.get().size(file)
    }
    fn read_at(&mut self, file: &str, offset: u64, length: u64) -> Result<Vec<u8>, DiskError> {
        self.get().read_at(file, offset, length)
    }
    fn create(&mut self, file: &str) -> Result<(), DiskError> {
        self.get().create(file)
    }
    fn write_at(&mut self, file: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.get().write_at(file, offset, bytes)
    }
    fn sync(&mut self, file: &str) -> Result<(), DiskError> {
        self.get().sync(file)
    }
    fn sync_directory(&mut self) -> Result<(), DiskError> {
        self.get().sync_directory()
    }
    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
        self.get().rename(from, to)
    }
    fn remove(&mut self, file: &str) -> Result<(), DiskError> {
        self.get().remove(file)
    }
    fn chunk_directory(&self) -> Option<Box<dyn Disk + Send>> {
        Some(Box::new(self.clone()))
    }
}

fn identity() -> Identity {
    Identity { cluster: Digest::from_bytes([1; 32]), owner: PublicKey::from_bytes([2; 32]) }
}

fn content(seed: u8, length: usize) -> Bytes {
    (0..length).map(|index| (index % 251) as u8 ^ seed).collect()
}

fn name(bytes: &[u8]) -> String {
    format::name(&chunk_digest(bytes))
}

/// A disk with the file of one chunk, and a handle to it that has read nothing yet.
fn written(bytes: &Bytes) -> (TestDisk, ChunkFiles, Chunk) {
    let disk = TestDisk::default();
    let files = disk.files();
    files.state().fresh.max_bytes = 0;
    let chunk = files.store(bytes.clone());
    assert!(files.persist(chunk.digest()).unwrap());
    (disk, files, chunk)
}

fn save<D: Disk>(snapshots: &mut Snapshots<D>, sequence: u64, chunks: &[Bytes]) -> Result<u64, SnapshotError> {
    let lazy = chunks.iter().map(|bytes| (chunk_digest(bytes), || Arc::new(bytes.clone()) as Chunk));
    snapshots.save_stored(sequence, b"header", lazy)
}

fn load<D: Disk>(snapshots: &mut Snapshots<D>, sequence: u64) -> Vec<Bytes> {
    snapshots.load_stored(sequence).unwrap().chunks.iter().map(|chunk| chunk.read_all().unwrap()).collect()
}

const LARGE: usize = 40_000;

#[test]
fn any_part_of_a_chunk_of_any_length_is_read_back() {
    for length in [0, 1, 4091, 4092, 4093, 8184, 10_000] {
        let bytes = content(0, length);
        let (_, _, chunk) = written(&bytes);
        assert_eq!(chunk.read_all(), Ok(bytes.clone()));
        let edges = || [0, 1, 4091, 4092, 4093, 8184, length].into_iter().filter(|edge| *edge <= length);
        for range in edges().flat_map(|start| edges().filter(move |end| start <= *end).map(move |end| start..end)) {
            assert_eq!(chunk.read(range.clone()), Ok(bytes.slice(range)));
        }
    }
}

#[test]
fn a_scan_of_short_parts_reads_each_page_once() {
    let bytes = content(0, LARGE);
    let (_, files, chunk) = written(&bytes);
    for start in (0..LARGE).step_by(100) {
        assert_eq!(chunk.read(start..start + 100), Ok(bytes.slice(start..start + 100)));
    }
    assert_eq!(files.counts().cache_misses, 10);
}

#[test]
fn the_pages_of_one_chunk_never_answer_for_another() {
    let files = TestDisk::default().files();
    // This leaves one place for pages.
    files.set_cache_bytes(64 << 10);
    files.state().fresh.max_bytes = 0;
    for seed in 0..3 {
        let chunk = files.store(content(seed, 100));
        assert!(files.persist(chunk.digest()).unwrap());
        assert_eq!(chunk.read(0..10), Ok(content(seed, 10)));
    }
}

#[test]
fn a_short_read_beyond_the_end_of_a_file_fails() {
    let bytes = content(0, 10_000);
    let (disk, files, chunk) = written(&bytes);
    disk.get().damage(&name(&bytes), |file| file.truncate(4096));
    assert!(chunk.read(4090..4100).is_err());
    assert_eq!(files.check().unwrap_err().to_string(), format!("cannot read {}: the file is cut off", name(&bytes)));
}

#[test]
fn a_flipped_bit_or_a_cut_at_any_position_is_found() {
    let bytes = content(0, 4092);
    for position in 0..4100 {
        for is_cut in [false, true] {
            let (disk, files, chunk) = written(&bytes);
            disk.get().damage(&name(&bytes), |file| if is_cut { file.truncate(position) } else { file[position] ^= 1 });
            assert!(matches!(chunk.read_all(), Err(Error::Unreadable(_))), "{position} {is_cut}");
            assert!(files.check().unwrap_err().is_lost_chunk());
        }
    }
}

#[test]
fn a_page_from_another_place_is_found_and_the_file_is_set_aside() {
    let bytes = content(0, 10_000);
    let (other_disk, ..) = written(&content(1, 10_000));
    let other_file = other_disk.get().read_at(&name(&content(1, 10_000)), 0, 4096).unwrap();
    for is_other_file in [false, true] {
        let (disk, files, chunk) = written(&bytes);
        disk.get().damage(&name(&bytes), |file| {
            if is_other_file { file[..4096].copy_from_slice(&other_file) } else { file.copy_within(4096..8192, 0) }
        });
        assert_eq!(chunk.read(5000..5001), Ok(bytes.slice(5000..5001)));
        assert!(chunk.read(0..1).is_err());
        assert_eq!(files.check().unwrap_err().to_string(), format!("cannot read {}: page 0 has a wrong checksum", name(&bytes)));
        assert_eq!((disk.chunk_names(), disk.files().counts().files), ([format!("{}.damaged", name(&bytes))].into(), 0));
    }
}

#[test]
fn the_failure_to_set_a_damaged_file_aside_is_reported() {
    let bytes = content(0, 100);
    let (disk, files, chunk) = written(&bytes);
    disk.get().damage(&name(&bytes), |file| file[0] ^= 1);
    let next = disk.get().operations();
    disk.get().fail_at(next);
    assert!(chunk.read(0..1).is_err());
    let error = files.check().unwrap_err();
    assert_eq!(error.to_string(), format!("cannot set aside the damaged file {}: injected failure", name(&bytes)));
    assert!(!error.is_lost_chunk());
}

#[test]
fn an_unreadable_or_missing_file_is_lost_but_an_error_that_may_pass_leaves_the_file_alone() {
    let bytes = content(0, 100);
    // EIO, and EMFILE.
    for (code, is_lost) in [(5, true), (24, false)] {
        let (disk, files, chunk) = written(&bytes);
        files.fail(&chunk.digest(), DiskError::new("read", &name(&bytes), std::io::Error::from_raw_os_error(code)));
        assert_eq!((files.check().unwrap_err().is_lost_chunk(), disk.chunk_names().contains(&name(&bytes))), (is_lost, !is_lost));
    }
    let (mut disk, files, chunk) = written(&bytes);
    disk.remove(&name(&bytes)).unwrap();
    assert!(chunk.read(0..1).is_err() && files.check().unwrap_err().is_lost_chunk());
}

#[test]
fn the_scrubber_visits_every_file_in_turn_and_finds_cold_damage() {
    let (disk, chunks) = (TestDisk::default(), [0, 1, 2].map(|seed| content(seed, LARGE)));
    save(&mut disk.snapshots(), 1, &chunks).unwrap();
    let (files, mut last) = (disk.files(), Digest::from_bytes([0x80; 32]));
    let mut next = || {
        last = files.scrub(last);
        last
    };
    let mut pass = || BTreeSet::from([next(), next(), next()]);
    assert_eq!(pass(), files.digests());
    assert!(files.check().is_ok());
    disk.get().damage(&name(&chunks[1]), |file| file[30_000] ^= 1);
    pass();
    assert_eq!((files.check().unwrap_err().file, files.counts().files), (name(&chunks[1]), 2));
}

#[test]
fn only_the_oldest_chunks_beyond_the_memory_are_written_and_a_dropped_one_never_is() {
    let disk = TestDisk::default();
    let files = disk.files();
    files.set_cache_bytes(400);
    let contents = [0, 1, 2, 3, 4].map(|seed| content(seed, 100));
    let mut handles = contents.clone().map(|bytes| Some(files.store(bytes)));
    handles[0] = None;
    files.write_excess().unwrap();
    assert_eq!(disk.chunk_names(), [name(&contents[1]), name(&contents[2])].into());
    assert!(handles.iter().flatten().map(|chunk| chunk.read_all().unwrap()).eq(contents[1..].iter().cloned()));
}

#[test]
fn a_chunk_stays_readable_while_the_disk_is_full() {
    let (disk, bytes) = (TestDisk::default(), content(0, LARGE));
    let files = disk.files();
    files.set_cache_bytes(0);
    let chunk = files.store(bytes.clone());
    disk.get().set_capacity(Some(1000));
    assert!(files.write_excess().unwrap_err().is_full());
    assert_eq!((chunk.read_all(), disk.chunk_names().len()), (Ok(bytes.clone()), 0));
    disk.get().set_capacity(None);
    files.write_excess().unwrap();
    assert_eq!((chunk.read_all(), disk.chunk_names()), (Ok(bytes.clone()), [name(&bytes)].into()));
}

#[test]
fn r09_a_snapshot_writes_only_its_small_and_its_new_chunks() {
    let folder = tempfile::tempdir().unwrap();
    let open = || Snapshots::open(FileDisk::open(folder.path()).unwrap(), &identity()).unwrap();
    let chunks = [content(0, LARGE), Bytes::new(), content(1, 100), content(2, LARGE)];
    assert_eq!(save(&mut open(), 1, &chunks[..3]).unwrap(), 100);
    let mut supplied = Vec::new();
    let supplied_by = Mutex::new(&mut supplied);
    let supply = |index: usize| {
        lock(&supplied_by).push(index);
        Arc::new(chunks[index].clone()) as Chunk
    };
    open().save_stored(2, b"", (0..4).map(|index| (chunk_digest(&chunks[index]), move || supply(index)))).unwrap();
    assert_eq!(supplied, [1, 2, 3]);
    assert_eq!(load(&mut open(), 2), chunks);
    assert_eq!(open().load(2).unwrap().chunks, chunks);
    assert_eq!(std::fs::read_dir(folder.path().join("chunks")).unwrap().count(), 2);
}

#[test]
fn r09_a_chunk_that_does_not_match_its_digest_is_not_saved() {
    for length in [9, LARGE] {
        let disk = TestDisk::default();
        let saved = disk.snapshots().save_stored(1, b"", [(Digest::ZERO, || Arc::new(content(0, length)) as Chunk)]);
        assert!(matches!(saved, Err(SnapshotError::Damaged { .. })), "{saved:?}");
        assert_eq!((disk.chunk_names().len(), disk.snapshots().list().unwrap()), (0, vec![]));
    }
}

#[test]
fn r09_a_snapshot_whose_chunk_file_is_missing_is_damaged() {
    let (mut disk, chunks) = (TestDisk::default(), [content(0, LARGE)]);
    save(&mut disk.snapshots(), 1, &chunks).unwrap();
    disk.remove(&name(&chunks[0])).unwrap();
    for error in [disk.snapshots().load_stored(1).unwrap_err(), disk.snapshots().load(1).unwrap_err()] {
        assert!(matches!(&error, SnapshotError::Damaged { file, .. } if *file == name(&chunks[0])), "{error}");
    }
}

#[test]
fn r15_a_crash_at_any_operation_leaves_only_snapshots_that_have_all_their_files() {
    let states = [[0, 1], [1, 2]].map(|seeds| seeds.map(|seed| content(seed, LARGE)));
    let before = TestDisk::default();
    save(&mut before.snapshots(), 0, &states[0]).unwrap();
    for operation in 0.. {
        let disk = before.copy();
        let mut snapshots = disk.snapshots();
        let next = disk.get().operations();
        disk.get().fail_at(next + operation);
        let saved = save(&mut snapshots, 1, &states[1]);
        let keeps: [fn(Unsynced<'_>) -> bool; 3] =
            [|_| true, |_| false, |change| matches!(change, Unsynced::Name { file } if file.starts_with("snapshot"))];
        for keep in keeps {
            let crashed = disk.copy();
            crashed.get().crash(keep);
            let mut snapshots = crashed.snapshots();
            let found = snapshots.list().unwrap();
            assert!(found == [0, 1] || (found == [0] && saved.is_err()));
            found.into_iter().for_each(|sequence| assert_eq!(load(&mut snapshots, sequence), states[sequence as usize]));
        }
        if saved.is_ok() {
            return assert!(operation > 8);
        }
    }
}

#[test]
fn r09_a_file_is_removed_once_no_snapshot_handle_or_transfer_needs_it() {
    let (disk, chunks) = (TestDisk::default(), [0, 1, 2].map(|seed| content(seed, LARGE)));
    let names = |indices: &[usize]| indices.iter().map(|index| name(&chunks[*index])).collect::<BTreeSet<_>>();
    (0..3).for_each(|index| _ = save(&mut disk.snapshots(), index as u64, &chunks[index..=index]).unwrap());
    let mut snapshots = disk.snapshots();
    let held = snapshots.load_stored(0).unwrap();
    snapshots.keep_newest(2, 2).unwrap();
    snapshots.remove_unused_chunks(2).unwrap();
    assert_eq!(disk.chunk_names(), names(&[0, 1, 2]));
    drop(held);
    let mut fetched = FetchedChunks::new(disk.clone());
    fetched.open(3).unwrap();
    snapshots.remove_unused_chunks(2).unwrap();
    assert_eq!(disk.chunk_names(), names(&[0, 1, 2]));
    fetched.forget(3).unwrap();
    snapshots.remove_unused_chunks(2).unwrap();
    assert_eq!(disk.chunk_names(), names(&[1, 2]));
}

#[test]
fn an_older_snapshot_is_removed_if_its_own_files_exceed_the_margin() {
    let (disk, chunks) = (TestDisk::default(), [0, 1, 2].map(|seed| content(seed, LARGE)));
    let mut snapshots = disk.snapshots();
    save(&mut snapshots, 1, &chunks).unwrap();
    save(&mut snapshots, 2, &chunks[..1]).unwrap();
    snapshots.remove_larger(2, 81_000).unwrap();
    assert_eq!(disk.chunk_names().len(), 3);
    snapshots.remove_larger(2, 80_000).unwrap();
    assert_eq!((snapshots.list().unwrap(), disk.chunk_names()), (vec![2], [name(&chunks[0])].into()));
}

#[test]
fn r14_a_transfer_puts_large_chunks_into_files_and_finds_them_after_a_restart() {
    let (disk, chunks) = (TestDisk::default(), [content(0, 100), content(1, 200_000)]);
    let open = || {
        let mut fetched = FetchedChunks::with_files(disk.clone(), disk.files());
        fetched.open(7).unwrap();
        fetched
    };
    chunks.iter().for_each(|bytes| open().put(chunk_digest(bytes), bytes).unwrap());
    assert_eq!(disk.chunk_names(), [name(&chunks[1])].into());
    let mut fetched = open();
    assert!(fetched.digests().copied().eq(chunks.iter().map(|bytes| chunk_digest(bytes))));
    for bytes in chunks {
        assert_eq!(fetched.get_stored(&chunk_digest(&bytes)).unwrap().unwrap().read_all(), Ok(bytes));
    }
}

#[test]
fn no_file_is_removed_while_a_backup_keeps_them() {
    let folder = tempfile::tempdir().unwrap();
    let mut snapshots = Snapshots::open(FileDisk::open(folder.path()).unwrap(), &identity()).unwrap();
    let files = snapshots.chunk_files().unwrap().clone();
    save(&mut snapshots, 1, &[content(1, LARGE)]).unwrap();
    let kept = FileDisk::open_unlocked_to_read(folder.path()).unwrap().keep_chunk_files().unwrap();
    save(&mut snapshots, 2, &[content(2, LARGE)]).unwrap();
    snapshots.keep_newest(1, 2).unwrap();
    snapshots.remove_unused_chunks(2).unwrap();
    assert_eq!((files.counts().files, files.may_have_unused()), (2, true));
    // Closing the file would leave the lock to a child process that another test is starting.
    kept.unwrap().unlock().unwrap();
    snapshots.remove_unused_chunks(2).unwrap();
    assert_eq!((files.counts().files, files.may_have_unused()), (1, false));
}

#[test]
fn a_forged_file_with_right_checksums_is_not_unpacked() {
    let (mut disk, bytes) = (TestDisk::default(), content(1, LARGE));
    save(&mut disk.snapshots(), 1, std::slice::from_ref(&bytes)).unwrap();
    format::write(&mut disk, &chunk_digest(&bytes), &content(2, LARGE)).unwrap();
    for files in [None, Some(TestDisk::default().files())] {
        let error = disk.snapshots().unpack(1, files.as_ref()).unwrap_err();
        assert!(matches!(error, SnapshotError::Damaged { file, .. } if file == name(&bytes)));
    }
}

#[test]
fn adopting_a_snapshot_resumes_after_a_crash_at_any_operation() {
    let (source, chunks) = (TestDisk::default(), [content(1, LARGE), content(2, 9), content(3, LARGE)]);
    save(&mut source.snapshots(), 1, &chunks).unwrap();
    let adopt = |disk: &TestDisk| {
        let reader = SnapshotReader::open(source.clone(), "snapshot-00000000000000000001.bin")?;
        Snapshots::open(disk.clone(), &identity())?.adopt(reader)
    };
    for failing in 0.. {
        let disk = TestDisk::default();
        disk.get().fail_at(failing);
        if adopt(&disk).is_ok() {
            return assert!(failing > 10);
        }
        disk.get().crash(|_| failing % 2 == 0);
        adopt(&disk).unwrap();
        assert_eq!(load(&mut disk.snapshots(), 1), chunks);
    }
}

#[test]
fn files_that_are_opened_to_read_are_never_changed() {
    let bytes = content(0, LARGE);
    let (mut disk, ..) = written(&bytes);
    disk.get().damage(&name(&bytes), |file| file[9] ^= 1);
    let files = ChunkFiles::open_to_read(&mut disk).unwrap().unwrap();
    assert!(files.get(chunk_digest(&bytes)).unwrap().read_all().is_err());
    assert_eq!(disk.chunk_names(), [name(&bytes)].into());
}

#[test]
fn sources_with_different_damage_together_supply_all_chunks() {
    let (files, chunks) = (TestDisk::default().files(), [content(1, LARGE), content(2, LARGE), content(3, LARGE)]);
    let unpack_without = |lost: usize| {
        let mut disk = TestDisk::default();
        save(&mut disk.snapshots(), 1, &chunks).unwrap();
        disk.remove(&name(&chunks[lost])).unwrap();
        disk.snapshots().unpack(1, Some(&files))
    };
    assert!(unpack_without(0).unwrap_err().is_damaged_chunk());
    assert_eq!(unpack_without(2).unwrap().chunks.iter().map(|chunk| chunk.read_all().unwrap()).collect::<Vec<_>>(), chunks);
}

#[test]
fn r09_falling_back_to_an_older_snapshot_keeps_a_newer_one_that_only_lacks_a_chunk_file() {
    let (mut disk, chunks) = (TestDisk::default(), [content(1, LARGE), content(2, LARGE), content(3, LARGE)]);
    (1..=3).for_each(|sequence| _ = save(&mut disk.snapshots(), sequence, &chunks[..sequence as usize]).unwrap());
    disk.remove(&name(&chunks[1])).unwrap();
    disk.get().damage("snapshot-00000000000000000003.bin", |file| file[140] ^= 1);

    let mut snapshots = disk.snapshots();
    assert!(snapshots.load_stored(2).unwrap_err().is_damaged_chunk());
    snapshots.remove_above(1).unwrap();
    assert_eq!(snapshots.list().unwrap(), [1, 2]);

    // Another replica has the missing chunk, although it has no snapshot of this state.
    let (_, files, _held) = written(&chunks[1]);
    let salvaged = snapshots.unpack(2, Some(&files)).unwrap();
    assert_eq!(salvaged.chunks.iter().map(|chunk| chunk.read_all().unwrap()).collect::<Vec<_>>(), chunks[..2]);
}

#[test]
fn scrubbing_finds_damage_in_the_file_of_a_snapshot() {
    let disk = TestDisk::default();
    let mut snapshots = disk.snapshots();
    save(&mut snapshots, 1, &[content(1, LARGE)]).unwrap();
    snapshots.scrub(1).unwrap();
    disk.get().damage("snapshot-00000000000000000001.bin", |file| file[140] ^= 1);
    assert!(matches!(snapshots.scrub(1), Err(SnapshotError::Damaged { .. })));
}

#[test]
fn the_errors_with_which_file_systems_report_corruption_count_as_damage() {
    let is_damage = |code| DiskError::new("read", "file", std::io::Error::from_raw_os_error(code)).is_damage();
    // EIO, EBADMSG and EUCLEAN; then EACCES and EMFILE.
    assert_eq!([5, 74, 117, 13, 24].map(is_damage), [true, true, true, false, false]);
}

#[test]
fn written_chunks_stay_in_memory_until_newer_ones_need_it() {
    let files = TestDisk::default().files();
    files.set_cache_bytes(4 * LARGE as u64);
    let chunks = [1, 2, 3].map(|seed| files.store(content(seed, LARGE)));
    chunks.iter().for_each(|chunk| assert!(files.persist(chunk.digest()).unwrap()));
    let misses_after = |chunk: &Chunk| chunk.read(0..9).map(|_| files.counts().cache_misses).unwrap();
    assert_eq!(chunks.each_ref().map(misses_after), [1, 1, 1]);
}

#[test]
fn a_read_that_waits_for_the_disk_holds_up_no_use_of_chunks_in_memory() {
    let bytes = content(0, LARGE);
    let (disk, files, chunk) = written(&bytes);
    chunk.read(0..10).unwrap();
    std::thread::scope(|scope| {
        let stalled_disk = disk.get();
        let slow_read = scope.spawn(|| chunk.read_all());
        while files.0.reader.try_lock().is_ok() {
            std::thread::yield_now();
        }
        assert_eq!(chunk.read(0..10), Ok(bytes.slice(0..10)));
        assert_eq!(files.store(content(1, 10)).read_all(), Ok(content(1, 10)));
        drop(stalled_disk);
        assert_eq!(slow_read.join().unwrap(), Ok(bytes.clone()));
    });
}
