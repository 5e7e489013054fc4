//! Proposes and checks the changes of the clients that several operators sign in a cluster without a policy (R8).

use super::context::{Route, Session};
use super::outcome::{Outcome, State};
use crate::changes::error::{ClusterError, Error};
use crate::changes::explain::describe::Description;
use crate::changes::proposal::format::{Proposal, Subject};
use pbft_message::{
    CLIENT_CHANGES_PROTOCOL, Chain, ClientEdits, ClientStatus, ClusterOperation, MembershipError, MembershipOperation,
    PolicyRefusal, codec,
};
use std::path::Path;

impl Session {
    /// Proposes to add, re-key or revoke a client. A file that holds an unsigned proposal of this kind gets one more operation.
    pub async fn propose_client(&self, operation: MembershipOperation, route: &Route) -> Result<Outcome, ClusterError> {
        self.check_operator().await?;
        let chain = self.current_chain().await?;
        if chain.head().protocol_version() < CLIENT_CHANGES_PROTOCOL {
            return Err(Error::NoClientEdits.into());
        }
        let revision = self.client_revision().await?.ok_or(Error::NeedsPolicyChange)?;
        self.check_operation(&operation).await?;

        let mut edits = ClientEdits { revision, operations: vec![operation] };
        let Some(file) = route.file() else {
            let outcome = self.outcome_of(State::Applied, &edits, &chain);
            return self.approve_edits(outcome, &edits.proposed(chain.head()), &[]).await;
        };
        let is_extended = file.is_file();
        if is_extended {
            let mut earlier = unsigned_operations(file, &chain, revision)?;
            earlier.retain(|operation| !edits.operations.contains(operation));
            edits.operations.splice(..0, earlier);
        }
        let proposal = Proposal::new(Subject::Policy(edits.proposed(chain.head())), &chain);
        if is_extended {
            proposal.update(file)?;
        } else {
            proposal.create(file)?;
        }
        Ok(self.outcome_of(State::Written(file.to_owned()), &edits, &chain))
    }

    /// Checks a proposal that carries `edits`. Returns the outcome that making the change would have.
    pub(super) async fn check_client_edits(&self, proposal: &Proposal, edits: &ClientEdits) -> Result<Outcome, ClusterError> {
        let chain = proposal.chain(&self.current_chain().await?, &self.warn)?;
        if chain.head().protocol_version() < CLIENT_CHANGES_PROTOCOL {
            return Err(Error::NoClientEdits.into());
        }
        if let Some(refusal) = self.staleness(edits).await? {
            return Err(Error::OtherPolicy(refusal).into());
        }
        Ok(self.outcome_of(State::Applied, edits, &chain))
    }

    /// The refusal that a change of the clients would get because another has come first. Only an operator can find one.
    pub(super) async fn staleness(&self, edits: &ClientEdits) -> Result<Option<PolicyRefusal>, ClusterError> {
        if !self.may_ask_about_clients() {
            return Ok(None);
        }
        let is_current = self.client_revision().await? == Some(edits.revision);
        Ok((!is_current).then_some(PolicyRefusal::StaleClients))
    }

    /// Whether the cluster tells this client the revision of the clients, and which of them are suspended.
    pub(super) fn may_ask_about_clients(&self) -> bool {
        let chain = self.client.chain();
        chain.head().protocol_version() >= CLIENT_CHANGES_PROTOCOL && chain.head().is_operator(self.client.id())
    }

    /// The revision that a change of the clients must name, or `None` if the cluster has a policy.
    pub(super) async fn client_revision(&self) -> Result<Option<u64>, ClusterError> {
        let accepted = self.client.request(vec![ClusterOperation::ClientRevision.encode()]).await?;
        let revision = accepted.results.first().and_then(|result| codec::decode(result).ok());
        Ok(revision.ok_or(Error::UnexpectedResult)?)
    }

    /// Refuses an operation that is done already or cannot take effect, before the other operators spend time on it.
    async fn check_operation(&self, operation: &MembershipOperation) -> Result<(), ClusterError> {
        let client = match operation {
            MembershipOperation::Add { client, .. } | MembershipOperation::Rotate { client } => client.signing_key,
            MembershipOperation::Revoke { client } => *client,
            MembershipOperation::List { .. } => return Err(Error::Membership(MembershipError::Malformed).into()),
        };
        let listed = self.clients().await?.into_iter().find(|listed| listed.client == client);
        let Some(listed) = listed else {
            let is_new = matches!(operation, MembershipOperation::Add { .. });
            return if is_new { Ok(()) } else { Err(Error::Membership(MembershipError::Unknown(client)).into()) };
        };
        let error = match (operation, listed.status) {
            (MembershipOperation::Add { .. } | MembershipOperation::Revoke { .. }, _) if listed.is_suspended => return Ok(()),
            (MembershipOperation::Revoke { .. }, ClientStatus::Revoked) => Error::RevokedAlready(client),
            (_, ClientStatus::Revoked) => Error::Membership(MembershipError::Revoked(client)),
            (MembershipOperation::Rotate { client: new }, status) if status.transport_key() == Some(new.transport_key) => {
                Error::RotatedAlready(client)
            }
            (MembershipOperation::Rotate { .. }, _) => return Ok(()),
            (_, ClientStatus::Operator { .. }) => Error::Membership(MembershipError::IsOperator(client)),
            (MembershipOperation::Add { client: new, role }, _) => {
                let wanted = ClientStatus::Client { transport_key: new.transport_key, role: *role };
                return Ok(listed.check_repeat(&wanted, None)?);
            }
            _ => return Ok(()),
        };
        Err(error.into())
    }

    fn outcome_of(&self, state: State, edits: &ClientEdits, chain: &Chain) -> Outcome {
        Outcome::of_clients(state, Description::of_clients(edits), edits.revision.saturating_add(1), chain, &self.names)
    }
}

/// The operations of a proposal to which more may be added.
fn unsigned_operations(file: &Path, chain: &Chain, revision: u64) -> Result<Vec<MembershipOperation>, Error> {
    let Proposal { subject, approvals, .. } = Proposal::read(file)?;
    if !approvals.is_empty() {
        return Err(Error::SignedAlready(file.to_owned()));
    }
    let edits = match subject {
        Subject::Policy(change) if change.check_target(chain.head(), 0).is_ok() => ClientEdits::within(&change),
        _ => None,
    };
    let current = edits.filter(|edits| edits.revision == revision);
    current.map(|edits| edits.operations).ok_or_else(|| Error::OtherSubject(file.to_owned()))
}
