//! Checks that a change of an organisation takes effect whole or not at all (R22).

use super::ReferenceModel;
use crate::checks::invariant::Invariant;
use crate::checks::situation::Situation;
use pbft_crypto::PublicKey;
use pbft_message::{ClientId, Epoch, MembershipError, OrganisationChange, SequenceNumber};
use std::collections::BTreeMap;

impl ReferenceModel {
    pub fn is_authorised(&self, client: ClientId) -> bool {
        self.clients.is_authorised(client)
    }

    /// Changes the organisation's clients. Its operators and its replica follow when the epoch ends.
    pub(super) fn begin_change_of_organisation(&mut self, change: &OrganisationChange) -> Result<(), MembershipError> {
        self.clients = self.clients.after(change).inspect_err(|_| self.situations.reach(Situation::OrganisationRefused))?;
        self.situations.reach(match (change.leaving_replica, &change.joining_replica) {
            (None, _) => Situation::OrganisationAdmitted,
            (Some(_), None) => Situation::OrganisationExpelled,
            (Some(_), Some(_)) => Situation::OrganisationReplaced,
        });
        Ok(())
    }

    /// Records the clients and operators of the present state.
    pub(super) fn record_authorised(&mut self) {
        self.authorised.insert((self.epoch(), self.through()), self.clients.authorised());
    }

    /// Checks the clients and operators in a correct replica's state, whether it has executed, recovered or fetched that state.
    pub fn has_authorised(&self, epoch: Epoch, executed: SequenceNumber, found: &BTreeMap<ClientId, PublicKey>) {
        let expected = self.authorised.get(&(epoch, executed));
        self.verdict.expect(expected == Some(found), Invariant::SameState, || {
            format!("the state at {executed} in {epoch:?} authorises {found:?}, but the batches give {expected:?}")
        });
    }
}
