//! Posts a change of the policy, writes it to a proposal file, or makes it if it has enough signatures.

use super::logins::Logins;
use super::secret_reuse::{self, past_seals, seals_in};
use crate::commands::kv::{require_store, store_failure};
use crate::membership::approve::{Approved, Posted, approve};
use crate::membership::describe::Description;
use crate::membership::policy_text::{edit_text, edits_of};
use crate::membership::policy_warnings::{Assessment, assess, first_policy};
use crate::membership::proposal::{Proposal, Subject, operators_of};
use crate::membership::propose::print_next_steps;
use crate::membership::signers::Signers;
use pbft_command::client_home::{ClientOptions, Cluster, known_chain};
use pbft_command::failure::Failure;
use pbft_command::output::{Format, print_text, print_warning};
use pbft_crypto::Digest;
use pbft_kv::{SEALING_DELAY, Store};
use pbft_message::{Approval, Chain, Configuration, PolicyChange, PostedChange, codec};
use pbft_options::home_names;
use pbft_process::ExitCode;
use pbft_services::kv::{
    ACCESS_STORE_VERSION, ApprovedAction, Policy, PolicyEdit, REGISTER_STORE_VERSION, RegisterQuery, RegisterScope, SealedRange,
    StoreError, Transition,
};
use serde::Serialize;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The options of every command that changes the policy.
#[derive(clap::Args)]
pub struct PolicyOptions {
    /// Approve the change with this operator's key, and post it for the other operators to approve; see `pbft proposal`.
    #[arg(long, conflicts_with_all = ["proposal", "offline"])]
    post: bool,
    /// Only write the proposal, to this file. If that holds an unsigned one, the change is added to it. By default it goes to
    /// policy-REVISION.toml, unless the home is an operator's whose signature suffices: then the change is made at once.
    #[arg(long, value_name = "FILE")]
    proposal: Option<PathBuf>,
    /// Propose the first policy of a cluster that is not running yet. The home needs only genesis.toml.
    #[arg(long)]
    offline: bool,
    /// Whether the command seals a range, and must refuse a secret that has been used before.
    #[arg(skip)]
    pub needs_new_secret: bool,
    #[command(flatten)]
    pub client: ClientOptions,
}

#[derive(Serialize)]
struct Outcome {
    ok: bool,
    /// Whether the change has taken effect.
    applied: bool,
    /// Whether an earlier command made the change.
    already_done: bool,
    /// The revision of the policy with the change.
    revision: u64,
    /// The file that was written, if the change still needs signatures.
    proposal: Option<PathBuf>,
    #[serde(flatten)]
    posted: Option<Posted>,
    signatures_required: u32,
    effects: Vec<String>,
    warnings: Vec<String>,
}

/// The state to which edits apply.
pub struct CurrentPolicy {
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
        self.write(&CurrentPolicy { policy: first_policy(chain.head()), chain, logins: Logins::default() }, edits, &[])
    }

    async fn propose(&self, cluster: Cluster, edits: Vec<PolicyEdit>) -> Result<Outcome, Failure> {
        let current = CurrentPolicy::fetch(&cluster).await?;
        let head = current.chain.head();
        let past_seals = self.past_seals(&cluster, &current).await?;
        let decides_alone = head.threshold() == 1 && head.is_operator(cluster.client.id());
        if self.proposal.is_some() || !(self.post || decides_alone) {
            return self.write(&current, edits, &past_seals);
        }
        self.check_secrets(&edits, past_seals.iter())?;
        let change = PolicyChange::new(head, current.policy.revision, codec::encode(&edits));
        let signers = Signers { names: home_names(&self.client.home), operators: vec![cluster.client.id()] };
        Outcome::of(&edits, &current, &signers)?.approved(&cluster, &self.client, &change, &[]).await
    }

    /// The seals against which a new one is checked, oldest first.
    async fn past_seals(&self, cluster: &Cluster, current: &CurrentPolicy) -> Result<Vec<SealedRange>, Failure> {
        if !self.needs_new_secret || current.chain.head().service_version() < REGISTER_STORE_VERSION {
            return Ok(Vec::new());
        }
        let store = Store::new(cluster.client.clone());
        let mut seals = past_seals(&store).await.map_err(|error| store_failure(&store, error))?;
        // The register omits the edits of a very large change.
        seals.extend_from_slice(current.policy.sealed.all());
        Ok(seals)
    }

    fn check_secrets<'a>(&self, edits: &[PolicyEdit], earlier: impl Iterator<Item = &'a SealedRange>) -> Result<(), Failure> {
        if !self.needs_new_secret {
            return Ok(());
        }
        let earlier: Vec<&SealedRange> = earlier.collect();
        seals_in(edits).try_for_each(|new| secret_reuse::check(new, &earlier))
    }

    fn write(&self, current: &CurrentPolicy, added: Vec<PolicyEdit>, past_seals: &[SealedRange]) -> Result<Outcome, Failure> {
        let CurrentPolicy { chain, policy, .. } = current;
        let file = self.proposal.clone().unwrap_or_else(|| format!("policy-{}.toml", policy.revision.saturating_add(1)).into());
        let earlier = if file.is_file() { unsigned_edits(&file, chain.head(), policy)? } else { Vec::new() };
        self.check_secrets(&added, past_seals.iter().chain(seals_in(&earlier)))?;
        let edits = [earlier.as_slice(), &added].concat();
        // The file keeps these warnings while others sign it.
        let mut outcome = Outcome::of(&edits, current, &Signers::default())?;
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
        let signers = Signers { names: home_names(&options.home), operators: operators_of(&proposal.approvals) };
        let outcome = check(&cluster, proposal, change, &signers).await?;
        submit(&cluster, change, proposal.approvals.clone()).await.map(|()| outcome)
    });
    Outcome::report(outcome, options)
}

