//! What a cluster does that has nothing to do: it shows that its primary lives, fills its log to the next checkpoint once,
//! and changes nothing else (R9, R10).

use crate::checks::Invariant;
use crate::scenarios::support::SETTLING_TIME;
use crate::world::World;
use crate::world::process::Process;
use pbft_message::{SequenceNumber, View};
use pbft_storage::{Disk, is_snapshot};
use std::time::Duration;

/// The log is filled after half a second; a primary that shows no life is suspected after another one, or four.
const IDLE_TIME: Duration = Duration::from_millis(2000);
/// So many snapshots a replica keeps: the newest may turn out to be damaged.
const MAX_SNAPSHOTS: usize = 2;
/// Requests of each client before the drills.
const WARM_UP_REQUESTS: u64 = 10;

impl World {
    /// All replicas are correct, take part and are in one view, and the links are as they are between machines of one site.
    pub fn is_healthy(&self) -> bool {
        let participates = |process: &Process| {
            let replica = process.running.as_ref().map(|running| &running.replica);
            process.correct && replica.is_some_and(|replica| replica.is_active() && replica.silence().is_none())
        };
        let all = self.plan.lost.is_empty() && !self.network.is_slow() && self.processes.iter().all(participates);
        all && self.processes.iter().all(|process| self.view_of(process.id.0) == self.view_of(0))
    }

    /// The view that a replica is in or wants to enter.
    pub fn view_of(&self, process: u32) -> View {
        self.processes[process as usize].running.as_ref().map_or(View(0), |running| running.replica.view())
    }

    /// The last number that each replica executed, and its h.
    fn positions(&self) -> Vec<(SequenceNumber, SequenceNumber)> {
        let replicas = self.processes.iter().filter_map(|process| process.running.as_ref()).map(|running| &running.replica);
        replicas.map(|replica| (replica.executed(), replica.low_watermark())).collect()
    }

    /// Where the log is filled up to if nothing more is asked for.
    pub fn next_checkpoint(&self) -> SequenceNumber {
        let executed = self.positions().into_iter().map(|(executed, _)| executed).max().unwrap_or_default();
        SequenceNumber(executed.0.next_multiple_of(self.plan.parameters.checkpoint_interval))
    }

    /// The log is filled once (R9), unless a message that the network kept for seconds brings a request.
    pub fn expect_nothing_beyond(&mut self, boundary: SequenceNumber) {
        let last = self.checker.last_with_requests();
        let boundary = boundary.max(SequenceNumber(last.0.next_multiple_of(self.plan.parameters.checkpoint_interval)));
        let positions = self.positions();
        if positions.iter().any(|(executed, _)| *executed > boundary) {
            self.checker.fail(Invariant::RestsWithoutWork, || {
                format!("the log is filled beyond {boundary}, of which no checkpoint is stable yet: executed and h {positions:?}")
            });
        }
    }

    /// Nobody asks for anything: nobody is suspected, no view changes, and all come to rest at the next checkpoint.
    pub fn expect_idle(&mut self) {
        if !self.is_healthy() {
            return;
        }
        let interval = self.plan.parameters.checkpoint_interval;
        let mut last = self.positions().into_iter().map(|(executed, _)| executed).max().unwrap_or_default();
        let before = self.checker.suspicion_count();
        self.run_until(self.now + IDLE_TIME);
        // A message that the network kept for seconds may bring a request that nobody had got.
        while self.checker.last_with_requests() > last {
            last = self.checker.last_with_requests();
            self.run_until(self.now + IDLE_TIME);
        }
        let suspicions = self.checker.suspicion_count() - before;
        if suspicions > 0 {
            self.checker.fail(Invariant::RestsWithoutWork, || {
                format!("{suspicions} times the primary of a cluster at rest was suspected or left")
            });
        }
        let boundary = SequenceNumber(last.0.next_multiple_of(interval));
        let positions = self.positions();
        if positions.iter().any(|position| *position != (boundary, boundary)) {
            self.checker.fail(Invariant::RestsWithoutWork, || {
                format!("{boundary} is the next checkpoint, and replicas come to rest with executed and h {positions:?}")
            });
        }
        self.expect_clients_known();
        for process in &self.processes {
            let Some(running) = &process.running else { continue };
            let wanted = running.replica.held().wanted_bodies;
            self.checker.expect(wanted == 0, Invariant::RestsWithoutWork, || {
                format!("replica {} asks for {wanted} bodies that nobody needs", process.id)
            });
        }
        for process in &self.processes {
            // Its state may wait for room on its disk.
            let Some(running) = process.running.as_ref().filter(|running| running.saving.is_none()) else { continue };
            self.checker.expect_replayable(process.id.0, running.replica.executed());
        }
    }

