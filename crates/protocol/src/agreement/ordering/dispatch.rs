//! Passing committed batches to the executor in order (R7), or having it fetch a state (R14).

use crate::agreement::bodies::Bodies;
use crate::agreement::context::Context;
use crate::agreement::effects::{Action, Output};
use crate::agreement::replica::Replica;
use crate::agreement::requests::pool::RequestPool;
use crate::agreement::rules::checkpoint::Checkpoints;
use crate::agreement::rules::execute::Ordering;
use crate::agreement::status::state::CatchUp;
use pbft_crypto::Digest;
use pbft_message::{HandOff, SequenceNumber};

/// The most batches that a switch passes to the executor at once. They must fit into its queue, or the core would block.
const MAX_FINAL_BATCHES: u64 = 256;

/// Moves the frontier, and tells the executor which state to fetch.
pub(crate) struct Dispatcher<'a> {
    pub context: &'a Context,
    pub bodies: &'a Bodies,
    pub checkpoints: &'a Checkpoints,
    pub ordering: &'a mut Ordering,
    pub requests: &'a mut RequestPool,
    pub catch_up: &'a mut CatchUp,
    pub output: &'a mut Output,
}

impl Dispatcher<'_> {
    /// Moves the frontier over consecutive committed batches whose bodies are held. Their requests stop being watched (R18).
    pub fn advance_frontier(&mut self) {
        loop {
            let next = self.ordering.frontier.next();
            let Some(digest) = self.ordering.committed_digest(next) else { return };
            if !self.bodies.holds(&digest) {
                return;
            }
            if let Some(batch) = self.bodies.get(&digest) {
                self.requests.ordered(batch, self.context.now.monotonic);
            }
            self.ordering.frontier = next;
        }
    }

    /// Marks the requests committed above an installed state as ordered: that state's client table does not include them.
    pub fn mark_ordered_above(&mut self, sequence: SequenceNumber) {
        let frontier = self.ordering.frontier;
        let above = self.ordering.committed_above(sequence).take_while(|certificate| certificate.sequence <= frontier);
        let digests: Vec<Digest> = above.map(|certificate| certificate.digest).collect();
        for digest in digests {
            if let Some(batch) = self.bodies.get(&digest) {
                self.requests.ordered(batch, self.context.now.monotonic);
            }
        }
    }

    /// Starts a state transfer to the newest stable checkpoint (R14). Later batches are collected meanwhile, so that execution
    /// can resume from there however long the transfer takes.
    pub fn fetch_newest_state(&mut self) {
        let Some(stable) =
            self.checkpoints.stable().cloned().filter(|stable| stable.sequence > self.ordering.executed_or_fetching())
        else {
            return;
        };
        self.ordering.transferring = Some(stable.sequence);
        self.ordering.frontier = self.ordering.frontier.max(stable.sequence);
        self.catch_up.stalled_periods = 0;
        self.output.at_once(Action::TransferState(stable));
        self.advance_frontier();
    }
}

impl Replica {
    /// Passes committed batches to the executor, up to the lag limit and up to H. Beyond H, the checkpoints signed above h would
    /// be unbounded (R19), and a peer that committed there has the certificate that moves H.
    pub(crate) fn dispatch(&mut self) {
        let within_lag = self.ordering.executed.plus(self.context.config.limits.execution_lag);
        self.execute_through(within_lag.min(self.log.high()));
    }

    /// Passes the held batches of the ending epoch to the executor, because the next epoch cannot verify or serve them. A replica
    /// that is further behind fetches the state.
    pub(crate) fn dispatch_final_batches(&mut self, hand_off: &HandOff) {
        let last = self.ordering.frontier.min(hand_off.end());
        if last.above(self.ordering.dispatched()) <= MAX_FINAL_BATCHES {
            self.execute_through(last);
        }
    }

    fn execute_through(&mut self, last: SequenceNumber) {
        while self.ordering.dispatched() < last.min(self.ordering.frontier) {
            if !self.rules().execute() {
                return;
            }
        }
    }
}
