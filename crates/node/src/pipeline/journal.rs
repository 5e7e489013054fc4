//! The journal thread: writes records in groups with one fsync each, then sends the messages that waited for them (R15).
//!
//! A full disk pauses the replica instead of stopping it, because the journal preallocates its segments and a refused write changes
//! nothing. Meanwhile the replica answers requests with `Busy`, and still answers queries.

use crate::pipeline::channels::DurablePosition;
use crate::pipeline::core_runner::CoreRunner;
use crate::pipeline::journal_pauses::Pauses;
use crate::pipeline::sender::MessageSender;
use crate::shared::journal_state::JournalState;
use crate::shared::meters::{Meters, Stage};
use crate::shared::publisher::Publisher;
use crate::shared::watchdog::{Watchdog, Worker};
use crate::telemetry::cpu::CpuClock;
use crate::telemetry::log::events::EventLog;
use crossbeam_channel::{Receiver, RecvTimeoutError};
use pbft_protocol::agreement::{Action, Event, Unpersisted};
use pbft_replica::JournalWriter;
use pbft_storage::{DiskWork, FileDisk, Journal, JournalError};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Interval between removals of obsolete segments while writes are too few to remove them, but too many for a seal.
const REMOVAL_INTERVAL: Duration = Duration::from_secs(1);
/// The CPU time of smaller groups is sampled.
const SMALL_GROUP_BYTES: usize = 16 << 10;
/// Interval between write attempts while the disk is full.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The handles of the journal thread.
pub struct JournalThread {
    pub inbox: Arc<Receiver<Unpersisted>>,
    pub sender: MessageSender,
    pub durable: DurablePosition,
    pub core: CoreRunner,
    pub state: Publisher<JournalState>,
    pub events: EventLog,
    pub meters: Arc<Meters>,
    pub watchdog: Arc<Watchdog>,
}

impl JournalThread {
    /// Runs until the core exits. A write to a full disk is retried indefinitely; any other error is fatal.
    pub fn run(mut self, journal: Journal<FileDisk>) -> Result<(), JournalError> {
        let mut writer = JournalWriter::new(journal);
        let mut reported = writer.disk().work();
        let mut pauses = Pauses::default();
        let mut last_removal = Instant::now();
        self.state.set_bytes(writer.bytes());
        loop {
            if writer.is_idle() {
                match self.inbox.recv_timeout(pauses.seal_delay()) {
                    Ok(first) => writer.push(first),
                    Err(RecvTimeoutError::Timeout) => {
                        let _watch = self.watchdog.watch(Worker::Journal);
                        writer.seal()?;
                        continue;
                    }
                    Err(RecvTimeoutError::Disconnected) => return writer.seal(),
                }
            }
            let group_deadline = Instant::now().checked_add(pauses.group_delay());
            let mut awaited = writer.is_awaited();
            while !writer.is_full()
                && let Some(later) = next(&self.inbox, group_deadline.filter(|_| !awaited))
            {
                awaited |= later.is_awaited();
                writer.push(later);
            }
            let Some(group) = writer.next_group() else { continue };
            let (records, started) = (group.records().len(), Instant::now());
            let mut cpu = if group.size() < SMALL_GROUP_BYTES { CpuClock::sample() } else { CpuClock::start() };
            let watch = self.watchdog.watch(Worker::Journal);
            let written = writer.write(group);
            drop(watch);
            pauses.record_write(started.elapsed());
            let (actions, position) = match written {
                Err(JournalError::Full(error)) => {
                    if !self.state.swap_full(true) {
                        self.core.wake();
                        tracing::error!(
                            event = "disk_full",
                            %error,
                            "the disk is full: this replica takes no part in agreement; free some space and it will resume"
                        );
                    }
                    if !wait_for_retry(&mut writer, &self.inbox) {
                        return Ok(());
                    }
                    continue;
                }
                written => written?,
            };
            if self.state.swap_full(false) {
                tracing::info!(event = "disk_has_room", "the disk has free space again: this replica resumes");
            }
            self.state.set_bytes(writer.bytes());
            self.state.set_compacted_through(writer.compacted_through());
            self.meters.journal_groups.observe(started.elapsed().as_secs_f64());
            self.meters.journal_records.inc_by(records as u64);
            reported = report_disk_work(&mut writer, reported, &self.meters);
            self.meters.add_cpu_time(Stage::Journal, cpu.lap());
            for action in actions {
                self.perform(action);
            }
            self.meters.add_cpu_time(Stage::Codec, cpu.lap());
            self.durable.set(position);
            self.core.run_or_wake();
            if last_removal.elapsed() >= REMOVAL_INTERVAL {
                let _watch = self.watchdog.watch(Worker::Journal);
                writer.remove_obsolete_segment()?;
                last_removal = Instant::now();
            }
        }
    }

    /// Performs an action whose records are durable.
    fn perform(&mut self, action: Action) {
        match action {
            Action::Broadcast(message) => self.sender.broadcast(message),
            Action::Send(to, message) => self.sender.send(to, message),
            Action::Tell(event) => {
                self.events.log(&event);
                if let Event::EpochEntered(chain) = event {
                    self.state.set_durable_epoch(chain.epoch());
                    self.sender.enter_epoch(chain);
                }
            }
            // The core performs these immediately; they never wait for the journal.
            Action::Execute(_) | Action::Stable(_) | Action::TransferState(_) | Action::Answer(..) => {}
        }
    }
}

/// Receives the next effects, waiting until the deadline if there is one.
fn next(inbox: &Receiver<Unpersisted>, until: Option<Instant>) -> Option<Unpersisted> {
    match until {
        Some(until) => inbox.recv_deadline(until).ok(),
        None => inbox.try_recv().ok(),
    }
}

/// Adds the disk work done since `reported` to the metrics, and returns the new total.
fn report_disk_work(writer: &mut JournalWriter<FileDisk>, reported: DiskWork, meters: &Meters) -> DiskWork {
    let work = writer.disk().work();
    meters.journal_syncs.inc_by(work.syncs.saturating_sub(reported.syncs));
    meters.journal_written_bytes.inc_by(work.written_bytes.saturating_sub(reported.written_bytes));
    work
}

/// Waits until the next write attempt is due, and meanwhile takes the effects that the core sent before it blocked. Returns
/// `false` if the core has exited.
fn wait_for_retry(writer: &mut JournalWriter<FileDisk>, inbox: &Receiver<Unpersisted>) -> bool {
    let Some(due) = Instant::now().checked_add(RETRY_INTERVAL) else { return true };
    loop {
        match inbox.recv_deadline(due) {
            Ok(later) => writer.push(later),
            Err(RecvTimeoutError::Timeout) => return true,
            Err(RecvTimeoutError::Disconnected) => return false,
        }
    }
}
