//! Posts a change of the policy or of the clients, or makes it if it has enough signatures (R28).

use super::approve::Approved;
use super::context::{Route, Session};
use super::current_policy::{CurrentPolicy, PolicyRequest};
use super::failed_approval::FailedApproval;
use super::outcome::{Outcome, State};
use super::secret_reuse::past_seals;
use crate::changes::error::{ClusterError, Error};
use crate::changes::explain::describe::Description;
use crate::changes::explain::policy_text::{edit_text, edits_of};
use crate::changes::explain::signers::Signers;
use crate::changes::proposal::file::operators_of;
use crate::changes::proposal::format::Proposal;
use pbft_crypto::Digest;
use pbft_kv::SEALING_DELAY;
use pbft_message::{Approval, ClientEdits, PolicyChange, PolicyRefusal, PostedChange};
use pbft_services::kv::{ApprovedAction, PolicyEdit, REGISTER_STORE_VERSION, RegisterQuery, RegisterScope};
use std::time::Duration;
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Session {
    /// Proposes edits of the current policy.
    pub async fn propose_policy(&self, request: &PolicyRequest, route: &Route) -> Result<Outcome, ClusterError> {
        let mut current = CurrentPolicy::fetch(self).await?;
        if request.needs_new_secret() && current.chain.head().store_version() >= REGISTER_STORE_VERSION {
            current.past_seals = past_seals(&self.store()).await?;
            // The register omits the edits of a very large change.
            current.past_seals.extend_from_slice(current.policy.sealed.all());
        }
        if self.writes_file(route, &current.chain) {
            return Ok(current.write(request, route.file(), &self.names)?);
        }
        request.check_secrets(current.past_seals.iter())?;
        let signers = Signers { names: self.names.clone(), operators: vec![self.client.id()] };
        let description = current.check(&request.edits, &signers)?;
        let outcome = current.outcome(State::Applied, description, &self.names);
        self.approve_edits(outcome, &current.change(&request.edits), &[]).await
    }

    /// Submits a signed proposal, whose subject is `change`.
    pub(super) async fn submit_policy(&self, proposal: &Proposal, change: &PolicyChange) -> Result<Outcome, ClusterError> {
        let signers = Signers { names: self.names.clone(), operators: operators_of(&proposal.approvals) };
        let outcome = self.check_policy(proposal, change, &signers).await?;
        self.make_edits(change, proposal.approvals.clone()).await?;
        Ok(outcome)
    }

    /// Approves a proposal, whose subject is `change`. `signers` includes the approver.
    pub(super) async fn approve_policy(
        &self,
        proposal: &Proposal,
        change: &PolicyChange,
        signers: &Signers,
    ) -> Result<Outcome, ClusterError> {
        match self.attempt_approval(proposal, change, signers).await {
            Ok(outcome) => Ok(outcome),
            Err(failed) => failed.unless_registered(self.client.is_locked_out(), self.registered(change.digest())).await,
        }
    }

    async fn attempt_approval(
        &self,
        proposal: &Proposal,
        change: &PolicyChange,
        signers: &Signers,
    ) -> Result<Outcome, FailedApproval> {
        let outcome = self.check_policy(proposal, change, signers).await?;
        let result = self.approve_edits(outcome, change, &proposal.approvals).await;
        // The replicas ignore the posting if another operator has just given the last approval.
        if matches!(result, Err(ClusterError::Change(Error::NotPosted { .. }))) {
            self.check_policy(proposal, change, signers).await?;
        }
        Ok(result?)
    }

    /// Checks a proposal against the current policy. Returns the outcome that making the change would have.
    async fn check_policy(&self, proposal: &Proposal, change: &PolicyChange, signers: &Signers) -> Result<Outcome, ClusterError> {
        if let Some(edits) = ClientEdits::within(change) {
            return self.check_client_edits(proposal, &edits).await;
        }
        let mut current = CurrentPolicy::fetch(self).await?;
        current.chain = proposal.chain(&current.chain, &self.warn)?;
        change.check_target(current.chain.head(), current.policy.revision).map_err(pbft_kv::Error::Policy)?;
        let description = current.check(&edits_of(change)?, signers)?;
        Ok(current.outcome(State::Applied, description, &self.names))
    }

    /// The outcome of a change that has taken effect already, according to the register. `None` if it has no such entry.
    pub(super) async fn registered(&self, id: Digest) -> Result<Option<Outcome>, ClusterError> {
        let chain = self.client.chain();
        if !CurrentPolicy::exists(chain.head()) || chain.head().store_version() < REGISTER_STORE_VERSION {
            return Ok(None);
        }
        let entries = self.store().register(RegisterQuery::new(RegisterScope::Cluster)).await?;
        let found = entries.into_iter().find_map(|entry| match entry.action {
            ApprovedAction::Policy(record) if record.digest == id => Some(record),
            _ => None,
        });
        let Some(record) = found else { return Ok(None) };
        wait_for_seals(&record.edits).await;
        let description = Description { effects: record.edits.iter().map(edit_text).collect(), warnings: Vec::new() };
        Ok(Some(Outcome::of_policy(State::AlreadyDone, description, record.revision, &chain, &self.names)))
    }

    /// Approves the change, and submits it if it then has enough signatures.
    pub(super) async fn approve_edits(
        &self,
        mut outcome: Outcome,
        change: &PolicyChange,
        offline: &[Approval],
    ) -> Result<Outcome, ClusterError> {
        self.announce_warnings(&mut outcome.description);
        let approval = Box::pin(self.add_approval(PostedChange::Policy(change.clone()), offline));
        let approved = tokio::select! {
            approved = approval => approved?,
            refusal = Box::pin(self.overtaken(change)) => return Err(ClusterError::Store(refusal.into())),
        };
        match approved {
            Approved::Fully(approvals) => self.make_edits(change, approvals).await?,
            Approved::Partly(posted) => outcome.state = State::Posted(posted),
        }
        Ok(outcome)
    }

    /// Returns once the change is stale. The replicas then drop its postings, so waiting for them would last until the timeout.
    async fn overtaken(&self, change: &PolicyChange) -> PolicyRefusal {
        let store = self.store();
        loop {
            sleep(POLL_INTERVAL).await;
            if let Some(edits) = ClientEdits::within(change) {
                let Ok(Some(refusal)) = self.staleness(&edits).await else { continue };
                return refusal;
            }
            let Ok(report) = store.policy().await else { continue };
            if let Err(refusal) = change.check_target(self.client.chain().head(), report.policy.revision) {
                return refusal;
            }
        }
    }

    async fn make_edits(&self, change: &PolicyChange, approvals: Vec<Approval>) -> Result<(), ClusterError> {
        self.store().change_policy(change.clone(), approvals).await?;
        if ClientEdits::within(change).is_none() {
            wait_for_seals(&edits_of(change)?).await;
        }
        Ok(())
    }
}

