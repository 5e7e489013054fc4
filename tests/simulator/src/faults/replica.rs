//! Makes replicas lose or roll back their disk, and plays the operator who attends to a halted replica (R9, R16).

use crate::plan::ReplicaFault;
use crate::world::World;
use crate::world::event::Event;
use pbft_protocol::agreement::Replica;
use pbft_replica::{create_learner, repair};
use pbft_storage::MemoryDisk;
use std::time::Duration;

impl World {
    /// Schedules the disk losses and rollbacks of the plan.
    pub fn schedule_replica_faults(&mut self) {
        let max = self.plan.safety.as_micros() as u64;
        for (process, fault) in self.plan.replica_faults.clone() {
            let is_early = self.plan.activities.learner == Some(process);
            let at = if is_early { self.rng.micros(50_000, 300_000) } else { self.rng.micros(max / 4, max) };
            if let ReplicaFault::Rollback { .. } = fault {
                let copied = self.rng.micros(0, at.as_micros() as u64);
                self.schedule(copied, Event::CopyDisk { process });
            }
            if !matches!(fault, ReplicaFault::Nondeterminism(_)) {
                self.schedule(at, Event::LoseDisk { process });
            }
        }
    }

    /// Copies a replica's disk for a later rollback.
    pub fn on_copy_disk(&mut self, process: u32) {
        let node = &mut self.processes[process as usize];
        node.disk_copy = (!node.is_new).then(|| node.disk.copy());
    }

    /// Crashes a replica and replaces its disk with the earlier copy, or with an empty disk if there is none.
    pub fn on_lose_disk(&mut self, process: u32) {
        self.crash(process);
        let node = &mut self.processes[process as usize];
        let old = node.disk_copy.take();
        node.is_new = old.is_none();
        node.disk.replace(old.unwrap_or_default());
        node.obeys_recovery = self.plan.replica_faults.get(&process).is_none_or(|fault| fault.obeys_recovery());
        let what = if node.is_new { "empty" } else { "an old copy" };
        self.trace.event(self.now, [14, u64::from(process), 0], &[], || format!("the disk of {process} is {what}"));
        if self.plan.activities.learner == Some(process) {
            self.rejoin_as_learner(process);
            self.schedule(Duration::from_millis(20), Event::Start { process });
        }
    }

    /// Acts as `pbftd start --rejoin` does on an empty disk.
    fn rejoin_as_learner(&mut self, process: u32) {
        let node = &mut self.processes[process as usize];
        node.disk.replace(MemoryDisk::default());
        create_learner(node.disk.clone(), &node.identity, &[process as u8; 32], self.plan.segment_bytes)
            .expect("an empty disk accepts a journal");
        node.is_new = false;
        node.is_learner = true;
        node.is_repaired = true;
    }

    /// Schedules one visit by an operator if a replica with a planned fault has halted.
    pub fn call_operator(&mut self, process: u32) {
        let node = &mut self.processes[process as usize];
        let halted = node.replica().and_then(Replica::halted);
        if halted.is_none() || node.operator_called || !self.plan.replica_faults.contains_key(&process) {
            return;
        }
        node.operator_called = true;
        let delay = self.rng.micros(50_000, 800_000);
        self.schedule(delay, Event::Operator { process });
    }

    /// Acts as the operator: runs `pbftd repair` or, if that fails, sometimes `pbftd start --rejoin` on an empty disk.
    pub fn on_operator(&mut self, process: u32) {
        self.crash(process);
        let rejoins = self.rng.percent(50);
        let node = &self.processes[process as usize];
        let outcome = match repair(node.disk.clone(), &node.identity) {
            Ok(alarm) => format!("repairs it: {alarm}"),
            Err(_) if rejoins => {
                self.rejoin_as_learner(process);
                "lets it rejoin as a learner".to_owned()
            }
            Err(error) => format!("leaves it halted: {error}"),
        };
        if !outcome.starts_with("leaves") {
            let node = &mut self.processes[process as usize];
            (node.diverges_at, node.is_repaired) = (None, true);
        }
        self.trace.event(self.now, [15, u64::from(process), 0], &[], || format!("the operator of {process} {outcome}"));
        self.schedule(Duration::from_millis(20), Event::Start { process });
    }
}

#[cfg(test)]
mod tests {
    use crate::options::{Fault, Options};
    use crate::plan::Workload;
    use crate::program::Defect;
    use crate::run::{draw_world, run_catching_panics, run_phases};

    #[test]
    fn r40_a_replica_whose_program_is_erratic_keeps_the_right_state_and_its_vote() {
        let faults = [Fault::Nondeterminism, Fault::Crash].into();
        let options = Options { lies: vec![], faults, replicas: Some(4), ..Options::default() };
        let erratic = |seed| {
            let world = draw_world(Workload::Program, seed, &options, false);
            let (replica, _) = world.plan.activities.program_defect.filter(|(_, defect)| *defect == Defect::Erratic)?;
            Some((seed, world, replica))
        };
        let (seed, mut world, replica) = (0..100).find_map(erratic).expect("some seed has an erratic program");
        assert_eq!(run_catching_panics(seed, &mut world, run_phases).violation, None, "seed {seed}");
        assert_eq!(world.processes[replica as usize].replica().unwrap().non_voting_reason(), None);
    }
}
