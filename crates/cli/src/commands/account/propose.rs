//! Writes a change of the policy to a proposal file, or makes it if it has enough signatures.

use super::logins::Logins;
use crate::commands::kv::{require_store, store_failure};
use crate::membership::policy_text::{edit_text, edits_of};
use crate::membership::policy_warnings::{first_policy, of_transition};
use crate::membership::proposal::{Proposal, Subject};
use crate::membership::propose::print_next_steps;
use pbft_kv::{Error, Store};
use pbft_message::{Chain, Configuration, PolicyChange, codec};
use pbft_node::ExitCode;
use pbft_services::kv::{ACCESS_STORE_VERSION, Policy, PolicyEdit, StoreError, Transition, ZONES_STORE_VERSION};
use pbft_toolkit::client_home::{ClientOptions, Cluster, known_chain};
use pbft_toolkit::failure::Failure;
use pbft_toolkit::output::{Format, print_text, print_warning};
use pbft_toolkit::signing_key::SigningKey;
use serde::Serialize;
use std::fmt::Display;
use std::path::{Path, PathBuf};

/// The options of every command that changes the policy.
#[derive(clap::Args)]
pub struct PolicyOptions {
    /// Only write the proposal, to this file. If that holds an unsigned one, the change is added to it. By default it goes to
    /// policy-REVISION.toml, unless the home is an operator's whose signature suffices: then the change is made at once.
    #[arg(long, value_name = "FILE")]
    proposal: Option<PathBuf>,
    /// Propose the first policy of a cluster that is not running yet. The home needs only genesis.toml.
    #[arg(long)]
    offline: bool,
    #[command(flatten)]
    pub client: ClientOptions,
}

#[derive(Serialize)]
struct Outcome {
    ok: bool,
    /// Whether the change has taken effect.
    applied: bool,
    /// The revision of the policy with the change.
    revision: u64,
    /// The file that was written, if the change still needs signatures.
    proposal: Option<PathBuf>,
    signatures_required: u32,
    effects: Vec<String>,
    warnings: Vec<String>,
}

/// The state to which edits apply.
struct Current {
    chain: Chain,
    policy: Policy,
    logins: Logins,
}

impl PolicyOptions {
    pub fn run(&self, edits: Vec<PolicyEdit>) -> ExitCode {
        let outcome =
            if self.offline { self.propose_first(edits) } else { self.client.run(|cluster| self.propose(cluster, edits)) };
        Outcome::report(outcome, &self.client)
    }

    fn propose_first(&self, edits: Vec<PolicyEdit>) -> Result<Outcome, Failure> {
        let chain = known_chain(None, Some(&self.client.home))?;
        self.write(&Current { policy: first_policy(chain.head()), chain, logins: Logins::default() }, edits)
    }

    async fn propose(&self, cluster: Cluster, edits: Vec<PolicyEdit>) -> Result<Outcome, Failure> {
        let (store, current) = current(&cluster).await?;
        let head = current.chain.head();
        if self.proposal.is_some() || head.threshold() > 1 || !head.is_operator(cluster.client.id()) {
            return self.write(&current, edits);
        }
        let mut outcome = Outcome::of(&edits, &current)?;
        if self.client.format == Format::Table {
            // The operator must see them also if the change then times out.
            outcome.warnings.drain(..).for_each(|warning| print_warning(&warning));
        }
        let change = PolicyChange::new(head, current.policy.revision, codec::encode(&edits));
        let approval = SigningKey::of_home(&self.client.home)?.approve(&change.digest())?;
        store.change_policy(change, vec![approval]).await.map(|()| outcome).map_err(|error| store_failure(&store, error))
    }

    fn write(&self, current: &Current, added: Vec<PolicyEdit>) -> Result<Outcome, Failure> {
        let Current { chain, policy, .. } = current;
        let file = self.proposal.clone().unwrap_or_else(|| format!("policy-{}.toml", policy.revision.saturating_add(1)).into());
        let earlier = if file.is_file() { unsigned_edits(&file, chain.head(), policy)? } else { Vec::new() };
        let edits = [earlier.as_slice(), &added].concat();
        let mut outcome = Outcome::of(&edits, current)?;
        let mut proposal =
            Proposal::new(Subject::Policy(PolicyChange::new(chain.head(), policy.revision, codec::encode(&edits))), chain);
        proposal.warnings.clone_from(&outcome.warnings);
        if earlier.is_empty() {
            proposal.create(&file)?;
        } else {
            proposal.update(&file)?;
            outcome
                .effects
                .splice(..earlier.len(), [format!("After the {} edits that the proposal holds already:", earlier.len())]);
        }
        Ok(Outcome { applied: false, proposal: Some(file), ..outcome })
    }
}

