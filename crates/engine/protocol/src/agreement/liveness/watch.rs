//! Updates the primary's debt, and decides whether it is late (R18).

use super::debt::Period;
use super::monitor::PrimaryMonitor;
use crate::agreement::bodies::Bodies;
use crate::agreement::context::Context;
use crate::agreement::epoch::state::Epochs;
use crate::agreement::reason::Reason;
use crate::agreement::requests::pool::RequestPool;
use crate::agreement::rules::execute::Ordering;
use crate::agreement::rules::log::Log;
use crate::agreement::status::peer::Peers;
use crate::agreement::timers::{Timer, Timers, fraction};
use pbft_message::SequenceNumber;
use std::mem::take;
use std::time::Duration;

/// A primary's term ends once work has been overdue for this many base timeouts: six minutes by default.
const TERM_TIMEOUTS: u32 = 720;
/// The shortest term, in current timeouts. It keeps the cost of view changes low in a very slow cluster.
const MIN_TERM_TIMEOUTS: u32 = 64;
/// A replica is strained once the trial debt exceeds the timeout divided by this.
const STRAIN_DIVISOR: u32 = 16;
/// Overdue requests are relayed again at intervals of the timeout divided by this, if the primary may lack them.
const RELAY_DIVISOR: u32 = 16;

/// Watches the primary of the current view. The primary watches itself too, so that its timeout adapts as the others' do.
pub(crate) struct Watcher<'a> {
    pub log: &'a Log,
    pub bodies: &'a Bodies,
    pub ordering: &'a Ordering,
    pub requests: &'a RequestPool,
    pub peers: &'a Peers,
    pub epochs: &'a Epochs,
    pub context: &'a mut Context,
    pub monitor: &'a mut PrimaryMonitor,
    pub timers: &'a mut Timers,
}

