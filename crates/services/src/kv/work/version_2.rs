//! The prices and limits of store version 2. They ignore the length of keys, and limit only each batch.

use super::{Task, Work};
use pbft_message::{ClientId, SequenceNumber};
use pbft_protocol::service::Context;
use std::collections::BTreeMap;

/// The work of one client's commands in a batch. All clients together get twice as much.
const MAX_WORK: u64 = 64_000_000;
/// The work that a command may cost even after that, which is enough for one on a few keys.
const MIN_WORK: u64 = 1024;

/// The price of a task, or `None` if this version neither counts nor refuses it.
#[inline]
pub(super) const fn price(task: Task) -> Option<u64> {
    Some(match task {
        Task::Step => 1,
        Task::Resolve => 4,
        Task::Read => 32,
        Task::Compare(bytes) => bytes as u64 / 256,
        Task::Sort(bytes) => (bytes as u64 / 32).saturating_add(32),
        Task::Return(bytes) | Task::Rewrite(bytes) => bytes as u64 / 16,
        Task::Delete(_) => 96,
        Task::EndLease { keys, .. } => (keys as u64).saturating_mul(96),
        Task::List(count) => (count as u64).saturating_mul(8),
        Task::Find(_) | Task::CompareKeys(_) | Task::Put(_) | Task::ReturnList(_) | Task::Compact(_) => return None,
    })
}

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
        Work { has_version_2_prices: true, ..Work::new(limit) }
    }

    /// Charges a command's work. That of small commands is free, as their bytes already bound their number.
    pub fn charge(&mut self, client: ClientId, work: &Work) {
        let units = work.done.get();
        if units > MIN_WORK {
            let own = self.by_client.entry(client).or_default();
            (*own, self.total) = (own.saturating_add(units), self.total.saturating_add(units));
        }
    }
}

/// The description and value of the limit, if the command had all of it.
pub(super) fn whole_limit(work: &Work) -> Option<(&'static str, u64)> {
    let description = "the work of one command (1 per key counted, 33 per key read, 129 per key deleted)";
    (work.limit == MAX_WORK).then_some((description, MAX_WORK))
}
