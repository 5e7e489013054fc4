//! Deciding when a replica that is behind must fetch a state (R9, R14).

use super::peer::Peers;
use super::state::{CatchUp, MAX_STALLED_PERIODS};
use crate::agreement::alarm::Alarm;
use crate::agreement::bodies::Bodies;
use crate::agreement::context::Context;
use crate::agreement::effects::{Event, Output};
use crate::agreement::ordering::dispatch::Dispatcher;
use crate::agreement::requests::pool::RequestPool;
use crate::agreement::rules::checkpoint::Checkpoints;
use crate::agreement::rules::execute::Ordering;
use crate::agreement::rules::log::Log;
use pbft_message::SequenceNumber;

/// Notices that execution cannot go on from the log, and starts a state transfer or raises an alarm.
pub(crate) struct LagDetector<'a> {
    pub context: &'a Context,
    pub log: &'a Log,
    pub bodies: &'a Bodies,
    pub checkpoints: &'a Checkpoints,
    pub peers: &'a Peers,
    pub ordering: &'a mut Ordering,
    pub requests: &'a mut RequestPool,
    pub catch_up: &'a mut CatchUp,
    pub output: &'a mut Output,
}

impl LagDetector<'_> {
    /// Starts a state transfer if the next batch is not held, and no peer has delivered it for a while (R9).
    pub fn consider_state_transfer(&mut self) {
        let executed = self.ordering.executed;
        let progress = executed > self.catch_up.executed_before;
        self.catch_up.executed_before = executed;
        let stable = self.checkpoints.stable().map(|stable| stable.sequence);
        if self.context.has_diverged() {
            if self.ordering.transferring.is_none()
                && self.context.min_repair_checkpoint(self.checkpoints).is_some_and(|min| stable >= Some(min))
            {
                self.dispatcher().fetch_newest_state();
            }
            return;
        }
        // During a transfer, a newer target is needed only if no peer has the batch after the current one.
        let next = self.ordering.executed_or_fetching().next();
        let held = self.ordering.committed_digest(next).is_some_and(|digest| self.bodies.holds(&digest));
        if stable < Some(next) || progress || held {
            self.catch_up.stalled_periods = 0;
            return;
        }
        self.catch_up.stalled_periods = self.catch_up.stalled_periods.saturating_add(1);
        let is_unavailable = self.catch_up.stalled_periods > 2 && self.is_dropped(next);
        if is_unavailable || self.catch_up.stalled_periods > MAX_STALLED_PERIODS {
            self.dispatcher().fetch_newest_state();
        }
    }

    /// Starts a state transfer without waiting if a weak quorum has dropped the first missing batch (R14). An offer from another
    /// peer is no reason to wait, because a faulty one could serve the batches as slowly as it likes.
    pub fn fetch_state_if_batch_is_gone(&mut self) {
        let missing = self.ordering.frontier.next();
        let may_fetch = missing <= self.log.low() && self.ordering.transferring.is_none() && !self.context.has_diverged();
        if may_fetch && self.is_dropped(missing) {
            self.dispatcher().fetch_newest_state();
        }
    }

    fn is_dropped(&self, sequence: SequenceNumber) -> bool {
        let statuses = self.peers.values().filter_map(|peer| peer.status.as_ref());
        statuses.filter(|status| status.oldest_served > sequence).count() >= self.context.members().weak_quorum()
    }

    /// Raises an alarm, once, if the log stays full without a stable checkpoint. The quorum is never lowered (R9).
    pub fn check_full_log(&mut self) {
        let high = self.log.high();
        if self.ordering.executed < high {
            self.catch_up.full_periods = 0;
            return;
        }
        self.catch_up.full_periods = self.catch_up.full_periods.saturating_add(1);
        if self.catch_up.full_periods == MAX_STALLED_PERIODS {
            self.output.report(Event::Alarm(Alarm::NoStableCheckpoint(high)));
        }
    }

    fn dispatcher(&mut self) -> Dispatcher<'_> {
        let Self { context, bodies, checkpoints, ordering, requests, catch_up, output, .. } = self;
        Dispatcher { context, bodies, checkpoints, ordering, requests, catch_up, output }
    }
}
