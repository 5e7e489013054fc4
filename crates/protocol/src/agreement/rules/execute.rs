//! Execution: committed batches run in the order of their sequence numbers (R7).

pub(super) mod state;

pub(crate) use state::Ordering;

use super::Rules;
use crate::agreement::effects::Action;
use crate::execution::Ordered;
use pbft_invariant::invariant;

impl Rules<'_> {
    /// Passes the next batch to the executor, if it is committed and its body is held. Returns whether it did.
    ///
    /// Relies on *commits survive*: all correct replicas run the same batch here, and so reach the same state.
    pub fn execute(&mut self) -> bool {
        if self.ordering.transferring.is_some() || self.voting.has_diverged() {
            return false;
        }
        let sequence = self.ordering.dispatched.next();
        let Some(digest) = self.ordering.committed_digest(sequence) else { return false };
        if !self.bodies.holds(&digest) {
            return false;
        }
        invariant!(sequence <= self.ordering.frontier, "execution does not pass the frontier (R7)");
        invariant!(sequence > self.ordering.executed, "no batch is executed twice (R7)");
        let body = self.bodies.get(&digest).cloned();
        self.ordering.dispatched = sequence;
        self.output.at_once(Action::Execute(Ordered { view: self.voter.view, sequence, body }));
        true
    }
}
