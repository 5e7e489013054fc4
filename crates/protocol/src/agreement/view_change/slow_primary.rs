//! Detecting a primary that leaves the cluster idle or passes over requests (R18).
//!
//! A backup relays a request that has waited for a while to the primary, repeatedly if needed, and times it: this is the *probe*.
//! A correct primary delays a request for three reasons only: batches are in flight, other requests filled the batch, or the
//! client has too many requests waiting. So time counts as wasted if nothing is in flight, or if a batch with free space omits the
//! probe. A faulty client cannot frame the primary by sending only to backups, because they relay its requests.
//!
//! Throughput is not compared with its past values, which cannot distinguish a slow primary from a change of load. Instead, a
//! batch accounts for as much idle time as its bytes need at the minimum assumed bandwidth.

use super::monitor::Probe;
use crate::agreement::ordering::log::Slot;
use crate::agreement::ordering::state::{LARGE_BATCH_DIVISOR, LARGE_BATCH_OPERATIONS};
use crate::agreement::reason::Reason;
use crate::agreement::replica::Replica;
use crate::agreement::timers::Timer;
use pbft_message::{ClientId, LARGE_BODY_BYTES, SequenceNumber};
use std::collections::BTreeSet;
use std::time::Duration;

/// The tolerance in commit latencies. This is ample: relaying and proposing take as many messages as a commit, and fewer syncs.
const LATENCY_FACTOR: u32 = 4;
/// Intervals older than this many timeouts are dropped: the primary may have recovered.
const HISTORY_TIMEOUTS: u32 = 64;
/// A probe is abandoned once its client has had `requests_in_flight` / this proposed: its queue at the primary may be full.
const BACKLOG_DIVISOR: usize = 4;

