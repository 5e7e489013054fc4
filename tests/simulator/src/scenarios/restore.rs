//! Restores and salvages copies of the disks of correct replicas and learners, as a power failure would leave them (R14, R22).

use crate::checks::{Invariant, Situation};
use crate::program::LedgerProgram;
use crate::service::{TestService, new_service};
use crate::world::World;
use crate::world::disk::SharedDisk;
use crate::world::process::Process;
use pbft_message::SequenceNumber;
use pbft_program::ProgramService;
use pbft_protocol::service::Service;
use pbft_replica::{Backup, BackupError, ReplayError, Salvage, replay_backup, restore_backup, verify_backup};
use pbft_services::kv::{KeyRange, KvResult, Operation, RangeEnd, StepResult};
use pbft_storage::{ChunkFiles, Journal, MemoryDisk, SnapshotReader};
use std::any::Any;
use std::error::Error;

/// The number of times that a run takes copies. Each costs the verification of whole journals.
const MAX_SALVAGES: u32 = 3;
const BACKUP_FILE: &str = "backup";

impl World {
    /// Sometimes salvages some disks and restores one, while requests are in flight.
    pub fn tend_salvage(&mut self) {
        let is_busy = self.clients.iter().any(|client| client.session.in_flight() > 0) && self.history.reference.through().0 > 0;
        if !self.plan.activities.salvages || self.salvages >= MAX_SALVAGES || !is_busy || !self.rng.percent(15) {
            return;
        }
        self.salvages += 1;
        self.salvage_some_disks();
    }

    /// Salvages some disks at the end of a run that has a learner. Few runs have one, and its journal must never count.
    pub fn salvage_with_learners(&mut self) {
        if self.processes.iter().any(|process| process.is_learner) {
            self.salvage_some_disks();
        }
    }

    /// Salvages the disks of up to four correct replicas and of all learners, and restores the first.
    pub fn salvage_some_disks(&mut self) {
        let is_intact = |process: &&Process| process.correct && !process.is_new && !process.has_rotten_chunks;
        let mut sources: Vec<&Process> = self.processes.iter().filter(is_intact).collect();
        self.rng.shuffle(&mut sources);
        sources.truncate(self.rng.between(1, 4) as usize);
        let numbers: Vec<u32> = sources.iter().map(|process| process.index).collect();
        self.trace.note(self.now, || format!("the disks of {numbers:?} are salvaged"));
        if let Err(error) = self.salvage(&sources).and_then(|()| self.restore(sources[0])) {
            self.verdict.fail(Invariant::RestoresAreExact, || format!("with the disks of {numbers:?}: {error}"));
        }
    }

    fn new_service(&self) -> Box<dyn Service> {
        new_service(self.authenticator.genesis(), LedgerProgram::default(), None)
    }

    fn salvage(&self, sources: &[&Process]) -> Result<(), Box<dyn Error>> {
        let files = ChunkFiles::open(&SharedDisk::default())?;
        let mut salvage = Salvage::new(self.authenticator.chain().clone()).unpacking_into(files.as_ref());
        for process in sources {
            let disk = process.disk.after_power_failure();
            salvage.add_data((disk.clone(), disk))?;
        }
        for learner in self.processes.iter().filter(|process| process.is_learner) {
            let disk = learner.disk.after_power_failure();
            // A learner's disk may be damaged again, and is then of no use.
            let _ = salvage.add_data((disk.clone(), disk));
        }
        let salvaged = match salvage.finish(self.new_service()) {
            // With too few journals, a prepared batch need not be the one that was committed.
            Err(BackupError::Replay(ReplayError::Uncommitted(_))) => return Ok(()),
            salvaged => salvaged?,
        };
        let (loss, committed) = (salvaged.loss, self.history.reference.through());
        self.situations.reach_if(loss.is_complete(), Situation::CompleteSalvage);
        self.situations.reach_if(loss.prepared_only > 0, Situation::SalvageOfPreparedBatch);
        if salvaged.doubts[sources.len()..].contains(&None) {
            return Err(format!("{loss:?} counts the journal of a learner").into());
        }
        if loss.is_complete() && loss.recovered < committed {
            return Err(format!("{loss:?} counts as complete, although {committed} is committed").into());
        }
        let end = self.history.reference.ends().get(salvaged.chain.epoch().0 as usize);
        if loss.is_complete() && end.is_some_and(|(end, _)| *end == loss.recovered) {
            return Err(format!("{loss:?} counts as complete, although no source knows the epoch that follows").into());
        }
        // With too few journals, a prepared batch need not be the one that was committed.
        if loss.is_complete() || loss.prepared_only == 0 { self.expect_state(salvaged.service, loss.recovered) } else { Ok(()) }
    }

    /// Takes a backup, restores it into a new home, and takes a backup of that.
    fn restore(&self, process: &Process) -> Result<(), Box<dyn Error>> {
        let Some((file, last)) = self.back_up(&process.disk.after_power_failure())? else { return Ok(()) };
        let open = || SnapshotReader::open(file.clone(), BACKUP_FILE);
        let (contents, home) = (verify_backup(open()?, &self.authenticator)?, SharedDisk::default());
        Journal::create(home.clone(), &process.identity, &[0; 32], self.plan.segment_bytes)?;
        restore_backup((home.clone(), home.clone()), &process.identity, open()?, &contents)?;
        self.situations.reach(Situation::BackupRestored);
        let restored = self.back_up(&home)?.map(|(_, last)| last);
        if restored == Some(last) { Ok(()) } else { Err(format!("a backup of {last} is restored up to {restored:?}").into()) }
    }

    /// Writes and checks a backup, unless the disk holds no batch yet. Also returns its last sequence number.
    fn back_up(&self, disk: &SharedDisk) -> Result<Option<(MemoryDisk, SequenceNumber)>, Box<dyn Error>> {
        let backup = match Backup::extract((disk.clone(), disk.clone()), self.new_service(), &self.authenticator) {
            Err(BackupError::NothingStable) => return Ok(None),
            extracted => extracted?,
        };
        let (mut file, last) = (MemoryDisk::default(), backup.contents().last_sequence());
        backup.write(&mut file, BACKUP_FILE)?;
        let service = replay_backup(SnapshotReader::open(file.clone(), BACKUP_FILE)?, self.new_service(), &self.authenticator)?;
        self.expect_state(service, last).map(|()| Some((file, last)))
    }

    /// Compares a service with the model after `sequence`, if the model has got that far.
    fn expect_state(&self, mut service: Box<dyn Service>, sequence: SequenceNumber) -> Result<(), Box<dyn Error>> {
        let Some(revision) = self.history.reference.revision_at(sequence) else { return Ok(()) };
        let service: &mut dyn Any = &mut *service;
        let is_exact = if let Some(ledger) = &self.history.reference.ledger {
            let service = service.downcast_ref::<ProgramService>().ok_or("the service is not the ledger")?;
            ledger.is_state_at(sequence, service.entries()?)
        } else {
            let service = service.downcast_mut::<TestService>().ok_or("the service is not the store")?;
            let entries = self.history.reference.store.model.entries(&KeyRange::prefix(""), revision);
            let found = service.store.apply(&Operation::range("", RangeEnd::Last, 0), usize::MAX);
            found == KvResult::Step(StepResult::Range { revision, entries, more: false })
        };
        if is_exact { Ok(()) } else { Err(format!("the state at {sequence} is not the model's").into()) }
    }
}
