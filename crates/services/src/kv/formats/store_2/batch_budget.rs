//! The work that clients may cause in one batch, in store version 2.

use super::prices::MAX_WORK;
use crate::kv::work::meter::Work;
use pbft_message::{ClientId, SequenceNumber};
use pbft_protocol::service::Context;
use std::collections::BTreeMap;

/// The work that a command may cost even after that, which is enough for one on a few keys.
const MIN_WORK: u64 = 1024;

/// The work done in the current batch. It is not part of the state, because snapshots are taken between batches.
#[derive(Debug, Default)]
pub(in crate::kv) struct BatchBudget {
    batch: SequenceNumber,
    by_client: BTreeMap<ClientId, u64>,
    total: u64,
}

impl BatchBudget {
    /// The meter for the next command.
    pub fn admit(&mut self, context: &Context) -> Work {
        if self.batch != context.sequence {
            *self = Self { batch: context.sequence, ..Self::default() };
        }
        let own = MAX_WORK.saturating_sub(self.by_client.get(&context.client).copied().unwrap_or(0));
        let limit = own.min((2 * MAX_WORK).saturating_sub(self.total)).max(MIN_WORK);
        Work::with_version_2_prices(limit)
    }

    /// Charges a command's work. That of small commands is free, as their bytes already bound their number.
    pub fn charge(&mut self, client: ClientId, work: &Work) {
        let units = work.done();
        if units > MIN_WORK {
            let own = self.by_client.entry(client).or_default();
            (*own, self.total) = (own.saturating_add(units), self.total.saturating_add(units));
        }
    }
}
