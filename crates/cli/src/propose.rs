//! The common part of the commands that propose a change: it is posted, written to a file, or made at once if one signature suffices.

use super::approve::{Approved, Posted, approve};
use super::describe::Description;
use super::liars::Liars;
use super::proposal::{Proposal, Subject};
use super::repeat::{Intent, Removals, Stage};
use pbft_command::client_home::{ClientOptions, Cluster, warn_of_stale_chain};
use pbft_command::failure::Failure;
use pbft_command::output::{Format, escape_path, is_output_lost, print_stderr, print_text, print_warning};
use pbft_diagnosis::submit_change::{MadeBy, newest_change, refusal, submit_change};
use pbft_message::{Amendment, Approval, Chain, Change, ChangeError, Configuration, PostedChange, SignedChange};
use pbft_options::home_names;
use pbft_process::ExitCode;
use serde::Serialize;
use std::path::{Path, PathBuf};

/// The options of every command that proposes a change.
#[derive(clap::Args)]
pub struct ProposeOptions {
    /// Approve the change with this operator's key, and post it for the other operators to approve; see `pbft proposal`.
    #[arg(long, conflicts_with = "proposal")]
    pub post: bool,
    /// Only write the proposal, to this file. By default it goes to proposal-EPOCH.toml, unless the home is an operator's whose
    /// signature suffices: then the change is made at once.
    #[arg(long, value_name = "FILE")]
    proposal: Option<PathBuf>,
    /// Make the change although some replicas have not confirmed that their build and settings can follow it.
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub client: ClientOptions,
}

/// The result of proposing or submitting a change.
#[derive(Serialize)]
pub struct Outcome {
    ok: bool,
    /// Whether the change has taken effect.
    applied: bool,
    /// Whether an earlier command made the change.
    already_done: bool,
    /// The epoch that the change starts.
    epoch: u64,
    /// The file that was written, if the change still needs signatures.
    proposal: Option<PathBuf>,
    #[serde(flatten)]
    posted: Option<Posted>,
    signatures_required: u32,
    #[serde(flatten)]
    description: Description,
    /// The change, if this command made it.
    #[serde(skip)]
    made: Option<Change>,
    #[serde(skip)]
    chain: Chain,
}

impl Outcome {
    fn new(chain: &Chain, description: Description, proposal: Option<PathBuf>) -> Self {
        let (epoch, signatures_required) = (chain.epoch().0.saturating_add(1), chain.head().threshold());
        let applied = proposal.is_none();
        Self {
            ok: true,
            applied,
            already_done: false,
            epoch,
            proposal,
            posted: None,
            signatures_required,
            description,
            made: None,
            chain: chain.clone(),
        }
    }

    /// The outcome of a command that repeats `change`.
    pub fn of_repeat(change: Change, chain: &Chain) -> Result<Self, Failure> {
        let before = chain.up_to(change.epoch).unwrap_or_else(|| chain.clone());
        let description = Description { warnings: Vec::new(), ..Description::of(&Subject::Change(change), &before)? };
        Ok(Self { already_done: true, ..Self::new(&before, description, None) })
    }

    /// Approves a change to the newest epoch of `chain`, and submits it if it then has enough signatures.
    pub async fn of_approval(
        (cluster, options): (&Cluster, &ClientOptions),
        change: Change,
        offline: &[Approval],
        chain: &Chain,
        mut description: Description,
        force: bool,
    ) -> Result<Self, Failure> {
        if options.format == Format::Table {
            std::mem::take(&mut description.warnings).iter().for_each(|warning| print_warning(warning));
        }
        match approve(cluster, &options.home, PostedChange::Configuration(change.clone()), offline).await {
            Ok(Approved::Fully(approvals)) => {
                Self::of_submission((cluster, options), SignedChange { change, approvals }, chain, description, force).await
            }
            Ok(Approved::Partly(posted)) => {
                Ok(Self { applied: false, posted: Some(posted), ..Self::new(chain, description, None) })
            }
            // Another operator gave the last approval meanwhile.
            Err(_) if newest_change(&cluster.client.chain(), |made| *made == change).is_some() => Self::of_repeat(change, chain),
            Err(failure) => Err(failure),
        }
    }

    /// Submits a change to the newest epoch of `chain`.
    pub async fn of_submission(
        (cluster, options): (&Cluster, &ClientOptions),
        signed: SignedChange,
        chain: &Chain,
        description: Description,
        force: bool,
    ) -> Result<Self, Failure> {
        let change = signed.change.clone();
        Removals::in_home(&options.home).record(&change, Stage::Sent);
        let progress = |step: &str| print_stderr(&format!("pbft: {step}"));
        let already_done =
            submit_change(&cluster.client, signed, force, cluster.timeout, progress).await? == MadeBy::EarlierAttempt;
        Ok(Self { already_done, made: (!already_done).then_some(change), ..Self::new(chain, description, None) })
    }

