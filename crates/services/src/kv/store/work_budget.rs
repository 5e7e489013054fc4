//! Limits the work that commands cause in one batch (R19).

use pbft_message::{ClientId, SequenceNumber};
use pbft_protocol::service::Context;
use std::collections::BTreeMap;

/// The work of one client's commands in a batch. All clients together get twice as much.
pub(super) const MAX_WORK: u64 = 64_000_000;
/// The work that a command may cost even after that, which is enough for one on a few keys.
const MIN_WORK: u64 = 1024;

/// The work done in the current batch. It is not part of the state, because snapshots are taken between batches.
#[derive(Debug, Default)]
pub(super) struct WorkBudget {
    batch: SequenceNumber,
    by_client: BTreeMap<ClientId, u64>,
    total: u64,
}

impl WorkBudget {
    /// The limit for the next command.
    pub fn limit(&mut self, context: &Context) -> u64 {
        if self.batch != context.sequence {
            *self = Self { batch: context.sequence, ..Self::default() };
        }
        let own = MAX_WORK.saturating_sub(self.by_client.get(&context.client).copied().unwrap_or(0));
        own.min((2 * MAX_WORK).saturating_sub(self.total)).max(MIN_WORK)
    }

    /// Charges a command's work. That of small commands is free, as their bytes already bound their number.
    pub fn charge(&mut self, client: ClientId, work: u64) {
        if work > MIN_WORK {
            let own = self.by_client.entry(client).or_default();
            (*own, self.total) = (own.saturating_add(work), self.total.saturating_add(work));
        }
    }
}
