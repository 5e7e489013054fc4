//! Lets a change of the policy add and revoke clients in the executor's table (R28).

use crate::execution::client_table::{ClientTable, is_in_table};
use crate::execution::cluster_state::ClusterState;
use crate::execution::membership::{self, Roles};
use crate::service::{Clients, PolicySummary};
use pbft_crypto::PublicKey;
use pbft_message::{ClientId, MembershipError, MembershipOperation};

/// The client table during one change of the policy.
pub(super) struct PolicyClients<'a> {
    pub table: &'a mut ClientTable,
    pub cluster: &'a ClusterState,
    pub roles: Roles,
    /// The policy before the change, if it is one that can readmit a client.
    pub strict_policy: Option<PolicySummary>,
    /// The keys that the same change gives to a replica or an operator.
    pub joining: Vec<PublicKey>,
}

impl PolicyClients<'_> {
    /// Whether only the policy has the client. A successor's policy still lists the suspended clients, which its genesis lacks.
    fn is_gone(&self, client: ClientId) -> bool {
        let is_listed = self.strict_policy.as_ref().is_some_and(|policy| policy.accounts.contains_key(&client));
        is_listed && self.table.status(client).is_none()
    }
}

impl Clients for PolicyClients<'_> {
    fn is_known(&self, client: ClientId) -> bool {
        // Without a strict policy every key counts as known, and stored results depend on that.
        self.strict_policy.is_none() || self.table.status(client).is_some()
    }

    fn update(&mut self, mut operations: Vec<MembershipOperation>) -> Result<(), MembershipError> {
        operations.retain(|operation| !matches!(operation, MembershipOperation::Revoke { client } if self.is_gone(*client)));
        let table = membership::updated(self.table, self.cluster, operations, self.roles)?;
        if let Some(key) = self.joining.iter().find(|key| is_in_table(&table, **key)) {
            return Err(MembershipError::KeyInUse(*key));
        }
        *self.table = table;
        Ok(())
    }
}
