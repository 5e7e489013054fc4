//! The executor's part in access control: it checks the signatures on a policy, and keeps clients apart (R28).

use super::BatchExecutor;
use super::policy_clients::PolicyClients;
use crate::execution::membership::Roles;
use crate::execution::service_setup::service_version;
use crate::service::{
    AccessControl, AccountMetrics, Capabilities, Context, FetchProgress, FetchStep, PolicyRules, PolicySummary,
    PreauthorisedClients, Service,
};
use pbft_crypto::PublicKey;
use pbft_message::{
    AccessEvent, Approval, ClientEdits, ClientId, ClientQuestion, ClientStatus, ClusterOperation, PolicyChange, PolicyRefusal,
    Revisions, SAFEGUARDS_PROTOCOL, codec,
};

impl<S: Service> BatchExecutor<S> {
    /// Whether the holder of the transport key `peer` may learn about a client's requests. Under a policy, only that client may.
    pub fn may_inspect(&self, peer: PublicKey, client: ClientId) -> bool {
        self.policy_revision() == 0 || self.clients.with_transport_key(peer) == Some(client)
    }

    /// The number of a client's account, or `None` if there is no policy.
    pub fn account_of(&self, client: ClientId) -> Option<u8> {
        let policy = self.policy().filter(|policy| policy.revision > 0)?;
        Some(policy.accounts.get(&client).copied().unwrap_or(0))
    }

    /// The same for the holder of the transport key `peer`.
    pub fn account_of_peer(&self, peer: PublicKey) -> Option<u8> {
        self.account_of(self.clients.with_transport_key(peer)?)
    }

    /// The figures of the service's accounts. There are none once its state cannot be read.
    pub fn account_metrics(&self) -> Vec<AccountMetrics> {
        let accounts = self.service.as_access_control().map(AccessControl::account_metrics);
        accounts.filter(|_| self.storage_failure().is_none()).unwrap_or_default()
    }

    /// The service's answer to the holder of the transport key `peer`, or `None` if it has none yet (R26).
    /// `bookmark` is that of [`Queries::query`](crate::service::Queries::query).
    pub fn query_from(&self, peer: PublicKey, question: &[u8], bookmark: &mut u64) -> Option<Vec<u8>> {
        // The client may have been revoked while its question waited.
        let Some(client) = self.clients.with_transport_key(peer) else { return Some(Vec::new()) };
        if let Some(question) = ClientQuestion::decode(question) {
            return (self.executed >= question.after).then(|| codec::encode(&self.clients.status(question.client)));
        }
        let answer = self.service.as_queries().map_or(Some(Vec::new()), |queries| queries.query(client, question, bookmark));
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
        let step = match (client, self.service.as_queries()) {
            (Some(client), Some(queries)) => queries.fetch(client, question, progress),
            _ => FetchStep::Declined,
        };
        // A page from a damaged disk may lack entries.
        if self.storage_failure().is_some() { FetchStep::Behind } else { step }
    }

    /// See [`Queries::is_short_fetch`](crate::service::Queries::is_short_fetch).
    #[doc(hidden)]
    pub fn is_short_fetch(&self, question: &[u8]) -> bool {
        self.service.as_queries().is_some_and(|queries| queries.is_short_fetch(question))
    }

    /// Whether an operator's operation goes to the service, as the one that reads the policy does.
    pub(super) fn is_for_service(&self, operation: &[u8]) -> bool {
        self.service.as_access_control().is_some_and(|access| access.policy().is_some() && access.is_status_operation(operation))
    }

    /// The service's policy, if it has one at present.
    pub(super) fn policy(&self) -> Option<PolicySummary> {
        self.service.as_access_control().and_then(AccessControl::policy)
    }

    /// The rules follow the configured version, which is the same on all replicas whatever state the service was restored from.
    pub(super) fn policy_rules(&self) -> PolicyRules {
        let Some(access) = self.service.as_access_control() else { return PolicyRules::default() };
        access.policy_rules(service_version(self.configuration(), &self.service))
    }

    /// Whether operators can withdraw approvals and cannot re-key each other, and a change of the policy keeps the clients' roles.
    pub(super) fn has_safeguards(&self) -> bool {
        self.policy_rules().has_safeguards || self.configuration().protocol_version() >= SAFEGUARDS_PROTOCOL
    }

    /// Tells the service of an event that it cannot refuse, and that `client` has caused.
    pub(super) fn report(&mut self, client: ClientId, event: AccessEvent) {
        let takes_events = self.policy_rules().takes_events;
        if let Some(access) = self.service.as_access_control_mut().filter(|_| takes_events) {
            let context = Context { client, time: self.time, sequence: self.executed.next(), max_result_bytes: 0 };
            let _ = access.handle_access_event(&context, event, &mut PreauthorisedClients);
        }
    }

