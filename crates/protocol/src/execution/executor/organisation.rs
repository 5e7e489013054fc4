//! Changes an organisation's clients and rights in the same request that orders the change of its replica and operators (R22).
//!
//! A change of the policy can be refused, but the end of an epoch cannot. Running the step that can fail first makes the whole
//! change atomic, without a trial run or a lock on the policy.

use super::BatchExecutor;
use super::policy_clients::PolicyClients;
use crate::execution::membership::{Roles, after_expulsion};
use crate::service::{Clients, Context, Service};
use pbft_crypto::PublicKey;
use pbft_message::{
    AccessEvent, Change, ClientId, ClientRole, MembershipError, MembershipOperation, OrganisationChange, PolicyRefusal,
};

impl<S: Service> BatchExecutor<S> {
    /// Applies what a checked change does to the clients and the policy, and has the service record the change.
    ///
    /// This is the last step of a change that can fail, and a failure has no effect.
    pub(super) fn change_access(
        &mut self,
        context: &Context,
        change: &Change,
        approvers: Vec<ClientId>,
    ) -> Result<(), PolicyRefusal> {
        let event = AccessEvent::ConfigurationChange { change: change.clone(), approvers };
        let Some(organisation) = change.amendment.organisation() else {
            self.report(context.client, event);
            return Ok(());
        };
        let joining = change.amendment.new_keys();
        if !organisation.policy_edits.is_empty() {
            if self.policy().is_none() {
                return Err(PolicyRefusal::Edits);
            }
            return self.edit_policy(context, &organisation.policy_edits, event, joining);
        }

        if organisation.expels_without_policy() {
            self.clients = after_expulsion(&self.clients, &self.cluster, organisation, &change.amendment.claimed_keys())?;
        } else {
            self.apply_lists(organisation, joining)?;
        }
        self.clients_changed = true;
        self.report(context.client, AccessEvent::Revocation(organisation.revoke_clients.clone()));
        self.report(context.client, event);
        Ok(())
    }

    /// Revokes and adds the listed clients, all or none. No client may get one of the `joining` keys.
    fn apply_lists(&mut self, organisation: &OrganisationChange, joining: Vec<PublicKey>) -> Result<(), MembershipError> {
        let mut operations = Vec::new();
        for client in &organisation.revoke_clients {
            operations.push(MembershipOperation::Revoke { client: *client });
        }
        for client in &organisation.add_clients {
            operations.push(MembershipOperation::Add { client: client.clone(), role: ClientRole::Write });
        }
        let mut clients =
            PolicyClients { table: &mut self.clients, cluster: &self.cluster, roles: Roles::Kept, strict_policy: None, joining };
        clients.update(operations)
    }
}