    /// Prints a command's result and returns its exit code.
    pub fn report(outcome: Result<Self, Failure>, options: &ClientOptions) -> ExitCode {
        let made = outcome.as_ref().ok().and_then(|outcome| outcome.made.clone());
        let named = |outcome: Self| {
            let names = home_names(&options.home).following(&outcome.chain);
            Self { description: outcome.description.named(&names), ..outcome }
        };
        let code = options.format.end(outcome.map(|outcome| (named(outcome), ExitCode::Yes)), Self::print);
        // This comes last, so that the repeat of a command that was killed still counts as one.
        if let Some(change) = made.filter(|_| !is_output_lost()) {
            Removals::in_home(&options.home).record(&change, Stage::Reported);
        }
        code
    }

    fn print(&self) {
        self.description.print();
        if self.already_done {
            return print_text(&format!("Already done: this change started epoch {}. Nothing more was changed.", self.epoch));
        }
        if let Some(posted) = &self.posted {
            return posted.print(self.signatures_required);
        }
        match &self.proposal {
            Some(file) => print_next_steps(file, self.signatures_required),
            None => print_text(&format!("Done: the cluster is in epoch {}.", self.epoch)),
        }
    }
}

/// Says how a proposal that was just written takes effect.
pub fn print_next_steps(file: &Path, signatures_required: u32) {
    let file = escape_path(file);
    print_text(&format!(
        "Wrote {file}; nothing has changed yet. It needs {signatures_required} of the operators. To approve it and post it for the \
         others, run\n  pbft proposal approve {file} --home OPERATOR\nWith offline keys, each operator runs pbft proposal sign {file}, \
         and then anyone runs pbft proposal submit {file}."
    ));
}

impl ProposeOptions {
    /// The same options for a command that posts its change unless it is given --proposal.
    pub fn posting(self) -> Self {
        Self { post: self.proposal.is_none(), ..self }
    }

    /// Proposes the amendment that `amend` derives from the current configuration.
    pub fn run(&self, amend: impl FnOnce(&Configuration) -> Result<Amendment, Failure>) -> ExitCode {
        self.run_with_chain(|chain| Ok(Intent::of(amend(chain.head())?, chain)))
    }

    /// Like [`Self::run`], for a command that needs the earlier changes to tell what it is asked for.
    pub fn run_with_chain(&self, decide: impl FnOnce(&Chain) -> Result<Intent, Failure>) -> ExitCode {
        Outcome::report(self.client.run(|cluster| self.propose(cluster, decide)), &self.client)
    }

    /// Whether the command writes a proposal file, instead of signing and submitting the change itself.
    fn writes_file(&self, current: &Configuration, cluster: &Cluster) -> bool {
        let decides_alone = current.threshold() == 1 && current.is_operator(cluster.client.id());
        self.proposal.is_some() || !(self.post || decides_alone)
    }

    /// The current chain. Writing a proposal needs no quorum, because the cluster refuses one that is stale.
    async fn chain(&self, cluster: &Cluster) -> Result<Chain, Failure> {
        cluster.current_chain().await.or_else(|failure| {
            let known = cluster.client.chain();
            if !self.writes_file(known.head(), cluster) {
                return Err(failure);
            }
            warn_of_stale_chain(&known, &failure.message);
            Ok(known)
        })
    }

    async fn propose(&self, cluster: Cluster, decide: impl FnOnce(&Chain) -> Result<Intent, Failure>) -> Result<Outcome, Failure> {
        let chain = self.chain(&cluster).await?;
        let current = chain.head();
        if current.amended().operators.is_empty() {
            return Err(refusal(&ChangeError::Invalid("the cluster has no operators, so it can never change".to_owned())));
        }
        let change = match decide(&chain)? {
            Intent::Make(amendment) => current.propose(amendment),
            Intent::Done(change) => return Outcome::of_repeat(change, &chain),
        };
        current.apply(&change).and_then(|next| next.check_hazards()).map_err(|error| refusal(&error))?;
        let mut description = Description::of(&Subject::Change(change.clone()), &chain)?;
        if Liars::matter_to(&change.amendment) && !cluster.client.connected().is_empty() {
            let names = home_names(&self.client.home).following(&chain);
            Liars::fetch(&cluster).await.explain(&mut description, &change.amendment, current, &names);
        }
        if !self.writes_file(current, &cluster) {
            return Outcome::of_approval((&cluster, &self.client), change, &[], &chain, description, self.force).await;
        }
        let mut proposal = Proposal::new(Subject::Change(change), &chain);
        // An offline signer cannot ask for evidence.
        let offline = Description::of(&proposal.subject, &chain)?.warnings;
        proposal.warnings = description.warnings.iter().filter(|warning| !offline.contains(warning)).cloned().collect();
        let file = self.proposal.clone().unwrap_or_else(|| format!("proposal-{}.toml", chain.epoch().0.saturating_add(1)).into());
        proposal.create(&file)?;
        Ok(Outcome::new(&chain, description, Some(file)))
    }
}
