//! Injects random crashes, partitions, pauses and disk faults, and ends them when the fault phase is over.

use crate::plan::{FaultWeights, NetworkConditions, Outage};
use crate::world::World;
use crate::world::event::Event;
use crate::world::network::Endpoint;
use std::time::Duration;

impl World {
    /// Injects one random fault and schedules the next.
    pub fn inject_fault(&mut self) {
        if self.healed {
            return;
        }
        let FaultWeights { gap_millis, crash, storm, partition, clog, pause, calm, disk_error, full_disk, damage } =
            self.plan.trouble;
        let count = self.processes.len() as u32;
        let target = self.rng.below(u64::from(count)) as u32;
        let mut choice = self.rng.below(crash + storm + partition + clog + pause + calm + disk_error + full_disk + damage);
        let mut chooses = |weight: u64| {
            let chosen = choice < weight;
            choice = choice.saturating_sub(weight);
            chosen
        };
        self.trace.event(self.now, [11, u64::from(target), 0], &[], || "a fault is injected".to_owned());
        if chooses(crash) {
            self.kill(target);
        } else if chooses(storm) {
            (0..count).for_each(|process| self.kill(process));
        } else if chooses(partition) {
            self.network.restore_links();
            let shape = self.network.partition(count);
            if self.rng.percent(40) {
                self.network.partition_clients(self.plan.clients, count);
            }
            self.apply_outages();
            self.trace.note(self.now, || format!("a partition {shape}"));
        } else if chooses(clog) {
            let other = self.rng.below(u64::from(count + self.plan.clients)) as u32;
            let other = if other < count { Endpoint::Process(other) } else { Endpoint::Client(other - count) };
            let link = (Endpoint::Process(target), other);
            let (from, to) = if self.rng.percent(50) { link } else { (link.1, link.0) };
            let until = self.now + self.rng.micros(10_000, 1_500_000);
            self.network.clog(from, to, until);
            self.trace.note(self.now, || format!("the link from {from:?} to {to:?} stalls until {until:?}"));
        } else if chooses(pause) {
            if !self.processes[target as usize].paused {
                let time = self.rng.micros(1000, 2_000_000);
                self.pause(target, time);
            }
        } else if chooses(calm) {
            self.network.restore_links();
            self.apply_outages();
            self.trace.note(self.now, || "all links are restored".to_owned());
        } else if chooses(disk_error) {
            let operations = self.rng.below(12);
            self.processes[target as usize].disk.fail_after(operations);
            self.trace.note(self.now, || format!("the disk of {target} fails after {operations} operations"));
        } else if chooses(full_disk) {
            if self.processes[target as usize].running.is_some() {
                let (free_bytes, delay) = (self.rng.below(8192), self.rng.micros(1000, 2_500_000));
                self.processes[target as usize].disk.set_free_space(Some(free_bytes));
                self.trace.note(self.now, || format!("the disk of {target} has only {free_bytes} bytes free for {delay:?}"));
                self.schedule(delay, Event::FreeDisk { process: target });
            }
        } else if chooses(damage) {
            for (process, fault) in self.plan.damaged.clone() {
                self.damage(process, fault);
            }
        }
        self.rot_chunk();
        let gap = self.rng.micros(1000, gap_millis * 1000);
        self.schedule(gap, Event::InjectFault);
    }

    /// Crashes a process immediately, after some steps, or during a disk operation.
    fn kill(&mut self, process: u32) {
        if self.processes[process as usize].running.is_none() {
            return;
        }
        match self.rng.below(3) {
            0 => self.crash(process),
            1 => {
                let steps = self.rng.below(40);
                self.processes[process as usize].steps_until_crash = Some(steps);
            }
            _ => {
                let operations = self.rng.below(12);
                self.processes[process as usize].disk.fail_after(operations);
            }
        }
    }

    /// Cuts the links of the replicas with a permanent outage. It must be called whenever links are restored.
    pub fn apply_outages(&mut self) {
        for (lost, loss) in self.plan.lost.clone() {
            for other in (0..self.processes.len() as u32).filter(|other| *other != lost) {
                match loss {
                    Outage::Dead => {}
                    Outage::ReceiveOnly => self.network.cut(lost, other),
                    Outage::SendOnly => self.network.cut(other, lost),
                }
            }
        }
    }

    /// Ends the fault phase: restarts and reconnects the replicas. Liars keep lying, and permanent outages remain.
    pub fn heal(&mut self) {
        self.healed = true;
        self.trace.event(self.now, [12, 0, 0], &[], || "the faults stop".to_owned());
        self.network.heal();
        self.apply_outages();
        let bandwidth = self.plan.network.bandwidth.filter(|_| self.plan.is_wide_area);
        self.network.conditions = NetworkConditions { delay: self.plan.healed_delay, bandwidth, ..NetworkConditions::calm() };
        for process in 0..self.processes.len() as u32 {
            let dead = self.plan.lost.get(&process) == Some(&Outage::Dead);
            let node = &mut self.processes[process as usize];
            node.paused = false;
            node.steps_until_crash = None;
            node.disk.clear_failure();
            node.disk.set_free_space(None);
            self.update_timer(process);
            if dead {
                if self.processes[process as usize].running.is_some() {
                    self.crash(process);
                }
            } else {
                self.schedule(Duration::from_millis(1), Event::Start { process });
            }
        }
        // The checks of a healed cluster do not expect a restart, so all damage must be found now or at the next start.
        self.scrub_rotten_chunks();
        self.reconnect_all();
    }

    /// Lets every process open a new connection to each peer that it can reach.
    pub fn reconnect_all(&mut self) {
        let processes = 0..self.processes.len() as u32;
        for (process, peer) in processes.clone().flat_map(|process| processes.clone().map(move |peer| (process, peer))) {
            if !self.network.is_cut(process, peer) {
                self.schedule(Duration::from_millis(30), Event::PeerUp { process, peer });
            }
        }
    }

    /// Cuts all links between a process and the others.
    pub fn isolate(&mut self, process: u32) {
        let rest = (0..self.processes.len() as u32).filter(|other| *other != process).collect();
        self.network.separate(&[vec![process], rest]);
    }

    /// Lets client 0 reach only one correct replica, which must relay its requests (R2).
    pub fn restrict_one_client(&mut self) {
        let reliable = self.processes.iter().filter(|process| !self.is_unreliable(process));
        // The client connects only to the keys of the newest epoch that it knows, and a replaced key is about to go away.
        let epochs = [self.clients[0].session.chain().head(), self.chain().head()];
        let available = reliable.filter(|process| epochs.iter().all(|epoch| epoch.replica_with(process.key).is_some()));
        let available: Vec<u32> = available.map(|process| process.index).collect();
        let Some(&only) = self.rng.choose(&available) else { return };
        self.network.restrict_client(0, &[only], self.processes.len() as u32);
        self.trace.note(self.now, || format!("client 0 can reach only replica {only}"));
    }
}
