//! Fuzzes journal recovery after writes, crashes and corruption (R15). A crash must lose no acknowledged record, and after
//! corruption the recovered records must be a prefix of those written.

use crate::allocation::within;
use crate::cluster::key;
use crate::input::Input;
use pbft_crypto::Digest;
use pbft_storage::{Disk, Identity, Journal, JournalError, MemoryDisk, OpenError};

pub fn run(data: &[u8]) {
    let mut input = Input(data);
    let mut world = World::create(1024 + 64 * u64::from(input.byte() % 32));
    for _ in 0..input.byte() % 24 {
        world.step(&mut input);
    }
    world.damage(&mut input);
}

fn identity() -> Identity {
    Identity { cluster: Digest::of("fuzz", &[]), owner: key(0).public() }
}

struct World {
    journal: Option<Journal<MemoryDisk>>,
    /// The acknowledged records.
    written: Vec<Vec<u8>>,
    serial: u64,
}

impl World {
    fn create(segment_size: u64) -> Self {
        let journal = Journal::create(MemoryDisk::default(), &identity(), &[7; 32], segment_size).expect("a fresh disk");
        Self { journal: Some(journal), written: Vec::new(), serial: 0 }
    }

    fn step(&mut self, input: &mut Input<'_>) {
        match input.byte() % 8 {
            0..=4 => self.write(input, false, None),
            5 if input.byte().is_multiple_of(4) => self.seal(),
            5 => self.write(input, true, None),
            6 => self.reopen(|_| false, &[]),
            _ => {
                let (compact, fails) = (input.byte().is_multiple_of(3), u64::from(input.byte() % 8));
                self.write(input, compact, Some(fails));
            }
        }
    }

    /// Commits a group, or compacts the journal to a subset of its records. With `fails`, the disk fails after that many
    /// operations, which ends in a crash.
    fn write(&mut self, input: &mut Input<'_>, compact: bool, fails: Option<u64>) {
        let records = if compact { self.some_written(input) } else { self.group(input) };
        let mut journal = self.journal.take().expect("open");
        if let Some(fails) = fails {
            let operations = journal.disk_mut().operations();
            journal.disk_mut().fail_at(operations + fails);
        }
        let result = if compact {
            journal.begin_compaction(&records).and_then(|()| journal.finish_compaction())
        } else {
            journal.commit(&records)
        };
        self.journal = Some(journal);
        let both = [self.written.clone(), records.clone()].concat();
        let after = if compact { records } else { both.clone() };
        match result {
            Ok(()) => self.written = after,
            Err(JournalError::Disk(_)) => {
                let keep: [u8; 8] = input.array();
                let mut keep = keep.iter().cycle().map(|byte| *byte > 99);
                self.reopen(move |_| keep.next().unwrap_or(false), &[after, both]);
            }
            Err(error) => panic!("{error}"),
        }
    }

    fn seal(&mut self) {
        if self.journal.as_mut().expect("open").seal().is_err() {
            self.reopen(|_| false, &[]);
        }
    }

    fn group(&mut self, input: &mut Input<'_>) -> Vec<Vec<u8>> {
        let mut record = || {
            self.serial += 1;
            let length = usize::from(input.byte()) * if input.byte() > 240 { 16 } else { 1 };
            [self.serial.to_le_bytes().to_vec(), vec![self.serial as u8; length]].concat()
        };
        let count = 1 + self.written.len() % 3;
        (0..count).map(|_| record()).collect()
    }

    fn some_written(&self, input: &mut Input<'_>) -> Vec<Vec<u8>> {
        let every = 1 + input.below(4);
        self.written.iter().step_by(every).cloned().collect()
    }

    /// Crashes and reopens the journal. It must then hold the acknowledged records or one of the `in_flight` alternatives.
    fn reopen(&mut self, keep: impl FnMut(pbft_storage::Unsynced<'_>) -> bool, in_flight: &[Vec<Vec<u8>>]) {
        let mut disk = self.journal.take().expect("open").into_disk();
        disk.crash(keep);
        let (opened, records) = open(disk);
        let (journal, _) = opened.expect("a crash must not corrupt the journal");
        assert!(records == self.written || in_flight.contains(&records), "recovered records differ from the acknowledged ones");
        self.journal = Some(journal);
        self.written = records;
    }

    fn damage(mut self, input: &mut Input<'_>) {
        let mut disk = self.journal.take().expect("open").into_disk();
        disk.crash(|_| false);
        let files = disk.list().expect("in-memory disk");
        let mut bytes = 0;
        while !input.is_empty() {
            let file = &files[input.below(files.len())];
            disk.damage(file, |content| input.damage(content));
            bytes += 1;
        }
        for file in &files {
            bytes += disk.size(file).expect("in-memory disk") as usize;
        }
        // The limit allows for the segment, the collected records and the in-memory disk's copies.
        let (opened, records) = within(8 * bytes + (64 << 10), || open(disk));
        let Ok((journal, _)) = opened else { return };
        assert!(self.written.starts_with(&records), "the recovered records are not a prefix of those written");
        let (again, reopened) = open(journal.into_disk());
        let (_, torn) = again.expect("it was just opened");
        assert_eq!((reopened, torn), (records, None), "reopening must give the same records and no torn tail");
    }
}

type Opened = Result<(Journal<MemoryDisk>, Option<pbft_storage::TornTail>), OpenError>;

fn open(disk: MemoryDisk) -> (Opened, Vec<Vec<u8>>) {
    let mut records = Vec::new();
    (Journal::open(disk, &identity(), |_, record| records.push(record.to_vec())), records)
}