    /// Before the drills: view changes without a checkpoint between them make the journal grow, and nothing newer to save. The last
    /// checkpoint may have come while the one before was being saved: after one more nothing excuses a replica.
    pub fn expect_snapshots(&mut self) {
        // After a rest and so many quick answers clients are no more patient than usual, which the drills count on (R2).
        for client in 0..self.clients.len() as u32 {
            let state = &mut self.clients[client as usize];
            state.remaining += if state.lies { 0 } else { WARM_UP_REQUESTS };
            self.schedule_submit(client);
        }
        self.wait_for(self.now + SETTLING_TIME * 20, Self::are_clients_done);
        self.run_until(self.now + IDLE_TIME);
        if let Some(client) = (0..).zip(&self.clients).find(|(_, client)| !client.lies).map(|(id, _)| id) {
            self.clients[client as usize].remaining += 1;
            self.schedule_submit(client);
            self.run_until(self.now + IDLE_TIME);
        }
        for process in &self.processes {
            let Some(running) = process.running.as_ref().filter(|running| running.saving.is_none()) else { continue };
            let (bytes, max) = (running.writer.bytes(), self.plan.snapshot_bytes.max(running.last_snapshot_bytes) * 2);
            self.checker.expect(bytes < max, Invariant::Bounded, || {
                format!("the journal of replica {} has {bytes} bytes, and a snapshot is long due", process.id)
            });
            let files = process.disk.copy().list().unwrap_or_default();
            let snapshots = files.iter().filter(|file| is_snapshot(file)).count();
            self.checker.expect(snapshots <= MAX_SNAPSHOTS, Invariant::Bounded, || {
                format!("replica {} keeps {snapshots} snapshots: {files:?}", process.id)
            });
        }
    }

    /// All that is ordered is executed: what agreement keeps of the clients is what the state has (R8).
    fn expect_clients_known(&mut self) {
        for process in &self.processes {
            let Some(running) = &process.running else { continue };
            let (known, executed) = (running.replica.windows(), running.execution.windows());
            self.checker.expect(*known == executed, Invariant::ClientsAreKnown, || {
                format!("replica {} knows as ordered {known:?}, and its state has {executed:?}", process.id)
            });
            let mismatch = self.checker.wrong_request_state(|client, timestamp| running.execution.request_state(client, timestamp));
            self.checker.expect(mismatch.is_none(), Invariant::ClientsAreKnown, || {
                format!("replica {} says of an executed request: {mismatch:?}", process.id)
            });
        }
    }

    /// Suspicion is withdrawn and the log filled. Who comes to a checkpoint meanwhile, with no snapshot on the way, keeps
    /// what is above h - k and nothing else (R23).
    pub fn settle(&mut self) {
        let low = |process: &Process| {
            let running = process.running.as_ref().filter(|running| running.saving.is_none() && !running.snapshot_retry);
            running.map(|running| running.replica.low_watermark())
        };
        let lows: Vec<Option<SequenceNumber>> = self.processes.iter().map(low).collect();
        self.run_until(self.now + SETTLING_TIME);
        let window = self.plan.parameters.log_window;
        for (id, before) in (0..).zip(lows) {
            let Some(running) = &self.processes[id as usize].running else { continue };
            let (low, oldest) = (running.replica.low_watermark(), running.replica.status().oldest_served);
            if before.is_some_and(|before| low > before) && oldest.0 + window <= low.0 {
                self.checker.fail(Invariant::Bounded, || format!("replica {id} still keeps {oldest}, with h {low}"));
            }
        }
    }
}
