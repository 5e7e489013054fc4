//! Collects what the cluster knows about the organisations that are to leave and to join (R22).

use super::context::Session;
use super::current_policy::CurrentPolicy;
use super::secret_reuse::past_edits;
use crate::ceremony::summary::first_policy;
use crate::changes::amend::organisation::{OrganisationRequest, Planner};
use crate::changes::amend::repeat::Intent;
use crate::changes::error::ClusterError;
use crate::diagnosis::clients::authorised_among;
use pbft_client::ClientError;
use pbft_message::{Amendment, Chain, Configuration, OrganisationChange};
use pbft_services::kv::{Policy, PolicyPast, REGISTER_STORE_VERSION};

impl Session {
    /// Builds the change that expels, admits or replaces an organisation in the newest epoch of `chain`, for [`Self::propose`].
    pub async fn plan_organisation(&self, request: &OrganisationRequest, chain: &Chain) -> Result<Intent, ClusterError> {
        // The replicas of a cluster whose version is too low may not answer the questions below, so that refusal must come first.
        let current = chain.head();
        let empty = OrganisationChange { threshold: current.threshold(), ..OrganisationChange::default() };
        current.apply(&current.propose(Amendment::Organisation(Box::new(empty))))?;

        let names = self.names.following(chain);
        let mut policy = None;
        if CurrentPolicy::exists(current) {
            policy = Some(self.store().policy().await?.policy).filter(|policy| policy.revision > 0);
        }
        let mut past = PolicyPast::default();
        if let Some(policy) = policy.as_ref().filter(|_| request.newcomer.is_some()) {
            past = self.past_of(policy, current).await?;
        }
        let authorised = authorised_among(&self.client, &request.possible_clients(&names), self.timeout).await;
        let authorised = authorised.ok_or(ClientError::NoAgreement)?;
        let planner = Planner { chain, names: &names, policy: policy.as_ref(), past: &past, authorised: &authorised };
        Ok(planner.plan(request)?)
    }

    async fn past_of(&self, policy: &Policy, current: &Configuration) -> Result<PolicyPast, ClusterError> {
        // A successor's genesis does not say with which policy its first predecessor started.
        if current.genesis().initial_state().is_some() {
            return Ok(PolicyPast::default());
        }
        let has_register = current.store_version() >= REGISTER_STORE_VERSION;
        let changes = if has_register { past_edits(&self.store()).await? } else { Vec::new() };
        Ok(PolicyPast::replay(first_policy(current), &changes, policy))
    }
}
