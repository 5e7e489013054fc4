//! Chooses the limit on a command's work and the time of its leases, which both depend on the store's version.

use super::KeyValueStore;
use crate::kv::access::DEFAULT_ID;
use crate::kv::work::{ALLOWANCE, Debtor, MAX_WORK, Work};
use pbft_message::{ClientId, SequenceNumber};
use pbft_protocol::service::Context;

/// The work for each byte of a request that consists of small puts.
const ORDINARY_WORK_PER_BYTE: u64 = 32;
/// Beyond that, this much work counts as one byte of journal.
const WORK_PER_REPLAY_BYTE: u64 = 2;

impl KeyValueStore {
    /// Counts the work of the operation that has just run, as far as the operation's size does not show it.
    pub(super) fn count_replay(&mut self, operation: &[u8]) {
        let ordinary = (operation.len() as u64).saturating_mul(ORDINARY_WORK_PER_BYTE);
        let extra = std::mem::take(&mut self.last_work).saturating_sub(ordinary);
        self.extra_replay_bytes = self.extra_replay_bytes.saturating_add(extra / WORK_PER_REPLAY_BYTE);
    }

    /// The meter for a client's next command.
    pub(super) fn admit(&mut self, context: &Context, debtor: Debtor) -> Work {
        self.repay_debts(context.sequence, context.time);
        if self.state.rules().has_debts { self.state.debts.admit(debtor) } else { self.batch_budget.admit(context) }
    }

    pub(super) fn charge(&mut self, client: ClientId, debtor: Debtor, work: &Work) {
        self.charge_with_deletions(client, debtor, work, &Work::new(0), true);
    }

    /// Also charges the deletions of a caller that may compact. Writing the keys has paid for most of a large one, but a refused one
    /// can be repeated, and so is charged in full.
    pub(super) fn charge_with_deletions(
        &mut self,
        client: ClientId,
        debtor: Debtor,
        work: &Work,
        deletions: &Work,
        has_succeeded: bool,
    ) {
        self.last_work = work.paid().saturating_add(deletions.paid());
        if self.state.rules().shares_spare_work {
            self.state.spare.record(client, debtor, [work.paid(), deletions.paid()]);
        }
        if self.state.rules().has_debts {
            self.state.debts.charge(debtor, work);
        } else {
            self.batch_budget.charge(client, work);
        }
        if deletions.paid() > ALLOWANCE {
            self.state.debts.add(debtor, if has_succeeded { deletions.paid().min(MAX_WORK) } else { deletions.paid() });
        }
    }

    /// Whether the debtor's own debt is too high for costly work.
    pub(super) fn is_in_debt(&mut self, context: &Context, debtor: Debtor) -> bool {
        self.repay_debts(context.sequence, context.time);
        self.state.debts.is_high(debtor)
    }

    /// The debtor for reading or changing the policy. Operators are in the default account, whose clients must not keep them out.
    pub(super) fn policy_debtor(&self, client: ClientId) -> Debtor {
        if self.state.access.account_of(client) == DEFAULT_ID { Debtor::Client(client) } else { self.debtor(client) }
    }

    pub(super) fn debtor(&self, client: ClientId) -> Debtor {
        let access = &self.state.access;
        if access.has_accounts() { Debtor::Account(access.account_of(client)) } else { Debtor::Client(client) }
    }

    pub(super) fn repay_debts(&mut self, sequence: SequenceNumber, agreed_time: u64) {
        if !self.state.rules().has_debts {
            return;
        }
        let time = self.batch_time(agreed_time);
        let state = &mut self.state;
        if state.rules().shares_spare_work {
            state.spare.repay(&mut state.debts, sequence, time);
        } else {
            state.debts.repay(sequence, time);
        }
    }

    /// The time of the current batch. Version 3 takes the primary's clock, because the agreed time stands still after wrong clocks
    /// have run it ahead.
    pub(super) fn batch_time(&self, agreed_time: u64) -> u64 {
        self.proposal().map_or(agreed_time, |(_, clock)| clock)
    }

    /// The current batch and its proposed time, from version 3 on.
    pub(super) fn proposal(&self) -> Option<(SequenceNumber, u64)> {
        self.state.correction.proposal
    }
}
