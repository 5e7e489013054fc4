//! Limits the rate at which clients cause work, from store version 3 on.
//!
//! A costly command leaves its client with a *debt* of the work that it did, which time repays. While the debt is large, only the
//! client's cheap commands run. A limit per batch would not do, because a client can fill many batches before the first has run.
//! Neither would a balance that each command must fit: the failed attempts of a large command would keep emptying it.

use super::meter::Work;
use super::prices::MAX_WORK;
use pbft_message::{ClientId, SequenceNumber};
use serde::{Deserialize, Serialize};

/// The work of a cheap command, which is never refused and leaves no debt. It is enough for one on a few ordinary keys.
pub(in crate::kv) const ALLOWANCE: u64 = 1024;
/// The debt up to which a client may run costly commands.
const MAX_DEBT: u64 = 2_000_000;
/// The same for all clients together. One client alone cannot exceed it.
const MAX_TOTAL_DEBT: u64 = 2 * MAX_DEBT + MAX_WORK;
/// The debt that a client repays per microsecond. The total is repaid twice as fast.
const REPAID_PER_MICROSECOND: u64 = 10;
/// The least that each batch repays, so that a primary that holds its clock still cannot keep a client in debt.
const REPAID_PER_BATCH: u64 = 20_000;

/// The unpaid work. It is part of the replicated state.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::kv) struct Debts {
    /// The clients that have a debt, in ascending order.
    clients: Vec<(ClientId, u64)>,
    total: u64,
    /// The debt from expiring leases, which is limited like a client's.
    expiry: u64,
    /// The batch and the time up to which the debts are repaid.
    repaid: (SequenceNumber, u64),
}

impl Debts {
    /// Repays the debts up to a batch. A `time` that has gone back counts on from there.
    pub fn repay(&mut self, sequence: SequenceNumber, time: u64) {
        let (last_sequence, last_time) = std::mem::replace(&mut self.repaid, (sequence, time));
        let by_time = time.saturating_sub(last_time).saturating_mul(REPAID_PER_MICROSECOND);
        let units = by_time.max(sequence.above(last_sequence).saturating_mul(REPAID_PER_BATCH));
        if units == 0 {
            return;
        }
        self.total = self.total.saturating_sub(units.saturating_mul(2));
        self.expiry = self.expiry.saturating_sub(units);
        self.clients.retain_mut(|(_, debt)| {
            *debt = debt.saturating_sub(units);
            *debt > 0
        });
    }

    /// The meter for a client's next command.
    pub fn admit(&self, client: ClientId) -> Work {
        let debt = self.position(client).ok().and_then(|index| self.clients.get(index)).map_or(0, |(_, debt)| *debt);
        Work::new(if debt <= MAX_DEBT && self.total <= MAX_TOTAL_DEBT { MAX_WORK } else { ALLOWANCE })
    }

    /// Charges a command's work. A task beyond the limit was not done, and is not charged.
    pub fn charge(&mut self, client: ClientId, work: &Work) {
        let units = work.done.get().min(work.limit);
        if units <= ALLOWANCE {
            return;
        }
        self.total = self.total.saturating_add(units);
        match self.position(client) {
            Ok(index) => self.clients.get_mut(index).into_iter().for_each(|(_, debt)| *debt = debt.saturating_add(units)),
            Err(index) => self.clients.insert(index, (client, units)),
        }
    }

    /// Charges the expiry of a lease, or returns `false` if it has to wait.
    pub const fn admit_expiry(&mut self, units: u64) -> bool {
        let is_admitted = self.expiry <= MAX_DEBT;
        if is_admitted {
            self.expiry = self.expiry.saturating_add(units);
        }
        is_admitted
    }

    fn position(&self, client: ClientId) -> Result<usize, usize> {
        self.clients.binary_search_by_key(&client, |(client, _)| *client)
    }
}