    /// Reports all clients that the policy lists although they are shut out. An earlier version of the service was not told of them.
    pub(super) fn report_earlier_revocations(&mut self) {
        let listed = self.policy().unwrap_or_default().accounts;
        let is_shut_out = |client: &ClientId| !matches!(self.clients.status(*client), Some(ClientStatus::Client { .. }));
        let clients: Vec<ClientId> = listed.keys().copied().filter(is_shut_out).collect();
        if let Some(first) = clients.first() {
            self.report(*first, AccessEvent::Revocation(clients));
        }
    }

    /// Whether the executor or the service can apply the edits of a change. If not, its request runs as an ordinary one.
    pub(super) fn takes_edits_of(&self, change: &PolicyChange) -> bool {
        // A program's cluster migrates to rounds by the change that gives it its first policy (R40).
        self.policy().is_some() || self.genesis.allows_rounds() || self.client_edits_of(change).is_some()
    }

    fn client_edits_of(&self, change: &PolicyChange) -> Option<ClientEdits> {
        ClientEdits::within(change).filter(|_| self.has_client_edits())
    }

    pub(super) fn change_policy(
        &mut self,
        context: &Context,
        change: &PolicyChange,
        approvals: &[Approval],
    ) -> Result<(), PolicyRefusal> {
        change.check_target(self.configuration(), self.policy_revision())?;
        let client_edits = self.client_edits_of(change);
        if let Some(edits) = &client_edits {
            edits.check_revision(self.revisions().clients)?;
        }
        self.configuration().check_approvals(&change.digest(), approvals)?;
        let approvals = &self.cluster.standing(change.digest(), approvals)?;
        if let Some(edits) = &client_edits {
            return self.edit_clients(context.client, edits);
        }
        let event = AccessEvent::PolicyChange { change: change.clone(), approvers: AccessEvent::approvers(approvals) };
        self.edit_policy(context, &change.edits, event, Vec::new())
    }

    /// Applies approved edits together with their clients, or nothing. `event` carries the same edits, for a service that takes
    /// events. No client may get one of the `joining` keys.
    pub(super) fn edit_policy(
        &mut self,
        context: &Context,
        edits: &[u8],
        event: AccessEvent,
        joining: Vec<PublicKey>,
    ) -> Result<(), PolicyRefusal> {
        let rules = self.policy_rules();
        let roles = if self.has_safeguards() { Roles::Kept } else { Roles::Replaced };
        let strict_policy = self.policy().filter(|_| rules.readmits_clients);
        let mut clients = PolicyClients { table: &mut self.clients, cluster: &self.cluster, roles, strict_policy, joining };
        let access = self.service.as_access_control_mut().ok_or(PolicyRefusal::Edits)?;
        if rules.takes_events {
            access.handle_access_event(context, event, &mut clients)?;
        } else {
            access.change_policy(context, edits, &mut clients)?;
        }
        let revision = self.policy_revision();
        self.cluster.update_safeguards(|safeguards| safeguards.reach_policy_revision(revision));
        self.clients.follow_policy(self.policy());
        self.clients_changed = true;
        Ok(())
    }

    /// Shuts out a client at its account's request. Returns whether that request is valid.
    ///
    /// A suspended key may still sign. Otherwise a thief could keep its access by suspending the account's other keys first.
    pub(super) fn suspend(&mut self, client: ClientId, signed: Approval) -> bool {
        let is_client = |key| matches!(self.clients.status(key), Some(ClientStatus::Client { .. } | ClientStatus::Revoked));
        if !self.policy_rules().readmits_clients || !is_client(client) || !is_client(signed.operator) {
            return false;
        }
        let digest = ClusterOperation::suspension_digest(self.domain.cluster, self.policy_revision(), client);
        let may_suspend = self.service.as_access_control().is_some_and(|access| access.may_suspend(signed.operator, client));
        if !may_suspend || !signed.is_for(&digest) {
            return false;
        }
        self.remember_role(client);
        self.clients.suspend(client);
        self.report(signed.operator, AccessEvent::Revocation(vec![client]));
        self.clients_changed = true;
        true
    }

    /// The revision of the service's policy, or 0 if it has none.
    pub(super) fn policy_revision(&self) -> u64 {
        self.policy().map_or(0, |policy| policy.revision)
    }

    /// The revisions that decide which proposals are stale.
    #[doc(hidden)]
    pub fn revisions(&self) -> Revisions {
        Revisions { policy: self.policy_revision(), clients: self.cluster.safeguards().order.client_revision }
    }
}
