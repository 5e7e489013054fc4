//! Collects what the cluster knows about the organisations that are to leave and to join (R22).

use super::context::Session;
use super::current_policy::CurrentPolicy;
use crate::amend::organisation::{OrganisationRequest, Planner};
use crate::amend::repeat::Intent;
use crate::error::ClusterError;
use pbft_client::ClientError;
use pbft_diagnosis::clients::authorised_among;
use pbft_message::{Amendment, Chain, OrganisationChange};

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
        let authorised = authorised_among(&self.client, &request.possible_clients(&names), self.timeout).await;
        let authorised = authorised.ok_or(ClientError::NoAgreement)?;
        let planner = Planner { chain, names: &names, policy: policy.as_ref(), authorised: &authorised };
        Ok(planner.plan(request)?)
    }
}
