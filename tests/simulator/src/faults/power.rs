//! Cuts the power of copies of one replica's disk, between the steps of its writes and after them (R9, R15).
//!
//! A missing sync leaves a window of one or two operations, which the crashes of the replicas themselves seldom hit.

use crate::checks::{Invariant, Situation};
use crate::world::World;
use crate::world::disk::{SECTOR, SharedDisk};
use crate::world::disk_samples::{Change, FileKind, Sample};
use crate::world::process::Process;
use pbft_storage::{Disk, Journal, OpenError, Snapshots, is_segment};
use std::error::Error;

type Checked = Result<(), Box<dyn Error>>;

/// The data that a process has just reported as durable.
#[derive(Clone, Copy, Debug)]
pub enum Durable {
    Nothing,
    Records,
    Compaction,
    Snapshot(u64),
}

impl World {
    /// Chooses the replica whose disk is sampled. This leaves the run itself unchanged.
    pub fn sample_one_disk(&mut self) {
        let is_sound = |node: &&Process| node.correct && self.plan.rotten_chunks != Some(node.index);
        let candidates: Vec<&Process> = self.processes.iter().filter(is_sound).collect();
        let mut rng = self.rng.clone();
        if let Some(node) = rng.choose(&candidates) {
            node.disk.start_sampling(rng);
        }
    }

    /// Checks the samples that a process's disk has taken, and if there are any, the report that followed them.
    pub fn check_power_failures(&self, process: u32, durable: Durable) {
        let node = &self.processes[process as usize];
        let samples = node.disk.take_samples();
        if samples.is_empty() {
            return;
        }
        for mut sample in samples {
            let is_compaction = sample.kind == FileKind::Segment && sample.change == Change::Removal;
            self.situations.reach_if(is_compaction, Situation::PowerFailsInCompaction);
            self.situations.reach_if(sample.kind == FileKind::Snapshot, Situation::PowerFailsInSnapshot);
            let checked = match sample.kind {
                FileKind::Segment | FileKind::End => interrupt_journal(node, &mut sample),
                FileKind::Snapshot | FileKind::Chunk => interrupt_snapshot(node, &mut sample),
            };
            if let Err(error) = checked {
                let Sample { change, file, .. } = sample;
                self.verdict
                    .fail(Invariant::Recovers, || format!("if process {process} stops after {change:?} of {file}: {error}"));
            }
        }
        if let Err(error) = check_report(node, durable) {
            self.verdict.fail(Invariant::Recovers, || format!("if process {process} loses power after {durable:?}: {error}"));
        }
    }
}

fn require(holds: bool, problem: &str) -> Checked {
    if holds { Ok(()) } else { Err(problem.into()) }
}

fn records(disk: impl Disk) -> Result<Vec<Vec<u8>>, OpenError> {
    let mut records = Vec::new();
    Journal::read(disk, |_, record| records.push(record.to_vec()))?;
    Ok(records)
}

/// Restarts the journal after a power failure, a kill or a failed sync. All that it then reads or writes must be durable.
fn interrupt_journal(node: &Process, sample: &mut Sample) -> Checked {
    let mut disk = if sample.rng.percent(50) { sample.after_power_failure() } else { sample.disk.clone() };
    if matches!(sample.change, Change::Header | Change::Append) && sample.rng.percent(50) {
        disk.fail_at(disk.operations());
        let _ = disk.sync(&sample.file);
    }
    disk.fail_at(u64::MAX);
    disk.set_capacity(None);
    let mut expected = Vec::new();
    let (mut journal, _) = Journal::open(&mut disk, &node.identity, |_, record| expected.push(record.to_vec()))?;
    let writes = sample.rng.percent(50);
    if writes {
        expected.push(b"next".to_vec());
        journal.commit(&[b"next"])?;
    }
    let seals = writes && sample.rng.percent(50);
    if seals {
        journal.seal()?;
    }
    disk.crash(|_| false);
    let mut found = Vec::new();
    let mut last_frame = None;
    Journal::read(&mut disk, |location, record| {
        found.push(record.to_vec());
        last_frame = Some((location.file.to_owned(), location.offset as usize));
    })?;
    require(found == expected, "a later power failure changes the recovered records")?;
    match last_frame {
        Some((file, offset)) if seals => {
            disk.damage(&file, |content| content[offset - offset % SECTOR..].fill(0));
            require(records(disk).is_err(), "the loss of a sealed record would go unnoticed")
        }
        _ if writes => expect_end_recorded(disk),
        _ => Ok(()),
    }
}

fn expect_end_recorded(mut disk: impl Disk) -> Checked {
    let newest = disk.list()?.into_iter().rfind(|file| is_segment(file)).ok_or("no segment is left")?;
    disk.remove(&newest)?;
    require(records(disk).is_err(), "the loss of the newest segment would go unnoticed")
}

fn interrupt_snapshot(node: &Process, sample: &mut Sample) -> Checked {
    expect_snapshot(node, SharedDisk::of(sample.after_power_failure()), node.saved_snapshot)?;
    // If only the process dies, the next one relies on the snapshot that it sees.
    let disk = SharedDisk::of(sample.disk.clone());
    disk.clear_failure();
    let mut snapshots = Snapshots::open(disk.clone(), &node.identity)?;
    let newest = snapshots.list()?.pop();
    disk.crash(|_| false);
    require(snapshots.list()?.pop() == newest, "a later power failure loses the recovered snapshot")
}

/// Checks that the newest snapshot is whole, and not older than the one at `saved`.
fn expect_snapshot(node: &Process, disk: SharedDisk, saved: u64) -> Checked {
    let mut snapshots = Snapshots::of(disk, &node.identity);
    let newest = snapshots.list()?.pop();
    if let Some(sequence) = newest {
        snapshots.check(sequence)?;
    }
    require(newest.unwrap_or(0) >= saved, "a durable snapshot is lost")
}

fn check_report(node: &Process, durable: Durable) -> Checked {
    let disk = node.disk.after_power_failure();
    match durable {
        Durable::Nothing => Ok(()),
        Durable::Records | Durable::Compaction => {
            require(records(disk.clone())? == records(node.disk.clone())?, "the journal has other records")?;
            if matches!(durable, Durable::Records) { expect_end_recorded(disk) } else { Ok(()) }
        }
        Durable::Snapshot(sequence) => {
            // Recovery falls back on the previous snapshot, so that must keep its chunk files too.
            let mut snapshots = Snapshots::of(node.disk.clone(), &node.identity);
            let previous = node.saved_snapshot;
            if snapshots.list()?.contains(&previous) {
                snapshots.check(previous)?;
            }
            expect_snapshot(node, disk, sequence)
        }
    }
}
