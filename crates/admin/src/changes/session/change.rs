//! Posts a change of the configuration, writes it to a proposal file, or makes it if it has enough signatures (R22).

use super::approve::Approved;
use super::context::{Route, Session};
use super::current_policy::CurrentPolicy;
use super::outcome::{Outcome, State};
use super::secret_reuse::overdue_secrets;
use super::submit::{MadeBy, submit_change};
use crate::changes::amend::repeat::{Intent, Stage, newest_change};
use crate::changes::error::ClusterError;
use crate::changes::explain::describe::Description;
use crate::changes::explain::liars::Liars;
use crate::changes::explain::organisation::{EXPOSED_SECRET, client_warnings};
use crate::changes::explain::signers::Signers;
use crate::changes::proposal::format::{Proposal, Subject};
use pbft_message::{Approval, Chain, Change, PolicyChange, PostedChange, SignedChange};
use std::path::Path;

impl Session {
    /// Proposes a change to the newest epoch of `chain`. With `force`, a quorum of the replicas must be ready for it, instead of all.
    pub async fn propose(&self, intent: Intent, chain: &Chain, route: &Route, force: bool) -> Result<Outcome, ClusterError> {
        let current = chain.head();
        let change = match intent {
            Intent::Make(amendment) => current.propose(amendment),
            Intent::Done(change) => return self.repeat_change(change, chain).await,
        };
        current.apply(&change)?.check_hazards()?;
        let writes_file = self.writes_file(route, chain);
        let signers = Signers {
            names: self.names.following(chain),
            operators: if writes_file { Vec::new() } else { vec![self.client.id()] },
        };
        let mut description = match CurrentPolicy::fetch_for(&change, self).await? {
            Some(policy) => policy.describe_change(&change, &signers)?,
            None => Description::of(&Subject::Change(change.clone()), chain)?,
        };
        if Liars::matter_to(&change.amendment) && !self.client.connected().is_empty() {
            let liars = Liars::fetch(&self.client, self.timeout).await;
            liars.explain(&mut description, &change.amendment, current, &signers.names);
        }
        let clients = self.clients_for(&change).await;
        description.warnings.extend(client_warnings(&change.amendment, clients.as_deref(), chain, &signers.names));
        description.warnings.extend(Box::pin(self.build_warning(&change.amendment, current)).await);
        if !writes_file {
            return self.approve_change(change, &[], chain, description, force).await;
        }
        let mut proposal = Proposal::new(Subject::Change(change), chain);
        // An offline signer cannot ask for evidence.
        let offline = Description::of(&proposal.subject, chain)?.warnings;
        proposal.warnings = description.warnings.iter().filter(|warning| !offline.contains(warning)).cloned().collect();
        let default = format!("proposal-{}.toml", chain.epoch().0.saturating_add(1));
        let file = route.file().unwrap_or(Path::new(&default));
        proposal.create(file)?;
        Ok(Outcome::of_change(State::Written(file.to_owned()), description, chain, &self.names))
    }

    /// The outcome of a call that repeats `change`. For an organisation, it names the secrets that have still not changed.
    pub(super) async fn repeat_change(&self, change: Change, chain: &Chain) -> Result<Outcome, ClusterError> {
        let has_edits = PolicyChange::within(&change).is_some();
        let mut outcome = Outcome::of_repeat(change, chain, &self.names)?;
        if has_edits {
            // A failure to read the register must not hide that the change is done.
            outcome.description.warnings = Box::pin(overdue_secrets(&self.store())).await.unwrap_or_default();
        }
        Ok(outcome)
    }

    /// Approves a change to the newest epoch of `chain`, and submits it if it then has enough signatures.
    pub(super) async fn approve_change(
        &self,
        change: Change,
        offline: &[Approval],
        chain: &Chain,
        mut description: Description,
        force: bool,
    ) -> Result<Outcome, ClusterError> {
        let secrets = Vec::from_iter(description.warnings.iter().filter(|warning| warning.starts_with(EXPOSED_SECRET)).cloned());
        self.announce_warnings(&mut description);
        match self.add_approval(PostedChange::Configuration(change.clone()), offline).await {
            Ok(Approved::Fully(approvals)) => {
                // The secrets are due now, so the outcome names them again.
                if self.warns_early {
                    description.warnings = secrets;
                }
                self.make_change(SignedChange { change, approvals }, chain, description, force).await
            }
            Ok(Approved::Partly(posted)) => Ok(Outcome::of_change(State::Posted(posted), description, chain, &self.names)),
            // Another operator gave the last approval meanwhile.
            Err(_) if newest_change(&self.client.chain(), |made| *made == change).is_some() => {
                Ok(Outcome::of_repeat(change, chain, &self.names)?)
            }
            Err(error) => Err(error),
        }
    }

    /// Submits a change to the newest epoch of `chain`.
    pub(super) async fn make_change(
        &self,
        signed: SignedChange,
        chain: &Chain,
        mut description: Description,
        force: bool,
    ) -> Result<Outcome, ClusterError> {
        let change = signed.change.clone();
        self.removals.record(&change, Stage::Sent);
        let made_by = submit_change(&self.client, signed, force, self.timeout, &self.progress).await?;
        // Only this list is final: until now, the operator that has left could add clients.
        let clients = self.clients_for(&change).await;
        for warning in client_warnings(&change.amendment, clients.as_deref(), chain, &self.names) {
            if !description.warnings.contains(&warning) {
                description.warnings.push(warning);
            }
        }
        let (state, made) = match made_by {
            MadeBy::ThisAttempt => (State::Applied, Some(change)),
            MadeBy::EarlierAttempt => (State::AlreadyDone, None),
        };
        Ok(Outcome { made, ..Outcome::of_change(state, description, chain, &self.names) })
    }
}
