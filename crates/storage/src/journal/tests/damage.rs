//! Tests that corruption of acknowledged data is refused with its file and offset (R15, R16).

use super::*;
use pbft_crypto::seeded::Rng;
use proptest::prelude::*;

#[test]
fn r15_zeroed_frames_at_the_end_of_an_older_segment_are_refused() {
    let mut disk = committed(12).into_disk();
    let length = frame::length(&group(1));
    disk.damage(&segment::name(2), |bytes| bytes[segment::HEADER + length..].fill(0));
    let Err(OpenError::Damaged { file, offset, damage }) = open(disk).map(|_| ()) else { panic!("accepted") };
    assert_eq!((file, offset as usize, damage), (segment::name(2), segment::HEADER + length, Damage::Frame));
}

#[test]
fn r15_a_missing_segment_is_refused_by_name() {
    let journal = committed(12);
    let newest = journal.segment.number;
    for missing in 1..=newest {
        let mut disk = journal.disk.clone();
        disk.remove(&segment::name(missing)).unwrap();
        let error = open(disk).map(|_| ()).unwrap_err();
        assert!(matches!(&error, OpenError::MissingSegment { file } if *file == segment::name(missing)), "{error}");
    }
}

#[test]
fn r15_a_truncated_or_extended_segment_is_refused_with_file_and_offset() {
    let journal = committed(12);
    for number in 1..=journal.segment.number {
        for length in [0, 100, 600, SEGMENT as usize - 1, SEGMENT as usize + 1] {
            let mut disk = journal.disk.clone();
            disk.damage(&segment::name(number), |bytes| bytes.resize(length, 0));
            let Err(OpenError::Damaged { file, offset, damage }) = open(disk).map(|_| ()) else { panic!("accepted") };
            let expected =
                if length < segment::HEADER { Damage::Header } else { Damage::Size { found: length as u64, expected: SEGMENT } };
            let at = if length < segment::HEADER { 0 } else { SEGMENT.min(length as u64) };
            assert_eq!((file, offset, damage), (segment::name(number), at, expected));
        }
    }
}

#[test]
fn r15_a_segment_of_another_run_of_the_same_replica_breaks_the_chain() {
    let mut disk = committed(12).into_disk();
    let mut other = create(MemoryDisk::default());
    (1..13).for_each(|commit| other.commit(&group(commit + 100)).unwrap());
    let foreign = other.disk.read_at(&segment::name(2), 0, u64::MAX).unwrap();
    disk.damage(&segment::name(2), |bytes| *bytes = foreign);
    let error = open(disk).map(|_| ()).unwrap_err();
    assert!(matches!(&error, OpenError::BrokenChain { file, offset: 0 } if *file == segment::name(2)), "{error}");
}

#[test]
fn r15_a_frame_moved_or_repeated_breaks_the_chain() {
    let mut disk = committed(2).into_disk();
    let length = frame::length(&group(1));
    disk.damage("journal-00000001.log", |bytes| {
        bytes.copy_within(segment::HEADER..segment::HEADER + length, segment::HEADER + length)
    });
    let Err(OpenError::BrokenChain { offset, .. }) = open(disk).map(|_| ()) else { panic!("accepted") };
    assert_eq!(offset as usize, segment::HEADER + length);
}

/// Compaction frames are synced before their segment gets its name, so even the last one cannot be torn.
#[test]
fn r15_damage_to_the_last_compaction_frame_is_refused() {
    let mut journal = committed(4);
    journal.compact(&group(4)).unwrap();
    let (file, end) = (journal.file.clone(), journal.end);
    for at in segment::HEADER as u64..end {
        let mut disk = journal.disk.clone();
        disk.damage(&file, |bytes| bytes[at as usize] ^= 1);
        let Err(OpenError::Damaged { offset, damage: Damage::Frame, .. }) = open(disk).map(|_| ()) else { panic!("accepted") };
        assert_eq!(offset, segment::HEADER as u64);
    }
}

