//! Checks and describes edits of the store's policy, and writes them to a proposal file (R28).

use super::context::Session;
use super::logins::Logins;
use super::outcome::{Outcome, State};
use super::secret_reuse::{self, seals_in};
use crate::ceremony::Names;
use crate::ceremony::summary::first_policy;
use crate::changes::error::{ClusterError, Error};
use crate::changes::explain::describe::Description;
use crate::changes::explain::organisation::follow_ups;
use crate::changes::explain::policy_text::{edit_text, edits_of, newcomer_edit_text};
use crate::changes::explain::policy_warnings::{Assessment, assess};
use crate::changes::explain::signers::Signers;
use crate::changes::proposal::format::{Proposal, Subject};
use pbft_message::{Chain, Change, Configuration, OrganisationChange, PolicyChange, codec};
use pbft_services::kv::{ACCESS_STORE_VERSION, Policy, PolicyEdit, SealedRange, Transition, check_has_store, has_store};
use std::path::Path;

/// The edits that an operator asks for.
#[derive(Clone, Debug)]
pub struct PolicyRequest {
    /// The edits, in the order in which they apply.
    pub edits: Vec<PolicyEdit>,
    /// Whether a range may be sealed with a secret that has been used before.
    pub may_reuse_secret: bool,
}

impl PolicyRequest {
    pub(super) fn needs_new_secret(&self) -> bool {
        !self.may_reuse_secret && seals_in(&self.edits).next().is_some()
    }

    pub(super) fn check_secrets<'a>(&self, earlier: impl Iterator<Item = &'a SealedRange>) -> Result<(), Error> {
        if self.may_reuse_secret {
            return Ok(());
        }
        let earlier: Vec<&SealedRange> = earlier.collect();
        seals_in(&self.edits).try_for_each(|new| secret_reuse::check(new, &earlier))
    }
}

/// The state to which edits of the policy apply.
pub struct CurrentPolicy {
    pub(super) chain: Chain,
    pub(super) policy: Policy,
    logins: Logins,
    /// The seals against which a new one is checked, oldest first. They are fetched only when needed.
    pub(super) past_seals: Vec<SealedRange>,
}

impl CurrentPolicy {
    /// The policy of a cluster that is not running yet.
    pub fn first(chain: Chain) -> Self {
        Self { policy: first_policy(chain.head()), chain, logins: Logins::default(), past_seals: Vec::new() }
    }

    /// Whether the cluster's service has a policy.
    pub(super) fn exists(configuration: &Configuration) -> bool {
        let members = configuration.amended();
        let is_possible = if members.service.program { members.allows_rounds() } else { has_store(members) };
        is_possible && configuration.store_version() >= ACCESS_STORE_VERSION
    }

    pub(super) async fn fetch(session: &Session) -> Result<Self, ClusterError> {
        require_store(session.client.chain().head())?;
        let chain = session.current_chain().await?;
        let report = session.store().policy().await?;
        Ok(Self { chain, policy: report.policy, logins: Logins::fetch(session).await, past_seals: Vec::new() })
    }

    /// The policy, if a change of the configuration depends on it.
    pub(super) async fn fetch_for(change: &Change, session: &Session) -> Result<Option<Self>, ClusterError> {
        if change.amendment.organisation().is_none() || !Self::exists(session.client.chain().head()) {
            return Ok(None);
        }
        Ok(Some(Box::pin(Self::fetch(session)).await?))
    }

    /// Writes a proposal to `file`, by default `policy-REVISION.toml`. If that holds an unsigned one, the edits are added to it.
    pub fn write(&self, request: &PolicyRequest, file: Option<&Path>, names: &Names) -> Result<Outcome, Error> {
        let default = format!("policy-{}.toml", self.policy.revision.saturating_add(1));
        let file = file.unwrap_or(Path::new(&default));
        let earlier = if file.is_file() { self.unsigned_edits(file)? } else { Vec::new() };
        request.check_secrets(self.past_seals.iter().chain(seals_in(&earlier)))?;
        let edits = [earlier.as_slice(), &request.edits].concat();
        // The file keeps these warnings while others sign it.
        let mut description = self.check(&edits, &Signers::default())?;
        let mut proposal = Proposal::new(Subject::Policy(self.change(&edits)), &self.chain);
        proposal.warnings.clone_from(&description.warnings);
        if earlier.is_empty() {
            proposal.create(file)?;
        } else {
            proposal.update(file)?;
            let summary = format!("After the {} edits that the proposal holds already:", earlier.len());
            description.effects.splice(..earlier.len(), [summary]);
        }
        Ok(self.outcome(State::Written(file.to_owned()), description, names))
    }

    /// The edits of a proposal to which more may be added.
    fn unsigned_edits(&self, file: &Path) -> Result<Vec<PolicyEdit>, Error> {
        let Proposal { subject, approvals, .. } = Proposal::read(file)?;
        match subject {
            _ if !approvals.is_empty() => Err(Error::SignedAlready(file.to_owned())),
            Subject::Policy(change) if change.check_target(self.chain.head(), self.policy.revision).is_ok() => edits_of(&change),
            _ => Err(Error::OtherSubject(file.to_owned())),
        }
    }

