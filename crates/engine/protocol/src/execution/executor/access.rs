//! The executor's part in access control: it checks the signatures on a policy, and keeps clients apart (R28).

use super::BatchExecutor;
use super::policy_clients::PolicyClients;
use crate::execution::membership::{self, Revocation, Roles};
use crate::service::{Context, FetchProgress, FetchStep, PreauthorisedClients, Service};
use pbft_crypto::PublicKey;
use pbft_message::{
    AccessEvent, Approval, ClientId, ClientQuestion, ClientRole, ClientStatus, ClusterOperation, Founders, Genesis,
    MembershipError, MembershipOperation, MembershipResult, PolicyChange, PolicyRefusal, SAFEGUARDS_PROTOCOL, SequenceNumber,
    codec,
};

const READMITTING_STORE_VERSION: u32 = 4;
const SAFEGUARDS_STORE_VERSION: u32 = 6;

/// Sets the policy with which a cluster starts.
pub(super) fn set_first_policy(service: &mut impl Service, genesis: &Genesis) {
    if !genesis.has_accounts() || service.policy().is_none_or(|policy| policy.revision > 0) {
        return;
    }
    service.close_policy();
    let Some(founders) = Founders::of(genesis).filter(|_| service.starts_at_genesis_version()) else { return };
    let Some(operator) = genesis.operators.first() else { return };
    let context = Context { client: operator.signing_key, time: 0, sequence: SequenceNumber::GENESIS, max_result_bytes: 0 };
    // The genesis has authorised the clients already. If the service refuses, the policy stays closed.
    let _ = service.change_policy(&context, &founders.encode(), &mut PreauthorisedClients);
}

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
    /// `bookmark` is that of [`Service::query`].
    pub fn query_from(&self, peer: PublicKey, question: &[u8], bookmark: &mut u64) -> Option<Vec<u8>> {
        // The client may have been revoked while its question waited.
        let Some(client) = self.clients.with_transport_key(peer) else { return Some(Vec::new()) };
        if let Some(question) = ClientQuestion::decode(question) {
            return (self.executed >= question.after).then(|| codec::encode(&self.clients.status(question.client)));
        }
        let answer = self.service.query(Some(client), question, bookmark);
        if self.storage_failure().is_some() {
            *bookmark = 0;
            return None;
        }
        answer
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

    /// Whether the service is the key-value store, or a wrapper of it, at a version that takes an [`AccessEvent`].
    fn has_register(&self) -> bool {
        self.service.starts_at_genesis_version() && self.configuration().service_version() >= AccessEvent::STORE_VERSION
    }

    /// Whether operators can withdraw approvals and cannot re-key each other, and a change of the policy keeps the clients' roles.
    pub(super) fn has_safeguards(&self) -> bool {
        let configuration = self.configuration();
        let by_store = self.service.starts_at_genesis_version() && configuration.service_version() >= SAFEGUARDS_STORE_VERSION;
        by_store || configuration.protocol_version() >= SAFEGUARDS_PROTOCOL
    }

    /// Whether `sender` may not replace the transport key of `target`, because that would lock another operator out.
    fn is_protected_from(&self, target: ClientId, sender: ClientId) -> bool {
        target != sender && self.has_safeguards() && self.configuration().is_operator(target)
    }

    /// Records that a client which is about to be suspended may only read, so that a readmission does not make it a writer.
    fn remember_role(&mut self, client: ClientId) {
        let is_reader = matches!(self.clients.status(client), Some(ClientStatus::Client { role: ClientRole::Read, .. }));
        if is_reader && self.has_safeguards() {
            self.cluster.update_safeguards(|safeguards| safeguards.suspended_readers.insert(client));
        }
    }

    /// Tells the store of an event that it cannot refuse, and that `client` has caused.
    pub(super) fn report(&mut self, client: ClientId, event: AccessEvent) {
        if self.has_register() {
            let context = Context { client, time: self.time, sequence: self.executed.next(), max_result_bytes: 0 };
            let _ = self.service.handle_access_event(&context, event, &mut PreauthorisedClients);
        }
    }

    /// Reports all clients that the policy lists although they are shut out. An earlier version of the store was not told of them.
    pub(super) fn report_earlier_revocations(&mut self) {
        let listed = self.service.policy().unwrap_or_default().accounts;
        let is_shut_out = |client: &ClientId| !matches!(self.clients.status(*client), Some(ClientStatus::Client { .. }));
        let clients: Vec<ClientId> = listed.keys().copied().filter(is_shut_out).collect();
        if let Some(first) = clients.first() {
            self.report(*first, AccessEvent::Revocation(clients));
        }
    }

    /// Runs an operator's operation on the clients.
    pub(super) fn manage_clients(&mut self, operator: ClientId, operation: &[u8], budget: usize) -> MembershipResult {
        let revocation = self.revocation_by_one_operator();
        match (MembershipOperation::decode(operation), revocation) {
            (Ok(MembershipOperation::Rotate { client }), _) if self.is_protected_from(client.signing_key, operator) => {
                return MembershipResult::Refused(MembershipError::IsOperator(client.signing_key));
            }
            (Ok(MembershipOperation::Revoke { client }), Revocation::Reversible) => self.remember_role(client),
            _ => {}
        }
        let result = membership::run(&mut self.clients, &self.cluster, operation, revocation, budget);
        if result != MembershipResult::Done {
            return result;
        }
        self.clients_changed = true;
        if let Ok(MembershipOperation::Revoke { client }) = MembershipOperation::decode(operation) {
            self.report(operator, AccessEvent::Revocation(vec![client]));
        }
        result
    }

    /// One operator's word is final only where it suffices for every change.
    fn revocation_by_one_operator(&self) -> Revocation {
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
        let approvals = &self.cluster.standing(change.digest(), approvals)?;
        let has_register = self.has_register();
        let roles = if self.has_safeguards() { Roles::Kept } else { Roles::Replaced };
        let strict_policy = self.service.policy().filter(|_| self.has_strict_policy());
        let mut clients = PolicyClients { table: &mut self.clients, cluster: &self.cluster, roles, strict_policy };
        if has_register {
            let event = AccessEvent::PolicyChange { change: change.clone(), approvers: AccessEvent::approvers(approvals) };
            self.service.handle_access_event(context, event, &mut clients)?;
        } else {
            self.service.change_policy(context, &change.edits, &mut clients)?;
        }
        let revision = self.policy_revision();
        self.cluster.update_safeguards(|safeguards| safeguards.reach_policy_revision(revision));
        self.clients.follow_policy(self.service.policy());
        self.clients_changed = true;
        Ok(())
    }

    /// Shuts out a client at its account's request. Returns whether that request is valid.
    ///
    /// A suspended key may still sign. Otherwise a thief could keep its access by suspending the account's other keys first.
    pub(super) fn suspend(&mut self, client: ClientId, signed: Approval) -> bool {
        let is_client = |key| matches!(self.clients.status(key), Some(ClientStatus::Client { .. } | ClientStatus::Revoked));
        if !self.has_strict_policy() || !is_client(client) || !is_client(signed.operator) {
            return false;
        }
        let digest = ClusterOperation::suspension_digest(self.domain.cluster, self.policy_revision(), client);
        if !self.service.may_suspend(signed.operator, client) || !signed.is_for(&digest) {
            return false;
        }
        self.remember_role(client);
        self.clients.suspend(client);
        self.report(signed.operator, AccessEvent::Revocation(vec![client]));
        self.clients_changed = true;
        true
    }

    /// The revision of the service's policy, or 0 if it has none.
    #[doc(hidden)]
    pub fn policy_revision(&self) -> u64 {
        self.service.policy().map_or(0, |policy| policy.revision)
    }
}