#[test]
fn an_unsupported_format_version_is_refused() {
    for version in [0u32, 1, 3, u32::MAX] {
        let mut disk = committed(1).into_disk();
        disk.damage("journal-00000001.log", |bytes| {
            let mut header = bytes[..164].to_vec();
            header[8..12].copy_from_slice(&version.to_le_bytes());
            crate::fields::append_checksum(&mut header);
            bytes[..168].copy_from_slice(&header);
        });
        match open(disk).map(|_| ()) {
            Err(OpenError::Format { found, supported, .. }) => assert_eq!((found, supported), (version, 2)),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn r16_a_journal_of_another_replica_or_cluster_is_refused() {
    let disk = committed(3).into_disk();
    let other_cluster = Identity { cluster: Digest::from_bytes([8; 32]), ..identity(2) };
    for other in [identity(3), other_cluster] {
        match Journal::open(disk.clone(), &other, |_, _| {}) {
            Err(OpenError::Foreign { file, found }) => assert_eq!((file.as_str(), found), ("journal-00000001.log", identity(2))),
            other => panic!("{other:?}"),
        }
    }
}

const KINDS: [&str; 11] = [
    "truncated",
    "flipped",
    "zeroed",
    "junk",
    "frame over frame",
    "frames swapped",
    "segments swapped",
    "another run's",
    "another replica's",
    "empty",
    "longer",
];

fn other_journal(owner: u8, secret: u8) -> MemoryDisk {
    let mut journal = Journal::create(MemoryDisk::default(), &identity(owner), &[secret; 32], SEGMENT).unwrap();
    (101..120).for_each(|commit| journal.commit(&group(commit)).unwrap());
    journal.into_disk()
}

/// Applies the given kind of damage to a random segment, or to two for a swap.
fn damage(disk: &mut MemoryDisk, kind: &str, rng: &mut Rng) {
    let mut files = disk.list().unwrap();
    files.retain(|file| segment::number(file).is_some());
    let file = &files[rng.index(files.len())];
    let other = files[rng.index(files.len())].clone();
    let content = disk.read_at(&other, 0, u64::MAX).unwrap();
    let own = disk.read_at(file, 0, u64::MAX).unwrap();
    let (sector, from) = (rng.index(9) * SECTOR, rng.index(9) * SECTOR);
    disk.damage(file, |bytes| match kind {
        "truncated" => bytes.truncate(rng.index(bytes.len())),
        "flipped" => bytes[rng.index(9 * SECTOR)] ^= 1 << rng.index(8),
        "zeroed" => bytes[sector..sector + SECTOR].fill(0),
        "junk" => bytes[sector..sector + SECTOR].iter_mut().for_each(|byte| *byte = rng.index(256) as u8),
        "frame over frame" => bytes[sector..sector + SECTOR].copy_from_slice(&content[from..from + SECTOR]),
        "frames swapped" => (0..SECTOR).for_each(|at| bytes.swap(sector + at, from + at)),
        "segments swapped" => bytes.clone_from(&content),
        "another run's" if files.len() > 1 => *bytes = other_journal(2, 1).read_at(file, 0, u64::MAX).unwrap_or_default(),
        "another replica's" => *bytes = other_journal(3, 1).read_at(file, 0, u64::MAX).unwrap_or_default(),
        "empty" => bytes.clear(),
        _ => bytes.extend(vec![rng.index(256) as u8; 1 + rng.index(2000)]),
    });
    if kind == "segments swapped" {
        disk.damage(&other, |bytes| *bytes = own);
    }
}

/// Either all acknowledged records are recovered, or the error locates the damage. The one exception: an unsealed last frame with
/// a zeroed sector is taken for a torn tail.
#[test]
fn r15_random_damage_is_refused_with_its_location_or_loses_nothing() {
    let mut outcomes = BTreeMap::new();
    for seed in 1..3000u64 {
        let mut rng = Rng::new(seed);
        let mut journal = committed(rng.index(3) as u8 * 7);
        let compacted = rng.index(2) == 0;
        if compacted {
            journal.compact(&groups(40..42)).unwrap();
        }
        let count = rng.index(10) as u8;
        (50..50 + count).for_each(|commit| journal.commit(&group(commit)).unwrap());
        let sealed = rng.index(3) > 0;
        if sealed {
            journal.seal().unwrap();
        }
        let (last, unsealed) = (journal.file.clone(), !journal.sealed);
        let intact = journal.into_disk();
        let (_, expected, _) = open(intact.clone()).unwrap();
        let mut disk = intact.clone();
        let kind = KINDS[rng.index(KINDS.len())];
        damage(&mut disk, kind, &mut rng);
        let mut changed = disk.list().unwrap();
        changed.retain(|file| read(&mut disk, file) != read(&mut intact.clone(), file));
        let before = disk.clone();
        let outcome = match open(&mut disk) {
            Ok((_, records, torn)) => {
                let zeroed =
                    changed.iter().all(|file| is_zeroed(&read(&mut before.clone(), file), &read(&mut intact.clone(), file)));
                let lost_last = unsealed && zeroed && records == expected[..expected.len().saturating_sub(2)];
                assert!(records == expected || lost_last, "seed {seed}: {kind} loses an acknowledged record");
                assert!(zeroed || torn.is_some_and(|torn| torn.file == last), "seed {seed}: {kind} is not reported");
                "costs nothing"
            }
            Err(error) => {
                let text = error.to_string();
                assert!(
                    changed.iter().any(|file| text.starts_with(file)) || kind == "another run's",
                    "seed {seed}: {kind} of {changed:?}: {text}"
                );
                let concerns_whole_file =
                    matches!(error, OpenError::Foreign { .. } | OpenError::MissingSegment { .. } | OpenError::Format { .. });
                assert!(text.contains("offset") || concerns_whole_file, "seed {seed}: {text}");
                assert_eq!(disk, before, "seed {seed}: a refused journal is left alone");
                "refused"
            }
        };
        *outcomes.entry((kind, outcome)).or_insert(0) += 1;
    }
    for kind in KINDS {
        assert!(outcomes.get(&(kind, "refused")).is_some_and(|count| *count > 40), "{outcomes:?}");
    }
    assert!(outcomes.get(&("junk", "costs nothing")).is_some_and(|count| *count > 5), "beyond the end: {outcomes:?}");
}

fn read(disk: &mut MemoryDisk, file: &str) -> Vec<u8> {
    disk.read_at(file, 0, u64::MAX).unwrap()
}

/// Whether `damaged` differs from `intact` only by bytes that were set to zero.
fn is_zeroed(damaged: &[u8], intact: &[u8]) -> bool {
    damaged.len() == intact.len() && damaged.iter().zip(intact).all(|(one, other)| *one == 0 || one == other)
}

proptest! {
    #[test]
    fn recovery_of_arbitrary_bytes_ends_in_an_error(bytes in proptest::collection::vec(any::<u8>(), 0..2000)) {
        let mut disk = MemoryDisk::default();
        disk.create(&segment::name(1)).unwrap();
        disk.write_at(&segment::name(1), 0, &bytes).unwrap();
        let refused = matches!(open(disk), Err(OpenError::Damaged { damage: Damage::Header, .. }));
        prop_assert!(refused);
    }
}