/// Submits a signed proposal, whose subject is `change`.
pub fn submit_policy(proposal: &Proposal, change: &PolicyChange, options: &ClientOptions) -> ExitCode {
    let outcome = options.run(|cluster| async move {
        let (store, mut current) = current(&cluster).await?;
        current.chain = proposal.chain(&current.chain)?;
        let failed = |error: Error| store_failure(&store, error);
        change.check_target(current.chain.head(), current.policy.revision).map_err(|refusal| failed(refusal.into()))?;
        let outcome = Outcome::of(&edits_of(change)?, &current)?;
        store.change_policy(change.clone(), proposal.approvals.clone()).await.map(|()| outcome).map_err(failed)
    });
    Outcome::report(outcome, options)
}

async fn current(cluster: &Cluster) -> Result<(Store, Current), Failure> {
    require_store(&cluster.genesis)?;
    let (store, chain) = (Store::new(cluster.client.clone()), cluster.current_chain().await?);
    let report = store.policy().await.map_err(|error| store_failure(&store, error))?;
    Ok((store, Current { chain, policy: report.policy, logins: Logins::fetch(cluster).await }))
}

/// The edits of a proposal to which more may be added.
fn unsigned_edits(file: &Path, configuration: &Configuration, policy: &Policy) -> Result<Vec<PolicyEdit>, Failure> {
    let Proposal { subject, approvals, .. } = Proposal::read(file)?;
    let problem = match subject {
        _ if !approvals.is_empty() => "is signed already",
        Subject::Policy(change) if change.check_target(configuration, policy.revision).is_ok() => return edits_of(&change),
        _ => "does not change the current policy",
    };
    Err(Failure::new(
        ExitCode::Io,
        "Exists",
        format!("the proposal in {} {problem}: name a new file with --proposal", file.display()),
    ))
}

fn invalid(problem: impl Display) -> Failure {
    Failure::new(ExitCode::Refused, "InvalidChange", format!("{problem}. Nothing was changed"))
}

impl Outcome {
    /// Checks edits as the replicas will, and describes them.
    fn of(edits: &[PolicyEdit], Current { chain, policy, logins }: &Current) -> Result<Self, Failure> {
        let configuration = chain.head();
        let (members, settings) = (configuration.amended(), configuration.service_settings());
        let appends = edits.iter().any(|edit| matches!(edit, PolicyEdit::AppendOnly(_)));
        let needed_version = if appends { ZONES_STORE_VERSION } else { ACCESS_STORE_VERSION };
        if settings.version < needed_version {
            return Err(invalid(StoreError::Unsupported));
        }
        if members.operators.is_empty() {
            return Err(invalid("the cluster has no operators, so nobody can sign a policy"));
        }
        let next = policy.edited(edits, settings.quota_bytes, members.service.max_result_bytes).map_err(invalid)?;
        let transition = Transition { before: policy, after: &next, edits };
        let mut warnings = of_transition(&transition, configuration);
        warnings.extend(logins.check(&transition, configuration).map_err(invalid)?);
        Ok(Self {
            ok: true,
            applied: true,
            revision: next.revision,
            proposal: None,
            signatures_required: configuration.threshold(),
            effects: edits.iter().map(edit_text).collect(),
            warnings,
        })
    }

    fn report(outcome: Result<Self, Failure>, options: &ClientOptions) -> ExitCode {
        options.format.end(outcome.map(|outcome| (outcome, ExitCode::Yes)), |outcome| {
            outcome.effects.iter().for_each(|line| print_text(line));
            outcome.warnings.iter().for_each(|warning| print_warning(warning));
            match &outcome.proposal {
                Some(file) => print_next_steps(file, outcome.signatures_required),
                None => print_text(&format!("Done: the policy is at revision {}.", outcome.revision)),
            }
        })
    }
}
