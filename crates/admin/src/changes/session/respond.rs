//! Approves or submits a proposal that another operator has posted, or written to a file (R22, R36).

use super::context::Session;
use super::current_policy::CurrentPolicy;
use super::outcome::Outcome;
use super::pending::Pending;
use crate::changes::amend::repeat::newest_change;
use crate::changes::error::{ClusterError, Error};
use crate::changes::explain::describe::Description;
use crate::changes::explain::liars::Liars;
use crate::changes::explain::signers::Signers;
use crate::changes::proposal::file::operators_of;
use crate::changes::proposal::format::{Proposal, Subject};
use pbft_crypto::Digest;
use pbft_message::{Approval, ClientId, SignedChange};
use std::collections::BTreeSet;

impl Session {
    /// Approves a posted proposal, and makes the change if it then has enough approvals.
    ///
    /// `signed_by` first receives the operators that have signed so far. For `force`, see [`Self::propose`].
    pub async fn approve_posted(&self, id: Digest, force: bool, signed_by: impl FnOnce(&Signers)) -> Result<Outcome, ClusterError> {
        let all = Pending::fetch(self).await?;
        match all.unsigned_proposal(id) {
            Ok(proposal) => self.approve_among(all, &proposal, force, signed_by).await,
            Err(error) => Ok(self.registered(id).await?.ok_or(error)?),
        }
    }

    /// Like [`Self::approve_posted`], for a proposal from a file. It is posted with the signatures that it has.
    pub async fn approve(
        &self,
        proposal: &Proposal,
        force: bool,
        signed_by: impl FnOnce(&Signers),
    ) -> Result<Outcome, ClusterError> {
        if let Subject::Succession(_) = proposal.subject {
            return Err(Error::PostedSuccession.into());
        }
        // A file whose signatures suffice needs no posting.
        let all = Pending::fetch(self).await.unwrap_or_else(|_| Pending::none(self.client.chain()));
        self.approve_among(all, proposal, force, signed_by).await
    }

    /// Makes a change that has enough signatures. Any client that may write can do this.
    pub async fn submit(&self, proposal: &Proposal, force: bool) -> Result<Outcome, ClusterError> {
        let change = match &proposal.subject {
            Subject::Change(change) => change.clone(),
            Subject::Policy(change) => return self.submit_policy(proposal, change).await,
            Subject::Succession(_) => return Err(Error::PostedSuccession.into()),
        };
        let chain = proposal.chain(&self.current_chain().await?, &self.warn)?;
        let mut description = Description::of(&proposal.subject, &chain)?;
        if let Some(policy) = CurrentPolicy::fetch_for(&change, self).await? {
            let signers = Signers { names: self.names.following(&chain), operators: operators_of(&proposal.approvals) };
            // The policy may have changed through this very proposal, so the replicas decide whether it is stale.
            description = policy.describe_change(&change, &signers).unwrap_or(description);
        }
        self.make_change(SignedChange { change, approvals: proposal.approvals.clone() }, &chain, description, force).await
    }

    async fn approve_among(
        &self,
        mut all: Pending,
        proposal: &Proposal,
        force: bool,
        signed_by: impl FnOnce(&Signers),
    ) -> Result<Outcome, ClusterError> {
        let mut signers = self.signers(proposal, &all);
        signed_by(&signers);
        // An owner vouches with this very approval.
        signers.operators.push(self.client.id());
        let change = match &proposal.subject {
            Subject::Change(change) => change.clone(),
            Subject::Policy(change) => return Box::pin(self.approve_policy(proposal, change, &signers)).await,
            Subject::Succession(_) => return Err(Error::PostedSuccession.into()),
        };
        let known = self.current_chain().await?;
        if newest_change(&known, |made| *made == change).is_some() {
            return self.repeat_change(change, &known).await;
        }
        all.chain = proposal.chain(&known, &self.warn)?;
        Description::of(&proposal.subject, &all.chain)?;
        all.policy = CurrentPolicy::fetch_for(&change, self).await?;
        if let Some(Err(error)) = all.policy.as_ref().map(|policy| policy.describe_change(&change, &signers)) {
            // Another operator may just have given the last approval.
            return Ok(self.registered(change.digest()).await?.ok_or(error)?);
        }
        if !all.changes.contains_key(&change.digest()) && Liars::matter_to(&change.amendment) {
            all.liars = Liars::fetch(&self.client, self.timeout).await;
        }
        if all.clients.is_none() {
            all.clients = self.clients_for(&change).await;
        }
        let description = all.describe(&proposal.subject, &signers);
        let mut description = description.with_owners_word(&proposal.subject, &signers.operators, all.chain.head(), &signers.names);
        description.warnings.extend(Box::pin(self.build_warning(&change.amendment, all.chain.head())).await);
        self.approve_change(change, &proposal.approvals, &all.chain, description, force).await
    }

    /// The operators whose approval is posted, or valid in the proposal itself.
    fn signers(&self, proposal: &Proposal, all: &Pending) -> Signers {
        let digest = proposal.subject.digest();
        let posted = all.changes.get(&digest).map(|pending| operators_of(&pending.approvals));
        let mut operators: BTreeSet<ClientId> = posted.into_iter().flatten().collect();
        let is_valid = |approval: &&Approval| approval.is_for(&digest);
        operators.extend(proposal.approvals.iter().filter(is_valid).map(|approval| approval.operator));
        Signers { names: self.names.following(&all.chain), operators: operators.into_iter().collect() }
    }
}
