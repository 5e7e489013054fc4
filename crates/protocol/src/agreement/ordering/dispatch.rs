//! Passing committed batches to the executor in order (R7), or having it fetch a state (R14).

use super::log::{Bodies, Log};
use super::state::Ordering;
use crate::agreement::checkpoint::state::Checkpoints;
use crate::agreement::context::Context;
use crate::agreement::effects::{Action, Output};
use crate::agreement::liveness::monitor::PrimaryMonitor;
use crate::agreement::requests::pool::RequestPool;
use crate::execution::Ordered;
use pbft_crypto::Digest;
use pbft_message::{HandOff, SequenceNumber};

/// The most batches that a switch passes to the executor at once. They must fit into its queue, or the core would block.
const MAX_FINAL_BATCHES: u64 = 256;

/// Tells the executor what to execute or fetch next.
pub(crate) struct Dispatcher<'a> {
    pub context: &'a Context,
    pub log: &'a Log,
    pub bodies: &'a Bodies,
    pub checkpoints: &'a Checkpoints,
    pub ordering: &'a mut Ordering,
    pub requests: &'a mut RequestPool,
    pub monitor: &'a mut PrimaryMonitor,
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
                self.monitor.record_batch(self.context, next, batch, self.requests);
            }
            self.ordering.frontier = next;
        }
    }

    /// Marks the requests committed above an installed state as ordered: that state's client table does not include them.
    pub fn mark_ordered_above(&mut self, sequence: SequenceNumber) {
        let frontier = self.ordering.frontier;
        let above = self.ordering.committed_above(sequence).take_while(|(number, _)| *number <= frontier);
        let digests: Vec<Digest> = above.map(|(_, committed)| committed.certificate.digest).collect();
        for digest in digests {
            if let Some(batch) = self.bodies.get(&digest) {
                self.requests.ordered(batch, self.context.now.monotonic);
            }
        }
    }

    /// Starts a state transfer to the newest stable checkpoint (R14). Later batches are collected meanwhile, so that execution
    /// can resume from there however long the transfer takes.
    pub fn fetch_newest_state(&mut self) {
        let Some(stable) = self.checkpoints.stable.clone().filter(|stable| stable.sequence > self.ordering.executed_or_fetching())
        else {
            return;
        };
        self.ordering.transfer(stable.sequence);
        self.output.at_once(Action::TransferState(stable));
        self.advance_frontier();
    }

    /// Passes committed batches to the executor, up to the lag limit and up to H. Beyond H, the checkpoints signed above h would
    /// be unbounded (R19), and a peer that committed there has the certificate that moves H.
    pub fn dispatch(&mut self) {
        if self.ordering.transferring.is_some() || self.context.has_diverged() {
            return;
        }
        while self.ordering.dispatched < self.ordering.frontier.min(self.log.high())
            && self.ordering.dispatched.above(self.ordering.executed) < self.context.config.limits.execution_lag
        {
            let sequence = self.ordering.dispatched.next();
            let digest = self.ordering.committed_digest(sequence).filter(|digest| self.bodies.holds(digest));
            let Some(digest) = digest else { return };
            let body = self.bodies.get(&digest).cloned();
            self.ordering.dispatched = sequence;
            self.output.at_once(Action::Execute(Ordered { view: self.context.view, sequence, body }));
        }
    }

    /// Passes the held batches of the ending epoch to the executor, because the next epoch cannot verify or serve them. A replica
    /// that is further behind fetches the state.
    pub fn dispatch_through(&mut self, hand_off: &HandOff) {
        let last = self.ordering.frontier.min(hand_off.end());
        let is_near = last.above(self.ordering.dispatched) <= MAX_FINAL_BATCHES;
        let may_execute = is_near && self.ordering.transferring.is_none() && !self.context.has_diverged();
        while may_execute && self.ordering.dispatched < last {
            let sequence = self.ordering.dispatched.next();
            let Some(digest) = self.ordering.committed_digest(sequence).filter(|digest| self.bodies.holds(digest)) else { break };
            self.ordering.dispatched = sequence;
            self.output.at_once(Action::Execute(Ordered {
                view: self.context.view,
                sequence,
                body: self.bodies.get(&digest).cloned(),
            }));
        }
        self.ordering.dispatched = self.ordering.dispatched.min(hand_off.end());
    }
}