    pub(super) fn change(&self, edits: &[PolicyEdit]) -> PolicyChange {
        PolicyChange::new(self.chain.head(), self.policy.revision, codec::encode(&edits))
    }

    pub(super) fn outcome(&self, state: State, description: Description, names: &Names) -> Outcome {
        Outcome::of_policy(state, description, self.policy.revision.saturating_add(1), &self.chain, names)
    }

    /// Describes a change with all its warnings, including those that an offline signer cannot work out.
    pub(super) fn describe(&self, change: &PolicyChange, signers: &Signers) -> Result<Description, Error> {
        change.check_target(self.chain.head(), self.policy.revision).map_err(Error::OtherPolicy)?;
        self.check(&edits_of(change)?, signers)
    }

    /// Describes a change of the configuration, with all warnings about the edits that it carries.
    pub(super) fn describe_change(&self, change: &Change, signers: &Signers) -> Result<Description, Error> {
        let mut description = Description::without_edits(change, &self.chain)?;
        if let Some(organisation) = change.amendment.organisation() {
            organisation.check_revision(self.policy.revision)?;
        }
        let Some(carried) = PolicyChange::within(change) else { return Ok(description) };
        let edits = edits_of(&carried)?;
        description.append(self.check_within(change.amendment.organisation(), &edits, signers)?);
        let next = self.edited(&edits)?;
        // These come first, because they call for action after the change.
        description.warnings.splice(..0, follow_ups(&Transition { before: &self.policy, after: &next, edits: &edits }));
        Ok(description)
    }

    fn edited(&self, edits: &[PolicyEdit]) -> Result<Policy, Error> {
        let configuration = self.chain.head();
        let max_result_bytes = configuration.amended().service.max_result_bytes;
        self.policy.edited(edits, configuration.service_settings().quota_bytes, max_result_bytes).map_err(Error::BadEdits)
    }

    /// Checks edits as the replicas will, and describes them.
    pub(super) fn check(&self, edits: &[PolicyEdit], signers: &Signers) -> Result<Description, Error> {
        self.check_within(None, edits, signers)
    }

    /// Like [`Self::check`], for edits that a change of an organisation may carry.
    fn check_within(
        &self,
        organisation: Option<&OrganisationChange>,
        edits: &[PolicyEdit],
        signers: &Signers,
    ) -> Result<Description, Error> {
        let configuration = self.chain.head();
        let members = configuration.amended();
        let migrates = self.check_program(edits)?;
        let needed_version = edits.iter().map(PolicyEdit::first_store_version).max().unwrap_or(ACCESS_STORE_VERSION);
        if configuration.store_version() < needed_version {
            return Err(Error::UnsupportedEdit);
        }
        if members.operators.is_empty() {
            return Err(Error::NoPolicySigners);
        }
        let next = self.edited(edits)?;
        let transition = Transition { before: &self.policy, after: &next, edits };
        let removed = organisation.iter().flat_map(|change| &change.remove_operators);
        let leavers: Vec<String> = removed.filter_map(|operator| signers.names.of_key(operator.0)).collect();
        let Assessment { agreed, mut warnings } = assess(&transition, configuration, signers, &leavers);
        warnings.extend(self.logins.check(&transition, configuration).map_err(Error::LosesLogin)?);
        let text =
            |edit: &PolicyEdit| if organisation.is_some() { newcomer_edit_text(edit, &self.policy) } else { edit_text(edit) };
        let mut effects: Vec<String> =
            edits.iter().map(text).chain(agreed.iter().map(|effect| format!("Agreed: {effect}."))).collect();
        if migrates {
            effects.push("Move the program's state into the store, and run its calls in rounds from then on.".to_owned());
            warnings
                .push("calls wait while the state is moved, and the migration cannot be undone: take a backup first".to_owned());
        }
        Ok(Description { effects, warnings })
    }

    /// Checks that edits suit the kind of service. Returns whether they migrate a program's cluster to rounds.
    fn check_program(&self, edits: &[PolicyEdit]) -> Result<bool, Error> {
        let members = self.chain.head().amended();
        let is_program = members.service.program;
        if !edits.iter().all(|edit| edit.suits(is_program)) {
            return Err(if is_program { Error::EditNeedsStore } else { Error::EditNeedsProgram });
        }
        let migrates = is_program && self.policy.revision == 0 && !self.chain.head().genesis().allows_rounds();
        if is_program && !members.allows_rounds() || migrates && !matches!(edits, [PolicyEdit::CallTime(_)]) {
            return Err(Error::NotMigrated);
        }
        Ok(migrates)
    }
}

/// Keeps the store's commands from reaching another service.
pub(super) fn require_store(configuration: &Configuration) -> Result<(), Error> {
    check_has_store(configuration.genesis()).map_err(Error::NoStore)
}
