//! The executor's part in access control: it checks the signatures on a policy, and keeps clients apart (R28).

use super::BatchExecutor;
use crate::execution::membership::{self, Revocation};
use crate::service::{Context, FetchProgress, FetchStep, Service};
use pbft_crypto::PublicKey;
use pbft_message::{Approval, ClientId, MembershipError, MembershipOperation, PolicyChange, PolicyRefusal};

const READMITTING_STORE_VERSION: u32 = 4;

impl<S: Service> BatchExecutor<S> {
    /// Whether the holder of the transport key `peer` may learn about a client's requests. Under a policy, only that client may.
    pub fn may_inspect(&self, peer: PublicKey, client: ClientId) -> bool {
        self.policy_revision() == 0 || self.clients.with_transport_key(peer) == Some(client)
    }

    /// The number of a client's account, or `None` if there is no policy.
    pub fn account_of(&self, client: ClientId) -> Option<u8> {
        let policy = self.service.policy().filter(|policy| policy.revision > 0)?;
        Some(policy.accounts.get(&client).copied().unwrap_or(0))
    }

    /// The same for the holder of the transport key `peer`.
    pub fn account_of_peer(&self, peer: PublicKey) -> Option<u8> {
        self.account_of(self.clients.with_transport_key(peer)?)
    }

    /// The service's answer to the holder of the transport key `peer`, or `None` if it has none yet (R26).
    pub fn query_from(&self, peer: PublicKey, question: &[u8]) -> Option<Vec<u8>> {
        // The client may have been revoked while its question waited.
        let Some(client) = self.clients.with_transport_key(peer) else { return Some(Vec::new()) };
        self.service.query_as(client, question).filter(|_| self.storage_failure().is_none())
    }

    /// Does one step of a fetch for the holder of the transport key `peer` (R34). Operators may not read the service's data.
    #[doc(hidden)]
    pub fn fetch_from(&self, peer: PublicKey, question: &[u8], progress: &mut FetchProgress) -> FetchStep {
        let client = self.clients.with_transport_key(peer).filter(|client| !self.configuration().is_operator(*client));
        let step = client.map_or(FetchStep::Declined, |client| self.service.fetch(client, question, progress));
        // A page from a damaged disk may lack entries.
        if self.storage_failure().is_some() { FetchStep::Behind } else { step }
    }

    /// Whether an operator's operation goes to the service, as the one that reads the policy does.
    pub(super) fn is_for_service(&self, operation: &[u8]) -> bool {
        self.service.policy().is_some() && self.service.is_status_query(operation)
    }

    /// Whether one operator may not run this operation. Under a policy, the clients change only together with it.
    /// That includes the operator's own transport key, or it could block a proposal by taking a key that the proposal adds.
    pub(super) fn needs_more_operators(&self, operation: &[u8]) -> bool {
        let is_change = !matches!(MembershipOperation::decode(operation), Ok(MembershipOperation::List { .. }) | Err(_));
        is_change && self.policy_revision() > 0 && self.configuration().threshold() > 1
    }

    /// Whether the service is the key-value store, or a wrapper of it, at a version whose policy can readmit a client.
    fn has_strict_policy(&self) -> bool {
        self.service.starts_at_genesis_version() && self.configuration().service_version() >= READMITTING_STORE_VERSION
    }

    /// One operator's word is final only where it suffices for every change.
    pub(super) fn revocation_by_one_operator(&self) -> Revocation {
        if self.has_strict_policy() && self.configuration().threshold() > 1 {
            Revocation::Reversible
        } else {
            Revocation::Permanent
        }
    }

    pub(super) fn change_policy(
        &mut self,
        context: &Context,
        change: &PolicyChange,
        approvals: &[Approval],
    ) -> Result<(), PolicyRefusal> {
        change.check_target(self.configuration(), self.policy_revision())?;
        self.configuration().check_approvals(&change.digest(), approvals)?;
        let has_strict_policy = self.has_strict_policy();
        let mut update = |operations: Vec<MembershipOperation>| match *operations {
            // The question of `is_known_client`.
            [MembershipOperation::List { after: Some(client) }] if has_strict_policy => {
                self.clients.status(client).map(drop).ok_or(MembershipError::Unknown(client))
            }
            _ => membership::updated(&self.clients, &self.cluster, operations).map(|updated| self.clients = updated),
        };
        self.service.change_policy(context, &change.edits, &mut update)?;
        self.clients.follow_policy(self.service.policy());
        self.clients_changed = true;
        Ok(())
    }

    fn policy_revision(&self) -> u64 {
        self.service.policy().map_or(0, |policy| policy.revision)
    }
}
