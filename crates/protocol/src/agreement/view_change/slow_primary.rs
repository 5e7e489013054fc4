//! Detecting a primary that leaves the cluster idle or passes over requests (R18).
//!
//! A backup relays a request that has waited for a while to the primary, repeatedly if needed, and times it: this is the *probe*.
//! A correct primary delays a request for three reasons only: batches are in flight, other requests filled the batch, or the
//! client has too many requests waiting. So time counts as wasted if nothing is in flight, or if a batch with free space omits the
//! probe. A faulty client cannot frame the primary by sending only to backups, because they relay its requests.
//!
//! Throughput is not compared with its past values, which cannot distinguish a slow primary from a change of load. Instead, a
//! batch accounts for as much idle time as its bytes need at the minimum assumed bandwidth.

use super::monitor::{LATENCY_FACTOR, PrimaryMonitor, Probe};
use super::state::ViewChanges;
use crate::agreement::context::Context;
use crate::agreement::effects::Output;
use crate::agreement::ordering::execution_lag::may_primary_wait_for_execution;
use crate::agreement::ordering::log::{Bodies, Log, Slot};
use crate::agreement::ordering::state::{LARGE_BATCH_DIVISOR, LARGE_BATCH_OPERATIONS, Ordering};
use crate::agreement::requests::pool::RequestPool;
use crate::agreement::status::peer::Peers;
use crate::agreement::timers::{Timer, Timers};
use crate::agreement::transfer::deadlines::Deadlines;
use crate::agreement::transfer::send::Sender;
use pbft_message::{ClientId, LARGE_BODY_BYTES, SequenceNumber, StatementKind};
use std::collections::BTreeSet;
use std::time::Duration;

/// Intervals older than this many timeouts are dropped: the primary may have recovered.
const HISTORY_TIMEOUTS: u32 = 64;
/// A probe is abandoned once its client has had `requests_in_flight` / this proposed: its queue at the primary may be full.
const BACKLOG_DIVISOR: usize = 4;

/// Measures how long the primary lets requests wait.
pub(crate) struct Prober<'a> {
    pub context: &'a Context,
    pub log: &'a Log,
    pub bodies: &'a Bodies,
    pub ordering: &'a Ordering,
    pub requests: &'a RequestPool,
    pub view_changes: &'a ViewChanges,
    pub peers: &'a Peers,
    pub timers: &'a Timers,
    pub monitor: &'a mut PrimaryMonitor,
    pub output: &'a mut Output,
}

