//! Chooses the limit on a command's work and the time of its leases, which both depend on the store's version.

use super::KeyValueStore;
use crate::kv::work::Work;
use pbft_message::{ClientId, SequenceNumber};
use pbft_protocol::service::Context;

impl KeyValueStore {
    /// The meter for a client's next command.
    pub(super) fn admit(&mut self, context: &Context) -> Work {
        self.repay_debts(context.sequence, context.time);
        match &self.state.version_3 {
            Some(version_3) => version_3.debts.admit(context.client),
            None => self.batch_budget.admit(context),
        }
    }

    pub(super) fn charge(&mut self, client: ClientId, work: &Work) {
        match &mut self.state.version_3 {
            Some(version_3) => version_3.debts.charge(client, work),
            None => self.batch_budget.charge(client, work),
        }
    }

    pub(super) fn repay_debts(&mut self, sequence: SequenceNumber, agreed_time: u64) {
        let time = self.batch_time(agreed_time);
        self.state.version_3.iter_mut().for_each(|version_3| version_3.debts.repay(sequence, time));
    }

    /// The time of the current batch. Version 3 takes the primary's clock, because the agreed time stands still after wrong clocks
    /// have run it ahead.
    pub(super) fn batch_time(&self, agreed_time: u64) -> u64 {
        self.proposal().map_or(agreed_time, |(_, clock)| clock)
    }

    /// The current batch and its proposed time, from version 3 on.
    pub(super) fn proposal(&self) -> Option<(SequenceNumber, u64)> {
        self.state.version_3.as_ref()?.correction.proposal
    }
}
