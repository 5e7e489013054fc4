//! Lets an operator withdraw its approval of a change, and reinstate it (R36).
//!
//! Unlike a posted proposal, a withdrawal is ordered, because it must hold against anyone who has a copy of the signature.

use super::BatchExecutor;
use crate::service::{Context, Service};
use pbft_message::{ClientId, ORDERED_WITHDRAWALS_PROTOCOL, PostedChange, SequenceNumber, WithdrawalError};

/// All operators whose signature on a change is void.
type Withdrawn = Result<Vec<ClientId>, WithdrawalError>;

impl<S: Service> BatchExecutor<S> {
    /// Whether only a request that was made after a withdrawal can undo it.
    pub(super) fn orders_withdrawals(&self) -> bool {
        self.configuration().protocol_version() >= ORDERED_WITHDRAWALS_PROTOCOL
    }

    pub(super) fn set_withdrawn(&mut self, context: &Context, change: &PostedChange, is_withdrawn: bool) -> Withdrawn {
        self.check_open(change)?;
        let is_ordered = self.orders_withdrawals();
        self.cluster.update_safeguards(|safeguards| {
            if is_withdrawn {
                safeguards.withdraw(context.client, change)?;
                if is_ordered {
                    safeguards.order_withdrawal(context.client, change, context.sequence);
                }
            } else if !is_ordered {
                safeguards.reinstate(context.client, change);
            }
            Ok(safeguards.withdrawn_from(change.digest()))
        })
    }

    /// A primary can hold a request back, and timestamps from different machines need not be in order. The request therefore names
    /// a batch that its sender has seen executed, and undoes only the withdrawals before that batch.
    pub(super) fn reinstate(&mut self, operator: ClientId, change: &PostedChange, seen: SequenceNumber) -> Withdrawn {
        self.check_open(change)?;
        self.cluster.update_safeguards(|safeguards| {
            if safeguards.order.last_withdrawals.get(&operator).is_some_and(|last| *last < seen) {
                safeguards.reinstate(operator, change);
            }
            Ok(safeguards.withdrawn_from(change.digest()))
        })
    }

    /// An operator must not be told that it has withdrawn from a change that was executed before.
    fn check_open(&self, change: &PostedChange) -> Result<(), WithdrawalError> {
        let is_stale = change.configuration() != self.configuration().digest() || change.is_stale_at(self.revisions());
        let is_executed = matches!(change, PostedChange::Configuration(change) if self.cluster.pending() == Some(change));
        if is_stale || is_executed { Err(WithdrawalError::TooLate) } else { Ok(()) }
    }
}