/// A seal may be reported as done only once no running client sends another plain value.
async fn wait_for_seals(edits: &[PolicyEdit]) {
    if edits.iter().any(|edit| matches!(edit, PolicyEdit::Seal(_))) {
        sleep(SEALING_DELAY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ceremony::Names;
    use crate::ceremony::keyring::KeyFiles;
    use crate::changes::amend::repeat::Removals;
    use crate::diagnosis::doctor::fixture::healthy;
    use pbft_client::{Client, ClientConfig, ClientError};
    use pbft_crypto::SecretKey;
    use pbft_message::ServiceSettings;
    use std::net::UdpSocket;
    use std::sync::Arc;

    #[tokio::test]
    async fn r28_a_register_that_cannot_be_read_is_not_taken_to_lack_the_entry() {
        let mut genesis = Arc::unwrap_or_clone(healthy().genesis);
        genesis.set_service_settings(ServiceSettings { version: REGISTER_STORE_VERSION, ..ServiceSettings::default() });
        let silent_replicas = [(); 4].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
        let addresses = silent_replicas.iter().map(|socket| socket.local_addr().unwrap());
        let [signing_key, transport_key] = [20, 21].map(|seed| SecretKey::from_seed(&[seed; 32]));
        let timeout = Duration::from_millis(10);
        let config = ClientConfig { timeout, ..ClientConfig::new(Arc::new(genesis), signing_key, transport_key, addresses) };
        let home = tempfile::tempdir().unwrap();
        let session = Session {
            client: Client::connect(config).unwrap(),
            timeout,
            home: home.path().to_owned(),
            keyring: &KeyFiles,
            names: Names::default(),
            removals: Removals::in_home(home.path()),
            progress: Box::new(|_| {}),
            warn: Box::new(|_| {}),
            warns_early: false,
        };
        let found = session.registered(Digest::ZERO).await;
        assert!(matches!(found, Err(ClusterError::Client(ClientError::NoQuorum { connected: 0, .. }))), "{found:?}");
    }
}
