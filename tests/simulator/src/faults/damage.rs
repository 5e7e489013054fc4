//! Corrupts a replica's disk and checks that the replica detects it on restart.

use crate::checks::{Invariant, Promises, Situation};
use crate::options::Fault;
use crate::world::World;
use crate::world::disk::is_injected;
use crate::world::process::{JournalBeforeDamage, Process};
use pbft_crypto::Digest;
use pbft_message::codec;
use pbft_protocol::agreement::Record;
use pbft_replica::RecoveryError;
use pbft_storage::{DiskError, Journal, OpenError, SnapshotError};

impl JournalBeforeDamage {
    /// Whether only duplicates of `records` are missing. These belong to a compaction point whose snapshot is not yet durable.
    fn has_lost_only_copies(&self, id: u32, records: &[Vec<u8>]) -> bool {
        let decode = |record: &Vec<u8>| codec::decode::<Record>(record).ok();
        let promises = Promises::of(id, &records.iter().filter_map(decode).collect::<Vec<_>>());
        let is_copy = |record: &Vec<u8>| match decode(record) {
            Some(Record::Opened(view)) => promises.has_opened(view),
            _ => records.contains(record),
        };
        self.records.strip_prefix(records).is_some_and(|lost| lost.iter().all(is_copy))
    }
}

impl World {
    /// Crashes a process and damages its disk.
    pub fn damage(&mut self, process: u32, fault: Fault) {
        let node = &mut self.processes[process as usize];
        let (Some(running), None) = (&mut node.running, &node.before_damage) else { return };
        // Sometimes seal the journal first, as the daemon does after an idle second. That needs free space.
        node.disk.set_free_space(None);
        let sealed = self.rng.percent(50) && running.writer.seal().is_ok();
        self.crash(process);
        let node = &mut self.processes[process as usize];
        let Some((records, frames)) = read_journal(node) else { return };
        let Some(damage) = node.disk.damage(fault, &mut self.rng) else { return };
        self.trace.event(self.now, [13, u64::from(process), 0], &[], || format!("{process}: {damage}"));
        node.before_damage = Some(JournalBeforeDamage { records, frames, may_lose_last: !sealed, damage });
    }

    /// Damages a chunk file of the replica that the plan has chosen, and sometimes lets its scrubber check all files.
    pub fn rot_chunk(&mut self) {
        let Some(node) = self.plan.rotten_chunks.map(|process| &mut self.processes[process as usize]) else { return };
        let Some(damage) = node.disk.rot_chunk(&mut self.rng) else { return };
        node.has_rotten_chunks = true;
        self.trace.event(self.now, [13, u64::from(node.index), 1], &[], || format!("{}: {damage}", node.index));
        if self.rng.percent(30) {
            self.scrub_rotten_chunks();
        }
    }

    /// Lets the scrubber of the replica whose chunk files rot check them all, if the replica is running.
    pub fn scrub_rotten_chunks(&self) {
        let running = self.plan.rotten_chunks.and_then(|process| self.processes[process as usize].running.as_ref());
        if let Some(files) = running.and_then(|running| running.snapshots.chunk_files()) {
            (0..files.counts().files).fold(Digest::ZERO, |last, _| files.scrub(last));
        }
    }

    /// Whether a process ends and starts again after a disk error, because the simulator has caused the error.
    pub fn is_expected(&self, process: u32, error: &DiskError) -> bool {
        let node = &self.processes[process as usize];
        self.situations.reach_if(error.is_lost_chunk() && node.correct, Situation::DamagedChunkFound);
        is_injected(error) || ((error.is_lost_chunk() || error.is_repaired()) && (node.has_rotten_chunks || !node.correct))
    }

    /// Checks a start from a damaged disk: either no promise is lost, or the start fails with an error that locates the damage.
    pub fn after_damage(&mut self, process: u32, started: &Result<(), RecoveryError>) {
        let node = &mut self.processes[process as usize];
        let Some(before) = &node.before_damage else { return };
        let problem = match started {
            Err(error) if reports_location(error) => None,
            Err(error) => Some(format!("the error does not locate the damage: {error}")),
            Ok(()) => match read_journal(node) {
                // Recovery appends the hand-offs that only a snapshot holds.
                Some((records, _)) if records.starts_with(&before.records) => None,
                Some((records, frames))
                    if before.records.starts_with(&records) && frames + 1 == before.frames && before.may_lose_last =>
                {
                    None
                }
                Some((records, _))
                    if before.has_lost_only_copies(node.running.as_ref().map_or(0, |running| running.core.id.0), &records) =>
                {
                    None
                }
                Some((records, _)) => Some(format!("only {} of {} records were recovered", records.len(), before.records.len())),
                None => Some("the replica started from an unreadable journal".to_owned()),
            },
        };
        if let Some(problem) = problem {
            let detail = format!("process {process}, {}: {problem}", before.damage);
            self.verdict.fail(Invariant::DamageIsFound, || detail);
        }
        if started.is_ok() {
            node.before_damage = None;
        }
    }
}

/// The records in a process's journal, and the number of frames.
fn read_journal(process: &Process) -> Option<(Vec<Vec<u8>>, u64)> {
    let mut records = Vec::new();
    let summary = Journal::read(process.disk.copy(), |_, record| records.push(record.to_vec())).ok()?;
    Some((records, summary.frames))
}

const fn reports_location(error: &RecoveryError) -> bool {
    matches!(
        error,
        RecoveryError::Journal(
            OpenError::Damaged { .. } | OpenError::BrokenChain { .. } | OpenError::MissingSegment { .. } | OpenError::Format { .. }
        ) | RecoveryError::Undecodable { .. }
            | RecoveryError::Unverified { .. }
            | RecoveryError::Snapshot(SnapshotError::Damaged { .. })
    )
}
