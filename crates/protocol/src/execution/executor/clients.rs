//! Changes the clients at the request of one operator, or with the signatures of several (R8).
//!
//! Such a change ends no epoch, because clients change far more often than members, and the number of epochs is limited.

use super::BatchExecutor;
use crate::execution::membership::{self, Revocation};
use crate::service::Service;
use pbft_message::{
    AccessEvent, CLIENT_CHANGES_PROTOCOL, ClientEdits, ClientId, ClientRole, ClientStatus, MembershipError, MembershipOperation,
    MembershipResult, PolicyRefusal,
};

impl<S: Service> BatchExecutor<S> {
    /// Runs one operator's operation on the clients.
    pub(super) fn manage_clients(&mut self, operator: ClientId, operation: &[u8], budget: usize) -> MembershipResult {
        let decoded = MembershipOperation::decode(operation).ok();
        if let Some(refusal) = decoded.as_ref().and_then(|operation| self.refusal_for_one_operator(operator, operation)) {
            return MembershipResult::Refused(refusal);
        }
        let revocation = self.revocation_by_one_operator();
        if let (Some(MembershipOperation::Revoke { client }), Revocation::Reversible) = (&decoded, revocation) {
            self.remember_role(*client);
        }
        let result = membership::run(&mut self.clients, &self.cluster, operation, revocation, budget);
        if result != MembershipResult::Done {
            return result;
        }
        self.clients_changed = true;
        if let Some(MembershipOperation::Revoke { client }) = decoded {
            self.report(operator, AccessEvent::Revocation(vec![client]));
        }
        result
    }

    /// The reason why one operator may not run this operation alone, if there is one.
    ///
    /// The rules cover the operator's own transport key too, or it could block a proposal by taking a key that the proposal adds.
    fn refusal_for_one_operator(&self, operator: ClientId, operation: &MembershipOperation) -> Option<MembershipError> {
        let configuration = self.configuration();
        match operation {
            MembershipOperation::List { .. } => None,
            // Under a policy, the clients change only together with it. The result is stored, so this refusal must keep its variant.
            _ if self.policy_revision() > 0 && configuration.threshold() > 1 => Some(MembershipError::Malformed),
            MembershipOperation::Revoke { .. } => None,
            _ if configuration.clients_need_approvals() => Some(MembershipError::NeedsApprovals),
            MembershipOperation::Add { .. } => None,
            MembershipOperation::Rotate { client } => {
                let target = client.signing_key;
                let locks_out_operator = target != operator && configuration.is_operator(target) && self.has_safeguards();
                locks_out_operator.then_some(MembershipError::IsOperator(target))
            }
        }
    }

    /// One operator's word is final only where it suffices for every change.
    fn revocation_by_one_operator(&self) -> Revocation {
        let policy_readmits = self.policy_rules().readmits_clients && self.configuration().threshold() > 1;
        if policy_readmits || self.configuration().clients_need_approvals() {
            Revocation::Reversible
        } else {
            Revocation::Permanent
        }
    }

    /// Records that a client which is about to be suspended may only read, so that a readmission does not make it a writer.
    pub(super) fn remember_role(&mut self, client: ClientId) {
        let is_reader = matches!(self.clients.status(client), Some(ClientStatus::Client { role: ClientRole::Read, .. }));
        if is_reader && self.has_safeguards() {
            self.cluster.update_safeguards(|safeguards| safeguards.suspended_readers.insert(client));
        }
    }

    /// Whether the protocol version has [`ClientEdits`].
    pub(super) fn has_client_edits(&self) -> bool {
        self.configuration().protocol_version() >= CLIENT_CHANGES_PROTOCOL
    }

    /// Applies edits that enough operators have signed, all or none.
    pub(super) fn edit_clients(&mut self, submitter: ClientId, edits: &ClientEdits) -> Result<(), PolicyRefusal> {
        self.clients = membership::after_edits(&self.clients, &self.cluster, &edits.operations)?;
        self.cluster.update_safeguards(|safeguards| safeguards.reach_client_revision(edits.revision.saturating_add(1)));
        self.clients_changed = true;
        for operation in &edits.operations {
            if let MembershipOperation::Revoke { client } = operation {
                self.report(submitter, AccessEvent::Revocation(vec![*client]));
            }
        }
        Ok(())
    }
}
