//! The capability of an access policy, which the operators change together (R28).

use super::clients::Clients;
use super::context::Context;
use pbft_message::{AccessEvent, ClientId, Genesis, PolicyRefusal};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Keeps a policy that gives clients their rights. The replica checks the operators' signatures on each change.
///
/// The service itself checks a client's rights, in its operations, [reads](super::Reads) and [queries](super::Queries).
pub trait AccessControl {
    /// The policy, if this version of the service has one. It should be cheap.
    fn policy(&self) -> Option<PolicySummary>;

    /// Replaces revision 0 of the policy by one that allows only what the genesis grants, because it asks for accounts.
    fn require_accounts(&mut self, genesis: &Genesis);

    /// Applies edits that enough operators have signed, and raises the policy's revision. The service passes the clients that the edits
    /// add or revoke to [`Clients::update`], as the last step that can fail. After an error, the policy must be unchanged.
    fn change_policy(&mut self, context: &Context, edits: &[u8], clients: &mut dyn Clients) -> Result<(), PolicyRefusal>;

    /// The rules that the replica follows while the service is configured to run at `version`. They must depend on nothing else.
    fn policy_rules(&self, _version: u32) -> PolicyRules {
        PolicyRules::default()
    }

    /// Applies and records a change of access rights, under [`PolicyRules::takes_events`] (R37).
    fn handle_access_event(
        &mut self,
        _context: &Context,
        _event: AccessEvent,
        _clients: &mut dyn Clients,
    ) -> Result<(), PolicyRefusal> {
        Err(PolicyRefusal::Edits)
    }

    /// Whether the policy lets `signer` suspend `client`, under [`PolicyRules::readmits_clients`].
    fn may_suspend(&self, _signer: ClientId, _client: ClientId) -> bool {
        false
    }

    /// Whether an operation's result reveals none of the service's data. Operators may order only these operations.
    fn is_status_operation(&self, _operation: &[u8]) -> bool {
        false
    }

    /// Selects the earlier results that hold data which the last request has erased. The replica keeps results for retries as part of
    /// its state, and so must drop those too. It calls this after each request. After a filter, it also replaces the files
    /// that hold earlier states and requests.
    fn take_purged_results(&mut self) -> Option<ResultFilter> {
        None
    }

    /// The figures of each account, for the replica's metrics.
    fn account_metrics(&self) -> Vec<AccountMetrics> {
        Vec::new()
    }
}

/// The part of a service's policy that concerns the replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PolicySummary {
    /// The number of changes so far. Above 0, the replica keeps the clients from each other's results.
    pub revision: u64,
    /// The number of each client's account. Clients that are not listed share account 0.
    pub accounts: Arc<BTreeMap<ClientId, u8>>,
}

/// The replica's rules that depend on the version of a service. They affect results, so those of a released version never change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PolicyRules {
    /// A change of the policy can readmit a client. An account may then suspend its clients, and a revocation by one of several
    /// operators is only a suspension.
    pub readmits_clients: bool,
    /// The service gets an [`AccessEvent`] for each change of the configuration and each revocation. A change of the policy also
    /// comes as one, instead of a call of [`AccessControl::change_policy`].
    pub takes_events: bool,
    /// The operators' safeguards of [`SAFEGUARDS_PROTOCOL`](pbft_message::SAFEGUARDS_PROTOCOL) apply at any protocol version.
    pub has_safeguards: bool,
}

/// The figures of one account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccountMetrics {
    /// The account's name.
    pub name: String,
    /// The percentage in use of its tightest limit.
    pub used_percent: u64,
    /// The number of recent changes that its writes have pushed out of the service's history.
    pub discarded_changes: u64,
}

/// Selects results of operations by their bytes.
pub type ResultFilter = Box<dyn Fn(&[u8]) -> bool>;
