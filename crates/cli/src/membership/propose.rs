//! The common part of the commands that propose a change: it is written to a file, or made at once if one signature suffices.

use super::describe::Description;
use super::proposal::{Proposal, Subject, refusal};
use super::submit::submit_change;
use crate::client_home::{ClientOptions, Cluster, load_client_home};
use crate::failure::Failure;
use crate::output::{Format, escape_path, print_stderr, print_text, print_warning};
use pbft_message::{Amendment, Chain, ChangeError, Configuration, SignedChange};
use pbft_node::ExitCode;
use serde::Serialize;
use std::path::PathBuf;

/// The options of every command that proposes a change.
#[derive(clap::Args)]
pub struct ProposeOptions {
    /// Only write the proposal, to this file. By default it goes to proposal-EPOCH.toml, unless the home is an operator's whose
    /// signature suffices: then the change is made at once.
    #[arg(long, value_name = "FILE")]
    proposal: Option<PathBuf>,
    /// Make the change although some replicas have not confirmed that their build and settings can follow it.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    pub client: ClientOptions,
}

/// The result of proposing or submitting a change.
#[derive(Serialize)]
pub struct Outcome {
    ok: bool,
    /// Whether the change has taken effect.
    applied: bool,
    /// The epoch that the change starts.
    epoch: u64,
    /// The file that was written, if the change still needs signatures.
    proposal: Option<PathBuf>,
    signatures_required: u32,
    #[serde(flatten)]
    description: Description,
}

impl Outcome {
    pub fn new(chain: &Chain, description: Description, proposal: Option<PathBuf>) -> Self {
        let (epoch, signatures_required) = (chain.epoch().0.saturating_add(1), chain.head().threshold());
        Self { ok: true, applied: proposal.is_none(), epoch, proposal, signatures_required, description }
    }

    pub fn print(&self) {
        self.description.print();
        let Some(file) = self.proposal.as_deref().map(escape_path) else {
            return print_text(&format!("Done: the cluster is in epoch {}.", self.epoch));
        };
        print_text(&format!(
            "Wrote {file}; nothing has changed yet. It needs {} of the operators to run\n  pbft proposal sign {file} --home \
             OPERATOR\nand then anyone to run\n  pbft proposal submit {file} --home CLIENT",
            self.signatures_required
        ));
    }
}

impl ProposeOptions {
    /// Proposes the amendment that `amend` derives from the current configuration.
    pub fn run(&self, amend: impl FnOnce(&Configuration) -> Result<Amendment, Failure>) -> ExitCode {
        let outcome = self.client.run(|cluster| self.propose(cluster, amend));
        self.client.format.end(outcome.map(|outcome| (outcome, ExitCode::Yes)), Outcome::print)
    }

    async fn propose(
        &self,
        cluster: Cluster,
        amend: impl FnOnce(&Configuration) -> Result<Amendment, Failure>,
    ) -> Result<Outcome, Failure> {
        let chain = cluster.current_chain().await?;
        let current = chain.head();
        if current.amended().operators.is_empty() {
            return Err(refusal(&ChangeError::Invalid("the cluster has no operators, so it can never change".to_owned())));
        }
        let change = current.propose(amend(current)?);
        let proposal = Proposal::new(Subject::Change(change.clone()), &chain);
        let mut description = Description::of(&proposal.subject, &chain)?;
        if self.proposal.is_some() || current.threshold() > 1 || !current.is_operator(cluster.client.id()) {
            let file =
                self.proposal.clone().unwrap_or_else(|| format!("proposal-{}.toml", chain.epoch().0.saturating_add(1)).into());
            proposal.create(&file)?;
            return Ok(Outcome::new(&chain, description, Some(file)));
        }
        if self.client.format == Format::Table {
            std::mem::take(&mut description.warnings).iter().for_each(|warning| print_warning(warning));
        }
        let signed = SignedChange::new(change, [&load_client_home(&self.client.home)?.config.signing_key]);
        submit_change(&cluster.client, signed, self.force, cluster.timeout, |step| print_stderr(&format!("pbft: {step}"))).await?;
        Ok(Outcome::new(&chain, description, None))
    }
}