/// Approves a proposal, whose subject is `change`. `signers` includes the approver.
pub fn approve_policy(proposal: &Proposal, change: &PolicyChange, signers: &Signers, options: &ClientOptions) -> ExitCode {
    let outcome = options.run(|cluster| async move {
        let approve = async {
            let outcome = check(&cluster, proposal, change, signers).await?;
            let result = outcome.approved(&cluster, options, change, &proposal.approvals).await;
            // The replicas ignore the posting if another operator has just given the last approval.
            if result.as_ref().is_err_and(|failure| failure.code == "NotPosted") {
                check(&cluster, proposal, change, signers).await?;
            }
            result
        };
        match Box::pin(approve).await {
            Err(failure) if failure.exit == ExitCode::Refused => {
                Outcome::of_registered(&cluster, change.digest()).await.ok_or(failure)
            }
            result => result,
        }
    });
    Outcome::report(outcome, options)
}

/// Reports that the change of the policy with this id has taken effect already, or else `failure`.
pub fn report_if_done(id: Digest, failure: Failure, options: &ClientOptions) -> ExitCode {
    let outcome = options.run(|cluster| async move { Outcome::of_registered(&cluster, id).await.ok_or(failure) });
    Outcome::report(outcome, options)
}

/// Checks a proposal against the current policy.
async fn check(cluster: &Cluster, proposal: &Proposal, change: &PolicyChange, signers: &Signers) -> Result<Outcome, Failure> {
    let mut current = CurrentPolicy::fetch(cluster).await?;
    current.chain = proposal.chain(&current.chain)?;
    let verdict = change.check_target(current.chain.head(), current.policy.revision);
    verdict.map_err(|refusal| store_failure(&Store::new(cluster.client.clone()), refusal.into()))?;
    Outcome::of(&edits_of(change)?, &current, signers)
}

/// Returns once the change is stale. The replicas then drop its postings, so waiting for them would last until the timeout.
async fn overtaken(cluster: &Cluster, change: &PolicyChange) -> Failure {
    let store = Store::new(cluster.client.clone());
    loop {
        sleep(POLL_INTERVAL).await;
        let Ok(report) = store.policy().await else { continue };
        if let Err(refusal) = change.check_target(cluster.client.chain().head(), report.policy.revision) {
            return store_failure(&store, refusal.into());
        }
    }
}

async fn submit(cluster: &Cluster, change: &PolicyChange, approvals: Vec<Approval>) -> Result<(), Failure> {
    let store = Store::new(cluster.client.clone());
    store.change_policy(change.clone(), approvals).await.map_err(|error| store_failure(&store, error))?;
    wait_for_seals(&edits_of(change)?).await;
    Ok(())
}

/// A command may report a seal as done only once no running client sends another plain value.
async fn wait_for_seals(edits: &[PolicyEdit]) {
    if edits.iter().any(|edit| matches!(edit, PolicyEdit::Seal(_))) {
        sleep(SEALING_DELAY).await;
    }
}

impl CurrentPolicy {
    /// Whether the cluster's service has a policy.
    pub fn exists(configuration: &Configuration) -> bool {
        configuration.amended().service.name == "kv" && configuration.service_version() >= ACCESS_STORE_VERSION
    }

    pub async fn fetch(cluster: &Cluster) -> Result<Self, Failure> {
        require_store(&cluster.genesis)?;
        let chain = cluster.current_chain().await?;
        let store = Store::new(cluster.client.clone());
        let report = store.policy().await.map_err(|error| store_failure(&store, error))?;
        Ok(Self { chain, policy: report.policy, logins: Logins::fetch(cluster).await })
    }

