//! When the primary proposes, and which requests it puts into a batch (R3, R19).
//!
//! Each batch costs n² votes, so batches grow under load, whereas a lone request is proposed at once.

use super::fast_path::FastPath;
use super::memory::{is_log_memory_full, proposed_bytes};
use super::state::{LARGE_BATCH_DIVISOR, Proposer};
use super::times::StepTimes;
use crate::agreement::bodies::Bodies;
use crate::agreement::context::Context;
use crate::agreement::effects::Output;
use crate::agreement::epoch::state::Epochs;
use crate::agreement::requests::pool::RequestPool;
use crate::agreement::rules::Rules;
use crate::agreement::rules::checkpoint::Checkpoints;
use crate::agreement::rules::execute::Ordering;
use crate::agreement::rules::log::{Log, Slot};
use crate::agreement::rules::view_change::ViewChanges;
use crate::agreement::status::peer::Peers;
use crate::agreement::timers::{Timer, Timers, fraction};
use crate::agreement::transfer::send::Sender;
use pbft_message::{Batch, ClientId, Descriptor, SequenceNumber, Verified};
use std::time::Duration;

/// The longest batching delay, used behind a full batch, is the base timeout divided by this.
const BATCH_DELAY_DIVISOR: u32 = 5;
/// With four replicas, there is no batching delay behind a batch of at most the maximum size divided by this.
const SMALL_BATCH_DIVISOR: usize = 16;
/// If a round of votes waits this long for disks and links, small batches use the whole pipeline.
const SLOW_ROUND: Duration = Duration::from_millis(2);
/// The longest time for which a replica's report waits for those that complete it.
const REPORT_DELAY: Duration = Duration::from_millis(3);
/// The most null requests that are proposed at once. A request that arrives meanwhile waits for all of them.
const PADDING_BURST: u64 = 64;
/// The longest idle time before padding while a client waits for a checkpoint.
const MAX_AWAITED_IDLE_TIME: Duration = Duration::from_secs(1);

/// Proposes batches and null requests.
pub(crate) struct Primary<'a> {
    pub peers: &'a Peers,
    pub epochs: &'a Epochs,
    pub fast_path: &'a FastPath,
    pub context: &'a mut Context,
    pub log: &'a mut Log,
    pub bodies: &'a mut Bodies,
    pub ordering: &'a mut Ordering,
    pub checkpoints: &'a mut Checkpoints,
    pub view_changes: &'a mut ViewChanges,
    pub times: &'a mut StepTimes,
    pub proposer: &'a mut Proposer,
    pub requests: &'a mut RequestPool,
    pub timers: &'a mut Timers,
    pub output: &'a mut Output,
}

