//! This replica's status, and the work of each status period (R23).

use super::bitmap::set_bit;
use crate::agreement::effects::Action;
use crate::agreement::ordering::waiting::Tally;
use crate::agreement::replica::Replica;
use crate::agreement::timers::Timer;
use crate::agreement::voting::Repair;
use pbft_message::{Message, Request, Signed, StatementKind, Status};
use std::time::Duration;

/// Idle status periods between two statuses of a diverged replica.
const DIVERGED_PERIODS: u32 = 64;

impl Replica {
    /// The status message that this replica sends to its peers.
    pub fn status(&self) -> Status {
        let window = self.context.parameters().log_window;
        let bytes = usize::try_from(window.div_ceil(8)).unwrap_or(0);
        let (mut prepared, mut committed) = (vec![0; bytes], vec![0; bytes]);
        for (sequence, slot) in self.log.slots() {
            if slot.is_prepared_in(self.context.view()) {
                set_bit(&mut prepared, sequence, self.log.low());
            }
        }
        for certificate in self.ordering.committed_above(self.log.low()) {
            if self.bodies.holds(&certificate.digest) {
                set_bit(&mut committed, certificate.sequence, self.log.low());
            }
        }
        Status {
            view: self.context.view(),
            active: self.context.is_active(),
            low_watermark: self.log.low(),
            // During a state transfer, only batches above the frontier are useful.
            executed: self.ordering.transferring.map_or(self.ordering.executed, |_| self.ordering.frontier),
            oldest_served: self.ordering.oldest_served(),
            prepared,
            committed,
            asks: self.context.voting.recovery.as_ref().filter(|_| self.context.is_recovering()).map(|recovery| recovery.asked),
            // A replica that is fetching a state signs no checkpoint, so a quorum that depends on it stops when the log is full.
            votes: self.context.is_voting() && self.ordering.transferring.is_none(),
        }
    }

    pub(crate) fn on_status_timeout(&mut self) {
        let status = self.status();
        self.output.at_once(Action::Broadcast(Message::Status(status)));
        self.lag_detector().consider_state_transfer();
        self.lag_detector().check_full_log();
        self.refresh_pace();
        self.remind_primary();
        self.relayer().release_withheld();
        self.downloader().review_downloads();
        self.timers.set(Timer::Status, self.context.now.monotonic.saturating_add(self.status_period()));
    }

    /// The interval between statuses, which overload lengthens. It is long for a diverged replica, which would discard the answers
    /// until a repair starts (R9).
    pub(crate) fn status_period(&self) -> Duration {
        let timing = &self.context.config.timing;
        if self.context.has_diverged() && self.context.voting.repair == Repair::None {
            return timing.idle_status.saturating_mul(DIVERGED_PERIODS);
        }
        if self.is_idle() {
            return timing.idle_status;
        }
        // Each status brings a limited number of batches, so a replica that is far behind must not ask less often.
        if self.log.low().above(self.ordering.executed) >= self.context.parameters().checkpoint_interval {
            return timing.status;
        }
        self.context.overload_pause().min(timing.idle_status).max(timing.status)
    }

    /// Resends watched requests to the primary every half timeout: it may have missed or refused them (R18, R19). During a view
    /// change they are broadcast, because the other replicas may still follow the primary that this one has left.
    fn remind_primary(&mut self) {
        if self.context.is_active_primary() {
            return;
        }
        let primary = self.context.primary();
        let half = self.context.timeout().checked_div(2).unwrap_or_default();
        let reminders = self.requests.reminders(self.context.now.monotonic, half);
        let backlog = if self.context.is_active() { self.requests.backlog_behind(&reminders) } else { Vec::new() };
        for request in reminders {
            if self.context.is_active() {
                self.offer_to_backups_if_late(&request);
                self.sender().relay_to(primary, request.into_inner());
            } else {
                self.sender().relay_to_all(request.into_inner());
            }
        }
        for request in backlog {
            self.sender().relay_to(primary, request.into_inner());
        }
    }

    /// Whether there is nothing to order, commit, execute or catch up on.
    pub(crate) fn is_idle(&self) -> bool {
        let settled = self.ordering.frontier == self.ordering.executed && self.ordering.executed >= self.log.low();
        // A single vote may come from a faulty replica, for a sequence number that was never proposed (R19).
        let weak_quorum = self.context.members().weak_quorum();
        let voters = |tally: Tally<'_>| tally.sender_count(StatementKind::Prepare).max(tally.sender_count(StatementKind::Commit));
        let is_proposed = |tally: Tally<'_>| tally.slot.header.is_some() || voters(tally) >= weak_quorum;
        let mut sequences = self.log.slots().map(|(sequence, _)| sequence);
        let last = sequences.rfind(|sequence| self.waiting_votes.tally(&self.log, *sequence).is_some_and(is_proposed));
        let settled = settled && !self.context.is_recovering();
        self.context.is_active()
            && settled
            && self.requests.is_empty()
            && last <= Some(self.ordering.frontier)
            && !self.peers.are_ahead(self.log.low(), self.context.members())
    }

    /// Offers an overdue request to the other backups, so as not to suspect the primary alone (R2).
    fn offer_to_backups_if_late(&mut self, request: &Signed<Request>) {
        let arrived = self.requests.waits().of(request.client).map(|wait| wait.arrived);
        let allowed = self.context.tolerance().saturating_add(self.context.transmission_time(request.size()).saturating_mul(2));
        if arrived.is_some_and(|arrived| arrived.saturating_add(allowed) <= self.context.now.monotonic) {
            self.sender().offer_to_backups(request);
        }
    }
}