    /// Whether a change is for an earlier revision.
    pub const fn has_passed(&self, change: &PolicyChange) -> bool {
        change.revision < self.policy.revision
    }

    /// Describes a change with all its warnings, including those that an offline signer cannot work out.
    pub fn describe(&self, change: &PolicyChange, signers: &Signers) -> Result<Description, Failure> {
        change.check_target(self.chain.head(), self.policy.revision).map_err(invalid)?;
        let Outcome { effects, warnings, .. } = Outcome::of(&edits_of(change)?, self, signers)?;
        Ok(Description { effects, warnings })
    }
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
    fn of(
        edits: &[PolicyEdit],
        CurrentPolicy { chain, policy, logins }: &CurrentPolicy,
        signers: &Signers,
    ) -> Result<Self, Failure> {
        let configuration = chain.head();
        let (members, settings) = (configuration.amended(), configuration.service_settings());
        let needed_version = edits.iter().map(PolicyEdit::first_store_version).max().unwrap_or(ACCESS_STORE_VERSION);
        if settings.version < needed_version {
            return Err(invalid(StoreError::Unsupported));
        }
        if members.operators.is_empty() {
            return Err(invalid("the cluster has no operators, so nobody can sign a policy"));
        }
        let next = policy.edited(edits, settings.quota_bytes, members.service.max_result_bytes).map_err(invalid)?;
        let transition = Transition { before: policy, after: &next, edits };
        let Assessment { agreed, mut warnings } = assess(&transition, configuration, signers);
        warnings.extend(logins.check(&transition, configuration).map_err(invalid)?);
        Ok(Self {
            ok: true,
            applied: true,
            already_done: false,
            revision: next.revision,
            proposal: None,
            posted: None,
            signatures_required: configuration.threshold(),
            effects: edits.iter().map(edit_text).chain(agreed.iter().map(|effect| format!("Agreed: {effect}."))).collect(),
            warnings,
        })
    }

    /// The outcome of a change that has taken effect already, according to the register.
    async fn of_registered(cluster: &Cluster, id: Digest) -> Option<Self> {
        let configuration = cluster.client.chain().head().clone();
        if !CurrentPolicy::exists(&configuration) || configuration.service_version() < REGISTER_STORE_VERSION {
            return None;
        }
        let entries = Store::new(cluster.client.clone()).register(RegisterQuery::new(RegisterScope::Cluster)).await.ok()?;
        let record = entries.into_iter().find_map(|entry| match entry.action {
            ApprovedAction::Policy(record) if record.digest == id => Some(record),
            _ => None,
        })?;
        wait_for_seals(&record.edits).await;
        Some(Self {
            ok: true,
            applied: true,
            already_done: true,
            revision: record.revision,
            proposal: None,
            posted: None,
            signatures_required: configuration.threshold(),
            effects: record.edits.iter().map(edit_text).collect(),
            warnings: Vec::new(),
        })
    }

    /// Approves the change, and submits it if it then has enough signatures.
    async fn approved(
        mut self,
        cluster: &Cluster,
        options: &ClientOptions,
        change: &PolicyChange,
        offline: &[Approval],
    ) -> Result<Self, Failure> {
        if options.format == Format::Table {
            // The operator must see them also if the change then times out.
            self.warnings.drain(..).for_each(|warning| print_warning(&warning));
        }
        let approval = Box::pin(approve(cluster, &options.home, PostedChange::Policy(change.clone()), offline));
        let state = tokio::select! {
            state = approval => state?,
            failure = Box::pin(overtaken(cluster, change)) => return Err(failure),
        };
        match state {
            Approved::Fully(approvals) => submit(cluster, change, approvals).await.map(|()| self),
            Approved::Partly(posted) => Ok(Self { applied: false, posted: Some(posted), ..self }),
        }
    }

    fn report(outcome: Result<Self, Failure>, options: &ClientOptions) -> ExitCode {
        let names = home_names(&options.home);
        let named = |outcome: Self| Self { effects: outcome.effects.iter().map(|line| names.annotate(line)).collect(), ..outcome };
        options.format.end(outcome.map(|outcome| (named(outcome), ExitCode::Yes)), |outcome| {
            outcome.effects.iter().for_each(|line| print_text(line));
            outcome.warnings.iter().for_each(|warning| print_warning(warning));
            if outcome.already_done {
                return print_text(&format!(
                    "Already done: this change made revision {}. Nothing more was changed.",
                    outcome.revision
                ));
            }
            if let Some(posted) = &outcome.posted {
                return posted.print(outcome.signatures_required);
            }
            match &outcome.proposal {
                Some(file) => print_next_steps(file, outcome.signatures_required),
                None => print_text(&format!("Done: the policy is at revision {}.", outcome.revision)),
            }
        })
    }
}
