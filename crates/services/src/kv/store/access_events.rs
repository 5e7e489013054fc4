//! Acts on the executor's reports of approved changes and of revoked clients (R37).

use super::KeyValueStore;
use crate::kv::{ApprovedAction, ConfigurationRecord, PolicyEdit, PolicyRecord};
use pbft_message::{AccessEvent, ClientId, PolicyChange, PolicyRefusal, codec};
use pbft_protocol::service::{Clients, Context};

impl KeyValueStore {
    pub(super) fn apply_access_event(
        &mut self,
        context: &Context,
        event: AccessEvent,
        clients: &mut dyn Clients,
    ) -> Result<(), PolicyRefusal> {
        match event {
            AccessEvent::PolicyChange { change, approvers } => {
                let record = self.apply_policy_change(context, &change, approvers, clients)?;
                self.state.register_cluster_change(ApprovedAction::Policy(record), context.time);
            }
            AccessEvent::ConfigurationChange { change, approvers } => {
                if let Some(policy) = PolicyChange::within(&change) {
                    // The change's own entry holds the edits, and must fit into a page.
                    if codec::encoded_size(&change) > self.limits.result_bytes / 2 {
                        return Err(PolicyRefusal::Edits);
                    }
                    let mut record = self.apply_policy_change(context, &policy, approvers.clone(), clients)?;
                    record.digest = change.digest();
                    self.state.register_cluster_change(ApprovedAction::Policy(record), context.time);
                }
                let record = ConfigurationRecord { change, submitter: context.client, approvers };
                self.state.register_cluster_change(ApprovedAction::Configuration(record), context.time);
            }
            AccessEvent::Revocation(revoked) => self.state.cancel_joint_writes_of(&revoked.into_iter().collect()),
        }
        Ok(())
    }

    fn apply_policy_change(
        &mut self,
        context: &Context,
        change: &PolicyChange,
        approvers: Vec<ClientId>,
        clients: &mut dyn Clients,
    ) -> Result<PolicyRecord, PolicyRefusal> {
        let before = self.state.access.chunks().clone();
        self.edit_policy(context, &change.edits, clients)?;
        // The entry must fit into a page. Its digest covers the edits in any case.
        let fits = change.edits.len() <= self.limits.result_bytes / 2;
        let edits: Vec<PolicyEdit> = if fits { codec::decode(&change.edits).unwrap_or_default() } else { Vec::new() };
        Ok(PolicyRecord {
            digest: change.digest(),
            revision: self.state.access.policy().revision,
            submitter: context.client,
            approvers,
            replaced: before.policy_digest(),
            edits,
        })
    }
}