impl Prober<'_> {
    /// Tracks whether the primary leaves the cluster idle. Returns whether it has just proved too slow.
    pub fn track_idle_time(&mut self) -> bool {
        let now = self.context.now.monotonic;
        self.monitor.forget_before(now.saturating_sub(self.context.timeout().saturating_mul(HISTORY_TIMEOUTS)));
        let arrived = self.monitor.probe.as_ref().map(Probe::arrived);
        match (self.is_left_idle(), self.monitor.idle_since) {
            (true, None) => {
                self.monitor.idle_since = Some(now);
                if arrived.is_some_and(|arrived| arrived < now) {
                    self.relay_probe();
                }
            }
            (false, Some(_)) => {
                let idle = self.monitor.idle_for(now);
                self.monitor.idle_since = None;
                // Count only idle time ended by a proposal. A certificate or a state instead means that this replica lags.
                if is_monitoring(self.context, self.ordering, self.timers) && self.is_next_accepted() {
                    let allowed = self.monitor.tolerance(self.context.timeout()).saturating_add(self.next_transmission_time());
                    return self.record_sample(idle > allowed);
                }
            }
            _ => {}
        }
        false
    }

    pub fn start_probe(&mut self) {
        let Some((request, _)) = self.requests.longest_unproposed() else { return };
        let request = (**request).clone();
        let (client, timestamp, since, bytes) = (request.client, request.timestamp, self.context.now.monotonic, request.size());
        let is_large = bytes >= LARGE_BODY_BYTES;
        let transit = if is_large { self.context.relay_time(bytes) } else { self.context.transmission_time(bytes) };
        self.monitor.probe = Some(Probe { client, timestamp, since, repeated: since, transit, others: 0 });
        self.relay_probe();
        // It takes f + 1 backups to replace a slow primary, so the others must time the request too.
        if !is_large {
            self.sender().offer_to_backups(&request);
        }
    }

    fn relay_probe(&mut self) {
        let (now, primary) = (self.context.now.monotonic, self.context.primary());
        let Some(probe) = &mut self.monitor.probe else { return };
        let Some(request) = self.requests.unproposed(probe.client, probe.timestamp) else { return };
        probe.repeated = now;
        let request = (**request).clone();
        self.sender().relay_to(primary, request);
    }

    /// Whether a request waits although the primary could propose it: the re-proposals are committed, the log window is open,
    /// execution keeps up, and nothing is in flight.
    fn is_left_idle(&self) -> bool {
        let frontier = self.ordering.frontier;
        is_monitoring(self.context, self.ordering, self.timers)
            && self.requests.has_unproposed()
            && self.view_changes.outstanding.is_empty()
            && frontier < self.log.high()
            && frontier.above(self.ordering.executed) < self.context.config.limits.execution_lag.div_ceil(2)
            && !may_primary_wait_for_execution(self.context, self.ordering)
            && !self.is_next_accepted()
            && !self.is_next_prepared_by_others()
    }

    fn is_next_accepted(&self) -> bool {
        self.is_accepted(self.ordering.frontier.next())
    }

    /// The transmission time of the next proposal, if it is large. Smaller proposals may have overtaken it (R24).
    fn next_transmission_time(&self) -> Duration {
        let header = self.log.slot(self.ordering.frontier.next()).and_then(Slot::accepted);
        let bytes = header.map(|header| self.bodies.size(&header.digest)).filter(|bytes| *bytes >= LARGE_BODY_BYTES);
        self.context.transmission_time(bytes.unwrap_or(0))
    }

    fn is_accepted(&self, sequence: SequenceNumber) -> bool {
        self.log.slot(sequence).is_some_and(|slot| slot.accepted().is_some())
    }

    /// Whether `sequence` is the last batch in flight, with no gap below it.
    fn is_newest(&self, sequence: SequenceNumber) -> bool {
        let first = self.ordering.frontier.next();
        let in_flight = (first.0..=sequence.0).all(|number| self.is_accepted(SequenceNumber(number)));
        sequence >= first && in_flight && !self.is_accepted(sequence.next())
    }

    /// Whether the next proposal exists, and only this replica lacks it.
    fn is_next_prepared_by_others(&self) -> bool {
        let slot = self.log.slot(self.ordering.frontier.next());
        slot.is_some_and(|slot| slot.sender_count(StatementKind::Prepare) >= self.context.genesis().weak_quorum())
    }

    /// Whether an accepted proposal says anything about the primary's speed. Only the newest proposal in flight does.
    pub fn is_conclusive(&self, sequence: SequenceNumber) -> bool {
        is_monitoring(self.context, self.ordering, self.timers)
            && self.is_newest(sequence)
            && sequence > self.view_changes.reproposed_through
    }

    /// Checks whether an accepted proposal came late or omitted the probe. Returns whether the primary has proved too slow.
    pub fn judge_proposal(&mut self, sequence: SequenceNumber, tolerance: Duration) -> bool {
        // The null request counts as an empty batch.
        let header = self.log.slot(sequence).and_then(Slot::accepted);
        let batch = header.and_then(|header| self.bodies.get(&header.digest));
        let requests = batch.map_or(&[][..], |batch| batch.requests());
        let bytes = batch.map_or(0, |batch| batch.bytes().len());
        let operations: usize = requests.iter().map(|request| request.operations.len()).sum();
        let large = self.is_large(requests.len(), bytes);
        let now = self.context.now.monotonic;
        let was_delayed = self.monitor.idle_for(now) > tolerance.saturating_add(self.context.transmission_time(bytes));
        let backlog = self.context.genesis().parameters.requests_in_flight.div_ceil(BACKLOG_DIVISOR);
        let passed_over = self.monitor.probe.as_mut().is_some_and(|probe| {
            let others = requests.iter().filter(|other| other.client == probe.client).count();
            probe.others = probe.others.saturating_add(others);
            // Under round-robin, no batch has two requests of one client and none of another waiting client.
            let distinct: BTreeSet<ClientId> = requests.iter().map(|request| request.client).collect();
            let unfair = others == 0 && distinct.len() < requests.len();
            // The first relay may have found the primary's pool full (R19).
            let is_repeated = probe.repeated > probe.since;
            let waited = now.saturating_sub(probe.since.saturating_add(probe.transit));
            let late = is_repeated && waited > tolerance && probe.others < backlog;
            // Many operations deny a client its second turn, but never its first (R19).
            let had_turn = others > 0 && operations >= LARGE_BATCH_OPERATIONS;
            late && (unfair || !large) && !had_turn && self.requests.is_unproposed(probe.client, probe.timestamp)
        });
        // The client's own backlog explains the delay, so choose another probe.
        self.monitor.probe.take_if(|probe| probe.others >= backlog);
        // The idle time before a large batch is measured here, because only this check allows for its transmission time.
        let ends_idle_time = large && self.monitor.idle_since.take().is_some();
        let wasted = passed_over || was_delayed;
        (wasted || ends_idle_time) && self.record_sample(wasted)
    }

    /// Relays the probe again after a proposal: if execution lags or a batch is always in flight, no idle period triggers that.
    pub fn repeat_probe(&mut self, tolerance: Duration) {
        let now = self.context.now.monotonic;
        let pause = tolerance.checked_div(LATENCY_FACTOR).unwrap_or_default();
        let is_due = self.monitor.probe.as_ref().is_some_and(|probe| now.saturating_sub(probe.arrived()) > pause);
        if self.monitor.idle_since.is_none() && is_due {
            self.relay_probe();
        }
    }

    /// Whether a batch may have been too full for another request. The primary's own request limit may be somewhat lower.
    pub fn is_large(&self, requests: usize, bytes: usize) -> bool {
        let parameters = &self.context.genesis().parameters;
        requests >= self.context.config.limits.batch_requests.div_ceil(LARGE_BATCH_DIVISOR)
            || bytes >= parameters.max_batch_bytes.div_ceil(LARGE_BATCH_DIVISOR)
            || bytes.saturating_add(parameters.max_request_bytes) >= parameters.max_batch_bytes
    }

    /// Updates the commit latency when a proposal of the current view is committed.
    pub fn measure_commit_latency(&mut self, sequence: SequenceNumber) {
        let accepted =
            self.log.slot(sequence).filter(|slot| slot.accepted().is_some_and(|header| header.view == self.context.view));
        if let Some(at) = accepted.map(|slot| slot.accepted_at).filter(|at| *at >= self.monitor.began) {
            // On the fast path, a distant backup gets the proposal and all votes together. Its relays still take a round trip (R31).
            let round_trip = self.peers.quorum_round_trip(self.context.genesis());
            self.monitor.record_latency(self.context.now.monotonic.saturating_sub(at).max(round_trip));
        }
    }

    /// Returns whether this sample shows the primary to be too slow.
    fn record_sample(&mut self, wasted: bool) -> bool {
        self.monitor.record(self.context.now.monotonic, self.monitor.tolerance(self.context.timeout()), wasted);
        wasted && self.monitor.is_slow()
    }

    fn sender(&mut self) -> Sender<'_> {
        let Self { context, peers, output, .. } = self;
        Sender { context, peers, output }
    }
}

impl Deadlines<'_> {
    /// The time at which the longest-waiting request becomes the probe.
    pub fn probe_deadline(&self) -> Option<Duration> {
        if !is_monitoring(self.context, self.ordering, self.timers) || self.monitor.probe.is_some() {
            return None;
        }
        let longest = self.requests.longest_unproposed()?;
        Some(longest.1.max(self.monitor.began).saturating_add(self.monitor.tolerance(self.context.timeout())))
    }
}

/// Whether this replica is a voting backup that is not catching up. During catch-up the delay would be its own.
fn is_monitoring(context: &Context, ordering: &Ordering, timers: &Timers) -> bool {
    context.active
        && !context.is_primary()
        && context.is_voting()
        && !context.is_recovering()
        && ordering.transferring.is_none()
        && !timers.runs(Timer::CatchUp)
}
