//! Checks an idle cluster: the primary sends heartbeats and pads the log to the next checkpoint once, and nothing else changes (R9,
//! R10).

use crate::checks::Invariant;
use crate::scenarios::support::SETTLING_TIME;
use crate::world::World;
use crate::world::process::Process;
use pbft_message::{ReplicaId, SequenceNumber, View};
use pbft_protocol::agreement::Replica;
use pbft_storage::{Disk, is_snapshot};
use std::time::Duration;

/// The length of an idle period. It covers the 0.5 s after which the log is padded or a silent primary is first suspected.
const IDLE_TIME: Duration = Duration::from_millis(2000);
/// The number of snapshots that a replica keeps. The second is a fallback in case the newest is damaged.
const MAX_SNAPSHOTS: usize = 2;
/// The number of requests per client before the scripted scenarios.
const WARM_UP_REQUESTS: u64 = 10;
/// The number of requests in a trickle.
const TRICKLE_REQUESTS: u32 = 4;

impl World {
    /// Whether all processes are correct, voting and active in the same view, on a fast network. Each one's number must be its id.
    pub fn is_healthy(&self) -> bool {
        let participates = |process: &Process| {
            let votes = |replica: &Replica| {
                self.checker().is_current(replica) && replica.is_active() && replica.non_voting_reason().is_none()
            };
            let id = self.chain().head().replica_with(process.key);
            process.correct && id == Some(ReplicaId(process.index)) && process.replica().is_some_and(votes)
        };
        let all = self.plan.lost.is_empty() && !self.network.is_slow() && self.processes.iter().all(participates);
        all && self.processes.iter().all(|process| self.view_of(process.index) == self.view_of(0))
    }

    /// The view that a replica is in or is changing to.
    pub fn view_of(&self, process: u32) -> View {
        self.processes[process as usize].running.as_ref().map_or(View(0), |running| running.replica.view())
    }

    /// The last executed sequence number and the low watermark of each running replica.
    fn positions(&self) -> Vec<(SequenceNumber, SequenceNumber)> {
        let replicas = self.processes.iter().filter_map(|process| process.running.as_ref()).map(|running| &running.replica);
        replicas.map(|replica| (replica.executed(), replica.low_watermark())).collect()
    }

    /// Asks all replicas for a checkpoint, as `pbft status --wait-stable` does, and runs for `time`.
    pub fn run_until_padded(&mut self, time: Duration) {
        for process in 0..self.processes.len() as u32 {
            let node = &mut self.processes[process as usize];
            let now = node.now(self.now);
            let Some(running) = &mut node.running else { continue };
            running.replica.handle_checkpoint_request(now);
            self.drain_effects(process);
        }
        self.run_until(self.now + time);
    }

    /// The checkpoint to which the log will be padded if no more requests arrive.
    pub fn next_checkpoint(&self) -> SequenceNumber {
        let executed = self.positions().into_iter().map(|(executed, _)| executed).max().unwrap_or_default();
        SequenceNumber(executed.0.next_multiple_of(self.members().parameters.checkpoint_interval))
    }

    /// Checks that the log is not padded beyond `boundary` (R9), unless a long-delayed message delivered another request.
    pub fn expect_nothing_beyond(&mut self, boundary: SequenceNumber) {
        let last = self.checker().last_with_requests();
        let boundary = boundary.max(SequenceNumber(last.0.next_multiple_of(self.members().parameters.checkpoint_interval)));
        let positions = self.positions();
        if positions.iter().any(|(executed, _)| *executed > boundary) {
            self.verdict.fail(Invariant::RestsWithoutWork, || {
                format!("the log is padded beyond {boundary}, which is not stable yet; (executed, h): {positions:?}")
            });
        }
    }

    /// Checks that without requests no replica suspects the primary, views change only by rotation, and all stop at the next checkpoint.
    pub fn expect_idle(&mut self) {
        if !self.is_healthy() {
            return;
        }
        let interval = self.members().parameters.checkpoint_interval;
        let mut last = self.positions().into_iter().map(|(executed, _)| executed).max().unwrap_or_default();
        let (before, mut view) = (self.checker().suspicion_count(), self.highest_view());
        self.run_until_padded(IDLE_TIME);
        // A long-delayed message may deliver a request that no replica had received.
        while self.checker().last_with_requests() > last {
            (last, view) = (self.checker().last_with_requests(), self.highest_view());
            self.run_until_padded(IDLE_TIME);
        }
        let suspicions = self.checker().suspicion_count() - before;
        if suspicions > 0 {
            self.verdict
                .fail(Invariant::RestsWithoutWork, || format!("{suspicions} suspicions or view changes in an idle cluster"));
        }
        // The padding is work, and so may start the term of a second view.
        let rotations = if self.checker().rotates() { 2 + self.checker().max_skipped() } else { 0 };
        self.verdict.expect(self.highest_view().0 <= view.0 + rotations, Invariant::RestsWithoutWork, || {
            format!("an idle cluster has gone from view {view} to view {}", self.highest_view())
        });
        // An epoch starts at a checkpoint, whatever its interval.
        let boundary = if last == self.chain().start() { last } else { SequenceNumber(last.0.next_multiple_of(interval)) };
        let positions = self.positions();
        if positions.iter().any(|position| *position != (boundary, boundary)) {
            self.verdict.fail(Invariant::RestsWithoutWork, || {
                format!("idle replicas did not stop at checkpoint {boundary}; (executed, h): {positions:?}")
            });
        }
        self.expect_clients_known();
        for process in &self.processes {
            let Some(running) = &process.running else { continue };
            let wanted = running.replica.held().wanted_bodies;
            self.verdict.expect(wanted == 0, Invariant::RestsWithoutWork, || {
                format!("replica {} is fetching {wanted} bodies that it does not need", process.index)
            });
        }
        for process in &self.processes {
            // Skip a replica whose snapshot may be waiting for free space.
            let Some(running) = process.running.as_ref().filter(|running| running.saving.is_none()) else { continue };
            process.replay.expect_reach(running.replica.executed(), &self.verdict);
        }
    }