impl Primary<'_> {
    /// Opens the first view of an epoch, or one in which this primary has not proposed before a restart.
    pub fn open_view(&mut self) {
        self.rules().open_view();
        self.timers.set(Timer::Heartbeat, self.context.now.monotonic);
        self.timers
            .set(Timer::IdleCheckpoint, self.context.now.monotonic.saturating_add(self.context.config.timing.idle_checkpoint));
    }

    /// Proposes waiting requests. A lone request is proposed immediately. Under load, requests accumulate into a larger batch
    /// while earlier ones are in flight: at most two, or `pipeline` if the batches are large or the rounds are slow.
    pub fn propose(&mut self) {
        if !self.rules().is_leading() {
            return;
        }
        let reports_due = self.further_reports_due();
        while reports_due.is_none()
            && self.requests.has_unproposed()
            && self.has_capacity_to_propose()
            && !self.should_delay_batch()
        {
            let now = self.context.now.monotonic;
            let executed = self.ordering.executed;
            let limits = self.batch_limits();
            let bulk = &mut self.proposer.bulk.0;
            let requests = self.requests.next_batch(now, limits, |request| bulk.admits(request, now, executed));
            if requests.is_empty() {
                return;
            }
            let is_pending = self.log.slot(executed.next()).is_some_and(|slot| slot.accepted().is_some());
            let oldest_age =
                if is_pending { now.saturating_sub(self.times.of(executed.next()).accepted_at) } else { Duration::ZERO };
            bulk.record(self.context, self.context.voter.next_sequence(), executed, oldest_age, &requests);
            // The time may be lower than an earlier batch's: the executor keeps it monotonic (R3).
            self.propose_body(Some(Batch::of_verified(self.context.now.wall, requests)));
        }
        let now = self.context.now.monotonic;
        let due = reports_due.or_else(|| self.further_batch_due());
        self.proposer.next_batch_at = due.filter(|due| *due > now && self.requests.has_unproposed());
        // Large batches have filled the memory, and only a checkpoint frees it: reach the next one with null requests.
        if self.requests.has_unproposed() && self.last_proposed() <= self.ordering.frontier && self.is_memory_full() {
            self.pad_to_checkpoint();
        }
        // Padding after an idle period continues only until a request arrives. Padding to the end of an epoch always continues.
        let is_still_idle = self.proposer.padding_paused_at == Some(self.last_proposed());
        if self.epochs.end.is_some() || (is_still_idle && !self.requests.has_unproposed()) {
            self.pad_to_checkpoint();
        }
    }

    /// Whether the log window, the pipeline, the executor's lag and the memory limit all allow another proposal (R19).
    fn has_capacity_to_propose(&mut self) -> bool {
        let in_flight = self.last_proposed().above(self.ordering.frontier.max(self.log.low()));
        self.may_propose_next()
            && in_flight < self.context.config.limits.pipeline
            && (in_flight < 2 || self.is_large_batch_waiting() || self.is_further_batch_due())
            && !self.is_execution_lagging()
            && !self.is_memory_full()
    }

    /// The time for a further small batch, if rounds are slow. Even spacing keeps a burst of requests from filling the pipeline
    /// with batches of one, behind which the rest would wait for a whole round.
    fn further_batch_due(&self) -> Option<Duration> {
        let delays = &self.context.local_delays;
        if delays.idle_per_round() < SLOW_ROUND {
            return None;
        }
        let last = self.last_proposed_at()?;
        let pipeline = u32::try_from(self.context.config.limits.pipeline).ok()?;
        Some(last.saturating_add(fraction(delays.usual(), pipeline)))
    }

    /// The time until which the next batch waits for further reports on a program's round (R40). A round needs f + 1 reports, so
    /// a batch with fewer would only add its cost. Between distant replicas, they arrive too far apart for that.
    fn further_reports_due(&self) -> Option<Duration> {
        let members = self.context.members();
        if !members.allows_rounds() || self.context.local_delays.idle_per_round() >= SLOW_ROUND {
            return None;
        }
        let reporters = members.replicas.iter().map(|replica| ClientId(replica.signing_key));
        let arrivals = Vec::from_iter(reporters.filter_map(|reporter| self.requests.unproposed_since(reporter)));
        let due = arrivals.iter().min()?.saturating_add(REPORT_DELAY);
        (arrivals.len() < members.weak_quorum() && self.context.now.monotonic < due).then_some(due)
    }

    fn is_further_batch_due(&self) -> bool {
        self.further_batch_due().is_some_and(|due| due <= self.context.now.monotonic)
    }

    /// Whether the rules allow the next sequence number, and it is in this epoch.
    fn may_propose_next(&mut self) -> bool {
        !self.epochs.is_void(self.context.voter.next_sequence()) && self.rules().may_propose()
    }

    pub(super) fn last_proposed(&self) -> SequenceNumber {
        self.context.voter.next_sequence().minus(1)
    }

    /// The time of the last proposal, unless a checkpoint covers it.
    pub(super) fn last_proposed_at(&self) -> Option<Duration> {
        self.log.slot(self.last_proposed())?;
        Some(self.times.of(self.last_proposed()).accepted_at)
    }

    /// Whether to let the next batch grow. Under load it would only queue at the backups behind the batch in flight, so it waits
    /// here until it is full. The delay is short, because distant replicas are idle meanwhile. No timer is needed: votes and
    /// heartbeats trigger the next check.
    fn should_delay_batch(&self) -> bool {
        let last = self.last_proposed();
        let Some(proposed_at) = self.last_proposed_at().filter(|_| last > self.ordering.frontier) else { return false };
        // Use the last two batches. Clients answered together return together, and the first one's batch understates the load.
        let load = self.requests_at(last).max(self.requests_at(last.minus(1)));
        let (requests, bytes) = self.requests.size_unproposed();
        let is_full = requests >= self.context.config.limits.batch_requests || bytes >= self.context.parameters().max_batch_bytes;
        !is_full && self.context.now.monotonic < proposed_at.saturating_add(self.batch_delay(load))
    }

    fn requests_at(&self, sequence: SequenceNumber) -> usize {
        let header = self.log.slot(sequence).and_then(Slot::accepted);
        header.and_then(|header| self.bodies.get(&header.digest)).map_or(0, |batch| batch.requests().len())
    }

    /// The batching delay behind a batch of `requests`. It grows with the cluster: every replica verifies every vote, so batches
    /// must grow too, or the cost per request would be quadratic in the number of replicas.
    fn batch_delay(&self, requests: usize) -> Duration {
        let requests = requests.saturating_mul(self.context.members().max_faulty());
        let full = self.context.config.limits.batch_requests;
        if requests <= full.div_ceil(SMALL_BATCH_DIVISOR) {
            return Duration::ZERO;
        }
        let [requests, full] = [requests.min(full), full].map(|count| u32::try_from(count).unwrap_or(u32::MAX));
        self.context
            .config
            .timing
            .base_timeout
            .saturating_mul(requests)
            .checked_div(full.saturating_mul(BATCH_DELAY_DIVISOR))
            .unwrap_or_default()
    }

    /// Whether enough requests wait for a large batch. A batch's cost is mostly fixed, so many small ones would cut throughput.
    fn is_large_batch_waiting(&self) -> bool {
        let (requests, bytes) = self.requests.size_unproposed();
        let (max, max_bytes) = (self.context.config.limits.batch_requests, self.context.parameters().max_batch_bytes);
        requests >= max.div_ceil(LARGE_BATCH_DIVISOR) || bytes >= max_bytes.div_ceil(LARGE_BATCH_DIVISOR)
    }

    /// Whether the log has used its share of memory, or all memory is used, counting bodies from earlier views.
    fn is_memory_full(&self) -> bool {
        is_log_memory_full(self.context, self.log, self.bodies)
            || (self.bodies.bytes() >= self.context.config.limits.body_bytes && proposed_bytes(self.log, self.bodies) > 0)
    }

    fn propose_body(&mut self, batch: Option<Verified<Batch>>) {
        let sequence = self.context.voter.next_sequence();
        let now = self.context.now.monotonic;
        let bytes = batch.as_ref().map_or(0, |batch| batch.bytes().len());
        if let Some(batch) = &batch {
            self.context.config.authenticator.remember(batch);
            self.sender().announce_proposal(sequence, Descriptor::new(batch.digest(), bytes));
            self.proposer.idle.record_batch(self.context);
            self.restart_idle_timer();
        }
        self.times.record_acceptance(sequence, now);

        self.rules().send_pre_prepare(batch);
        if self.fast_path.is_prepare_useful(self.context) {
            self.rules().send_prepare(sequence);
        }
    }

    pub fn restart_idle_timer(&mut self) {
        let base = self.context.config.timing.idle_checkpoint;
        let earliest = self.context.now.monotonic.saturating_add(base);
        self.timers.set(Timer::IdleCheckpoint, self.proposer.idle.deadline(base).max(earliest));
    }

    /// Shortens the idle time before padding, because a client waits for the checkpoint.
    pub fn hasten_padding(&mut self) {
        self.proposer.idle.reset();
        if self.rules().is_leading() {
            let deadline = self.proposer.idle.deadline(self.context.config.timing.idle_checkpoint.min(MAX_AWAITED_IDLE_TIME));
            self.timers.set_at_most(Timer::IdleCheckpoint, deadline.max(self.context.now.monotonic));
        }
    }

    /// After an idle period, pads the log with null requests up to the next checkpoint, once (R9).
    pub fn fill_to_checkpoint(&mut self) {
        let timing = &self.context.config.timing;
        self.timers.set(Timer::IdleCheckpoint, self.context.now.monotonic.saturating_add(timing.idle_checkpoint));
        let next = self.context.voter.next_sequence();
        let interval = self.context.parameters().checkpoint_interval;
        let done = next.minus(1);
        let at_checkpoint = done.0.checked_rem(interval) == Some(0);
        let unfinished = self.ordering.executed < done || self.requests.has_unproposed();
        if !self.rules().is_leading() || at_checkpoint || unfinished || done <= self.log.low() {
            return;
        }
        self.pad_to_checkpoint();
    }

    /// Proposes the next burst of null requests, once the previous one is executed. Thousands at once would delay the requests
    /// behind them beyond the timeout.
    fn pad_to_checkpoint(&mut self) {
        if self.proposer.padding_paused_at.is_some_and(|last| self.ordering.executed < last) {
            return;
        }
        let interval = self.context.parameters().checkpoint_interval;
        let past = self.last_proposed().0.checked_rem(interval).unwrap_or(0);
        let missing = if past == 0 { 0 } else { interval.saturating_sub(past) };
        for _ in 0..missing.min(PADDING_BURST) {
            if !self.may_propose_next() {
                return;
            }
            self.propose_body(None);
        }
        self.proposer.padding_paused_at = (missing > PADDING_BURST).then(|| self.last_proposed());
    }

    fn sender(&mut self) -> Sender<'_> {
        let Self { context, peers, output, .. } = self;
        Sender { context, peers, output }
    }

    fn rules(&mut self) -> Rules<'_> {
        let Self { context, log, bodies, ordering, checkpoints, view_changes, output, .. } = self;
        let Context { members, voter, voting, .. } = context;
        Rules { members, voter, voting, log, bodies, ordering, checkpoints, view_changes, output }
    }
}
