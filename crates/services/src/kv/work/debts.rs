//! Limits the rate at which clients cause work, from store version 3 on.
//!
//! A costly command leaves its client with a *debt* of the work that it did, which time repays. While the debt is large, only the
//! client's cheap commands run. A limit per batch would not do, because a client can fill many batches before the first has run.
//! Neither would a balance that each command must fit: the failed attempts of a large command would keep emptying it.

use super::meter::Work;
use super::prices::MAX_WORK;
use crate::kv::access::AccountId;
use pbft_message::{ClientId, SequenceNumber};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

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

/// The party that pays for work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::kv) enum Debtor {
    Client(ClientId),
    /// Under a policy, all clients of an account share one debt.
    Account(AccountId),
    /// The expiry of an account's leases, which is limited like a client.
    Expiry(AccountId),
}

/// The unpaid work. It is part of the replicated state.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::kv) struct Debts {
    debts: BTreeMap<Debtor, u64>,
    /// The debt from all commands.
    total: u64,
    /// The batch and the time up to which the debts are repaid.
    repaid: (SequenceNumber, u64),
}

impl Debts {
    /// The time since the last repayment, or `None` if that was in the same batch. A lower sequence number is a new batch too,
    /// because a successor cluster numbers its batches from the start.
    pub(super) fn time_since_last_batch(&self, sequence: SequenceNumber, time: u64) -> Option<u64> {
        let (last_sequence, last_time) = self.repaid;
        (sequence != last_sequence).then(|| time.saturating_sub(last_time))
    }

    pub(super) fn of(&self, debtor: Debtor) -> u64 {
        self.debts.get(&debtor).copied().unwrap_or(0)
    }

    pub(super) fn each(&self) -> impl Iterator<Item = (Debtor, u64)> {
        self.debts.iter().map(|(debtor, debt)| (*debtor, *debt))
    }

    /// Repays a part of one debt.
    pub(super) fn reduce(&mut self, debtor: Debtor, units: u64) {
        self.total = self.total.saturating_sub(units);
        let rest = self.debts.remove(&debtor).unwrap_or(0).saturating_sub(units);
        if rest > 0 {
            self.debts.insert(debtor, rest);
        }
    }

    /// Repays the debts up to a batch. A `time` that has gone back counts on from there.
    pub fn repay(&mut self, sequence: SequenceNumber, time: u64) {
        let (last_sequence, last_time) = std::mem::replace(&mut self.repaid, (sequence, time));
        let by_time = time.saturating_sub(last_time).saturating_mul(REPAID_PER_MICROSECOND);
        let units = by_time.max(sequence.above(last_sequence).saturating_mul(REPAID_PER_BATCH));
        if units == 0 {
            return;
        }
        self.total = self.total.saturating_sub(units.saturating_mul(2));
        self.debts.retain(|_, debt| {
            *debt = debt.saturating_sub(units);
            *debt > 0
        });
    }

    /// The meter for a debtor's next command.
    pub fn admit(&self, debtor: Debtor) -> Work {
        // Only the operators create accounts, so one without any debt need not wait for the others.
        let is_exempt = matches!(debtor, Debtor::Account(_)) && !self.debts.contains_key(&debtor);
        let may_work = is_exempt || (!self.is_high(debtor) && self.total <= MAX_TOTAL_DEBT);
        Work::new(if may_work { MAX_WORK } else { ALLOWANCE })
    }

    /// Whether a debtor must wait, whatever the others owe.
    pub fn is_high(&self, debtor: Debtor) -> bool {
        self.of(debtor) > MAX_DEBT
    }

    /// Charges a command's work. A task beyond the limit was not done, and is not charged.
    pub fn charge(&mut self, debtor: Debtor, work: &Work) {
        let units = work.done.get().min(work.limit);
        if units > ALLOWANCE {
            self.total = self.total.saturating_add(units).min(MAX_TOTAL_DEBT + MAX_WORK);
            self.add(debtor, units);
        }
    }

    pub fn add(&mut self, debtor: Debtor, units: u64) {
        let debt = self.debts.entry(debtor).or_default();
        *debt = debt.saturating_add(units);
    }
}