    /// One request a second is padded after the first pause at most, and again soon after the last request (R9).
    pub(super) fn trickle(&mut self) {
        let (client, pause) = (self.honest_client(), Duration::from_secs(1));
        for round in 0..TRICKLE_REQUESTS {
            let (next, before) =
                (self.now + pause, self.positions().iter().map(|(executed, _)| *executed).max().unwrap_or_default());
            self.submit_one(client);
            self.run_until(next);
            let (last, positions) = (self.checker().last_with_requests(), self.positions());
            // The first pause may follow one that was too long to learn from, and clock reports for the store's upkeep interrupt the trickle.
            self.verdict.expect(
                round == 0 || last > before.next() || positions.iter().all(|(executed, _)| *executed <= last),
                Invariant::RestsWithoutWork,
                || format!("the log is padded beyond {last} in a steady trickle of requests; (executed, h): {positions:?}"),
            );
        }
        let is_stable = |world: &Self| world.positions().iter().all(|(executed, low)| executed == low);
        if !self.wait_for(self.now + self.plan.timing.idle_checkpoint * 16, is_stable) {
            self.fail_stuck(Invariant::RestsWithoutWork);
        }
    }

    /// Checks that snapshots bound the journal and that old snapshots are deleted.
    ///
    /// This must precede the scripted scenarios, whose view changes grow the journal without producing a newer state to save. One
    /// extra request forces a further checkpoint, because the last may have arrived while a snapshot was being written.
    pub fn expect_snapshots(&mut self) {
        // Quick replies bring the clients' retry timeouts back to normal, which the scripted scenarios rely on (R2).
        for client in 0..self.clients.len() as u32 {
            let state = &mut self.clients[client as usize];
            state.remaining += if state.lies { 0 } else { WARM_UP_REQUESTS };
            self.schedule_submit(client);
        }
        self.wait_for(self.now + SETTLING_TIME * 20, Self::are_clients_done);
        self.run_until_padded(IDLE_TIME);
        if let Some(client) = (0..).zip(&self.clients).find(|(_, client)| !client.lies).map(|(id, _)| id) {
            self.clients[client as usize].remaining += 1;
            self.schedule_submit(client);
            self.wait_for(self.now + SETTLING_TIME, Self::are_clients_done);
            self.run_until_padded(IDLE_TIME);
        }
        for process in &self.processes {
            let Some(running) = process.running.as_ref().filter(|running| running.saving.is_none()) else { continue };
            let (bytes, max) = (running.writer.bytes(), self.plan.snapshot_bytes.max(running.last_snapshot_bytes) * 2);
            self.verdict.expect(bytes < max, Invariant::Bounded, || {
                format!("the journal of replica {} has {bytes} bytes; a snapshot is overdue", process.index)
            });
            let files = process.disk.copy().list().unwrap_or_default();
            let snapshots = files.iter().filter(|file| is_snapshot(file)).count();
            self.verdict.expect(snapshots <= MAX_SNAPSHOTS, Invariant::Bounded, || {
                format!("replica {} keeps {snapshots} snapshots: {files:?}", process.index)
            });
        }
    }

    /// Checks that agreement's client windows equal those in the state, once all ordered batches have been executed (R8).
    fn expect_clients_known(&mut self) {
        for process in &self.processes {
            let Some(running) = &process.running else { continue };
            let (known, executed) = (running.replica.windows(), running.execution.windows());
            self.verdict.expect(*known == executed, Invariant::ClientsAreKnown, || {
                format!("replica {} has the client windows {known:?} in agreement, but {executed:?} in its state", process.index)
            });
            let mismatch =
                self.history.reference.wrong_request_state(|client, timestamp| running.execution.request_state(client, timestamp));
            self.verdict.expect(mismatch.is_none(), Invariant::ClientsAreKnown, || {
                format!("replica {} reports a wrong state for an executed request: {mismatch:?}", process.index)
            });
        }
    }

    /// Runs until the log is padded. Checks that a replica that reaches a checkpoint meanwhile, with
    /// no snapshot in progress, retains only the last log window below its low watermark (R23).
    pub fn settle(&mut self) {
        let low = |process: &Process| {
            let running = process.running.as_ref().filter(|running| running.saving.is_none() && !running.snapshot_retry);
            running.map(|running| running.replica.low_watermark())
        };
        let lows: Vec<Option<SequenceNumber>> = self.processes.iter().map(low).collect();
        self.run_until_padded(SETTLING_TIME);
        let window = self.members().parameters.log_window;
        for (id, before) in (0..).zip(lows) {
            let Some(running) = &self.processes[id as usize].running else { continue };
            let (low, oldest) = (running.replica.low_watermark(), running.replica.status().oldest_served);
            if before.is_some_and(|before| low > before) && oldest.0 + window <= low.0 {
                self.verdict.fail(Invariant::Bounded, || format!("replica {id} still retains {oldest} with h {low}"));
            }
        }
    }
}