impl Replica {
    /// Runs at every poll: tracks whether the primary leaves the cluster idle, and starts a probe when one is due.
    pub(crate) fn monitor_primary(&mut self) {
        let now = self.now.monotonic;
        self.monitor.forget_before(now.saturating_sub(self.timeout().saturating_mul(HISTORY_TIMEOUTS)));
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
                if self.is_monitoring() && self.is_next_accepted() {
                    self.record_sample(idle > self.tolerance().saturating_add(self.next_transmission_time()));
                }
            }
            _ => {}
        }
        self.monitor.probe.take_if(|probe| !self.requests.is_unproposed(probe.client, probe.timestamp));
        if self.probe_deadline().is_some_and(|deadline| deadline <= now) {
            self.start_probe();
        }
    }

    /// The time at which the longest-waiting request becomes the probe.
    pub(crate) fn probe_deadline(&self) -> Option<Duration> {
        if !self.is_monitoring() || self.monitor.probe.is_some() {
            return None;
        }
        let longest = self.requests.longest_unproposed()?;
        Some(longest.1.max(self.monitor.began).saturating_add(self.tolerance()))
    }

    fn start_probe(&mut self) {
        let Some((request, _)) = self.requests.longest_unproposed() else { return };
        let request = (**request).clone();
        let (client, timestamp, since, bytes) = (request.client, request.timestamp, self.now.monotonic, request.size());
        let is_large = bytes >= LARGE_BODY_BYTES;
        let transit = if is_large { self.relay_time(bytes) } else { self.transmission_time(bytes) };
        self.monitor.probe = Some(Probe { client, timestamp, since, repeated: since, transit, others: 0 });
        self.relay_probe();
        // It takes f + 1 backups to replace a slow primary, so the others must time the request too.
        if !is_large {
            self.offer_to_backups(&request);
        }
    }

    fn relay_probe(&mut self) {
        let (now, primary) = (self.now.monotonic, self.primary());
        let Some(probe) = &mut self.monitor.probe else { return };
        let Some(request) = self.requests.unproposed(probe.client, probe.timestamp) else { return };
        probe.repeated = now;
        self.relay_to(primary, (**request).clone());
    }

    /// Whether a request waits although the primary could propose it: the re-proposals are committed, the log window is open,
    /// execution keeps up, and nothing is in flight.
    fn is_left_idle(&self) -> bool {
        let frontier = self.ordering.frontier;
        self.is_monitoring()
            && self.requests.has_unproposed()
            && self.view_changes.outstanding.is_empty()
            && frontier < self.log.high()
            && frontier.above(self.ordering.executed) < self.config.limits.execution_lag.div_ceil(2)
            && !self.may_primary_wait_for_execution()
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
        self.transmission_time(bytes.unwrap_or(0))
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
        slot.is_some_and(|slot| slot.prepares.len() >= self.genesis().weak_quorum())
    }

    /// Whether this replica is a voting backup that is not catching up. During catch-up the delay would be its own.
    fn is_monitoring(&self) -> bool {
        self.active
            && !self.is_primary()
            && self.is_voting()
            && !self.is_recovering()
            && self.ordering.transferring.is_none()
            && !self.timers.runs(Timer::CatchUp)
    }

    /// Checks whether an accepted proposal came late or omitted the probe. Only the newest proposal in flight is conclusive.
    pub(crate) fn measure_proposal(&mut self, sequence: SequenceNumber) {
        if !self.is_monitoring() || !self.is_newest(sequence) || sequence <= self.view_changes.reproposed_through {
            return;
        }
        // The null request counts as an empty batch.
        let header = self.log.slot(sequence).and_then(Slot::accepted);
        let batch = header.and_then(|header| self.bodies.get(&header.digest));
        let requests = batch.map_or(&[][..], |batch| batch.requests());
        let bytes = batch.map_or(0, |batch| batch.bytes().len());
        let operations: usize = requests.iter().map(|request| request.operations.len()).sum();
        let large = self.is_large(requests.len(), bytes);
        let (now, tolerance) = (self.now.monotonic, self.tolerance());
        let was_delayed = self.monitor.idle_for(now) > tolerance.saturating_add(self.transmission_time(bytes));
        let backlog = self.genesis().parameters.requests_in_flight.div_ceil(BACKLOG_DIVISOR);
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
        if wasted || ends_idle_time {
            self.record_sample(wasted);
        }
        // Relay the probe again here too: if execution lags or a batch is always in flight, no idle period triggers it.
        let pause = tolerance.checked_div(LATENCY_FACTOR).unwrap_or_default();
        let is_due = self.monitor.probe.as_ref().is_some_and(|probe| now.saturating_sub(probe.arrived()) > pause);
        if self.monitor.idle_since.is_none() && is_due {
            self.relay_probe();
        }
    }

    /// Whether a batch may have been too full for another request. The primary's own request limit may be somewhat lower.
    fn is_large(&self, requests: usize, bytes: usize) -> bool {
        let parameters = &self.genesis().parameters;
        requests >= self.config.limits.batch_requests.div_ceil(LARGE_BATCH_DIVISOR)
            || bytes >= parameters.max_batch_bytes.div_ceil(LARGE_BATCH_DIVISOR)
            || bytes.saturating_add(parameters.max_request_bytes) >= parameters.max_batch_bytes
    }

    /// Updates the commit latency when a proposal of the current view is committed.
    pub(crate) fn measure_commit_latency(&mut self, sequence: SequenceNumber) {
        let accepted = self.log.slot(sequence).filter(|slot| slot.accepted().is_some_and(|header| header.view == self.view));
        if let Some(at) = accepted.map(|slot| slot.accepted_at).filter(|at| *at >= self.monitor.began) {
            self.monitor.record_latency(self.now.monotonic.saturating_sub(at));
        }
    }

    fn record_sample(&mut self, wasted: bool) {
        self.monitor.record(self.now.monotonic, self.tolerance(), wasted);
        if wasted && self.monitor.is_slow() {
            self.on_primary_late(Reason::SlowPrimary);
        }
    }

    /// The time that a request may wait without reason. Its bounds are fractions of the timeout and double with it, so a network
    /// that is slower than expected does not cause endless view changes.
    fn tolerance(&self) -> Duration {
        let timeout = self.timeout();
        let [min, max] = [16, 2].map(|part| timeout.checked_div(part).unwrap_or_default());
        self.monitor.commit_latency.saturating_mul(LATENCY_FACTOR).clamp(min, max)
    }
}