impl Watcher<'_> {
    /// Clears the debt and restarts the waits for sequence numbers, in a new view or after a time without voting.
    pub fn begin(&mut self, reproposed_through: SequenceNumber) {
        let now = self.context.now.monotonic;
        self.context.backoff.begin_view(now);
        *self.monitor = PrimaryMonitor {
            began: now,
            heard_at: now,
            updated_at: now,
            reproposed_through,
            reproposals_due: now.saturating_add(self.context.time_for_slots(reproposed_through.above(self.log.low()))),
            commit_latency: self.monitor.commit_latency,
            ..PrimaryMonitor::default()
        };
        for (sequence, slot) in self.log.slots() {
            if let Some(header) = slot.header.as_ref().filter(|header| header.accepted || sequence <= reproposed_through) {
                self.monitor.await_proposal(self.context, sequence, self.bodies.size(&header.signed.digest));
            }
        }
        if let Some(end) = self.epochs.end {
            self.monitor.await_end(self.context, end, self.ordering.frontier);
        }
    }

    /// Brings the debts, the backoff and the timers up to date. Returns the reason why the primary is late, if it is.
    pub fn update(&mut self) -> Option<Reason> {
        let now = self.context.now.monotonic;
        let finished = self.ordering.frontier.max(self.log.low());
        self.monitor.slots.retain(|sequence, _| *sequence > finished && !self.epochs.is_void(*sequence));
        if !self.context.is_active() || !self.context.is_voting() {
            return None;
        }
        self.settle_debts();
        self.adapt_timeout();
        if self.context.is_primary() {
            return None;
        }
        let silent_at = self.monitor.heard_at.saturating_add(self.context.timeout());
        let late_at = self.deadline().filter(|_| !self.is_behind());
        self.timers.set_if_ahead(Timer::PrimaryAlive, Some(silent_at), now);
        self.timers.set_if_ahead(Timer::Request, late_at, now);
        self.schedule_relays();
        if silent_at <= now {
            return Some(Reason::NoHeartbeat);
        }
        late_at.filter(|at| *at <= now).map(|_| self.reason())
    }

    fn settle_debts(&mut self) {
        let context = &*self.context;
        let timeout = context.timeout();
        let period = Period {
            start: self.monitor.updated_at,
            end: context.now.monotonic,
            due: self.monitor.oldest_due,
            replicas: u32::try_from(context.members().replica_count()).unwrap_or(u32::MAX),
        };
        if period.start < period.end {
            let max_term = self.term_limit().saturating_mul(2);
            self.monitor.term.accrue(period, context.tolerance_under(context.measured_timeout()), max_term);
            if !self.monitor.is_paused {
                let max = timeout.saturating_mul(2).saturating_add(context.time_for_largest_batch());
                self.monitor.debt.accrue(period, context.tolerance_under(timeout), max);
                let passed_over = Period { due: self.monitor.passed_over_due, ..period };
                self.monitor.unfair_debt.accrue(passed_over, context.tolerance_under(timeout), max);
                self.monitor.trial_debt.accrue(period, context.tolerance_under(fraction(timeout, 2)), max);
            }
        }
        let mut payment = take(&mut self.monitor.payments.unsettled);
        // The primary's executor may need longer for the same work.
        if self.monitor.is_executing {
            payment = payment.saturating_add(period.end.saturating_sub(period.start));
        }
        self.monitor.debt.pay(payment);
        self.monitor.trial_debt.pay(fraction(payment, 2));
        self.monitor.debt = self.monitor.debt.max(self.monitor.unfair_debt);
        self.monitor.trial_debt = self.monitor.trial_debt.max(self.monitor.debt);
        self.monitor.updated_at = period.end;
        self.monitor.passed_over_due = self.monitor.payments.wronged(self.requests).map(|wait| wait.turn_due);
        self.monitor.oldest_due = earlier(self.request_due(), self.slot_due());
        // A correct primary waits for execution (R19), and a slow service is not its fault.
        self.monitor.is_executing = self.ordering.executed < self.ordering.dispatched() && !self.monitor.payments.was_unfair;
        self.monitor.is_paused = self.monitor.oldest_due.is_some() && (self.monitor.is_executing || self.is_behind());
    }

    fn request_due(&self) -> Option<Duration> {
        self.requests.waits().first_due().map(|due| due.max(self.monitor.reproposals_due))
    }

    fn slot_due(&self) -> Option<Duration> {
        self.monitor.slots.values().map(|slot| slot.due).min()
    }

    /// The time from which the ceiling counts. Only the end of that wait, or a new view, moves it.
    fn ceiling_start(&self) -> Option<Duration> {
        earlier(self.requests.waits().longest().map(|wait| wait.turn_due), self.slot_due())
    }

    /// The time for the largest proposal in transit, which pays only once it has committed.
    fn advance(&self) -> Duration {
        self.context.time_for_bytes(self.monitor.slots.values().map(|slot| slot.bytes).max().unwrap_or(0))
    }

    fn term_limit(&self) -> Duration {
        self.context
            .config
            .timing
            .base_timeout
            .saturating_mul(TERM_TIMEOUTS)
            .max(self.context.timeout().saturating_mul(MIN_TERM_TIMEOUTS))
    }

    /// The time at which the primary is late unless something commits.
    fn deadline(&self) -> Option<Duration> {
        let now = self.context.now.monotonic;
        let overdue_at = self.monitor.oldest_due?.saturating_add(self.context.tolerance()).max(now);
        if self.monitor.term.exceeds(self.term_limit()) {
            return Some(now);
        }
        let ceiling = self.ceiling_start()?.saturating_add(self.context.ceiling());
        let in_debt_at = self.monitor.debt.reaches(self.context.timeout().saturating_add(self.advance()), overdue_at);
        let stands_still = self.monitor.is_paused && in_debt_at > now;
        Some(if stands_still { ceiling } else { ceiling.min(in_debt_at) })
    }

    /// Whether this replica has yet to execute a stable checkpoint, so that what it waits for may be done. The f + 1 correct
    /// replicas that signed the newest one are never behind, and they suffice to replace the primary.
    fn is_behind(&self) -> bool {
        self.ordering.executed < self.log.low() || self.peers.are_ahead(self.ordering.executed, self.context.members())
    }

    fn reason(&self) -> Reason {
        let waited = self.requests.watched_since().map(|since| self.context.now.monotonic.saturating_sub(since));
        if self.monitor.slots.first_key_value().is_some_and(|(sequence, _)| *sequence <= self.monitor.reproposed_through) {
            Reason::LateReproposal
        } else if waited >= Some(self.context.timeout()) {
            Reason::LateRequest
        } else {
            Reason::SlowPrimary
        }
    }

    /// The primary may have missed or refused the requests for which it runs into debt.
    fn schedule_relays(&mut self) {
        let Some(due) = self.request_due().filter(|_| self.requests.has_unproposed() && !self.is_behind()) else {
            return self.timers.clear(Timer::Measure);
        };
        let soon = self.context.now.monotonic.saturating_add(fraction(self.context.timeout(), RELAY_DIVISOR));
        self.timers.set_at_most(Timer::Measure, due.saturating_add(self.context.tolerance()).max(soon));
    }

    /// The number of each overdue client's requests to relay again. Under mere load, relays would only add to the load.
    pub fn relays_per_client(&mut self) -> usize {
        let is_in_debt = self.monitor.debt.exceeds(fraction(self.context.timeout(), RELAY_DIVISOR).saturating_add(self.advance()));
        let now = self.context.now.monotonic;
        // A primary with batches in flight may just be overloaded, but a client can also keep it busy with a trickle.
        let pause = if self.monitor.slots.is_empty() { Duration::ZERO } else { fraction(self.context.timeout(), 4) };
        if is_in_debt && !self.monitor.is_paused && now >= self.monitor.relayed_all_at.saturating_add(pause) {
            self.monitor.relayed_all_at = now;
            return usize::MAX;
        }
        usize::from(is_in_debt || self.monitor.passed_over_due.is_some())
    }

    fn adapt_timeout(&mut self) {
        let now = self.context.now.monotonic;
        if self.is_strained() {
            self.context.backoff.record_strain(now);
        } else {
            self.context.backoff.record_calm(now, &self.context.config.timing);
        }
    }

    /// Whether the primary would come close to being late under half of the timeout.
    fn is_strained(&self) -> bool {
        let context = &*self.context;
        let age = |since: Duration| context.now.monotonic.saturating_sub(since);
        let half = fraction(context.timeout(), 2);
        if !context.is_primary() && age(self.monitor.heard_at) > half {
            return true;
        }
        let Some((due, ceiling_start)) = self.monitor.oldest_due.zip(self.ceiling_start()) else { return false };
        // The timeout must not fall while one wait goes on, or it might never become long enough.
        if age(ceiling_start) > fraction(context.ceiling().min(context.backoff.calm_period(&context.config.timing)), 2) {
            return true;
        }
        let limit = || fraction(context.timeout(), STRAIN_DIVISOR).saturating_add(fraction(self.advance(), 2));
        age(due) > context.tolerance_under(half) && self.monitor.trial_debt.exceeds(limit())
    }
}

fn earlier(one: Option<Duration>, other: Option<Duration>) -> Option<Duration> {
    one.into_iter().chain(other).min()
}
