//! `pbft proposal`: shows, signs and submits a proposed change, which the cluster or a file carries (R22, R36).

mod posted;
mod shown;

use crate::outcome::report;
use crate::session::with_session;
use pbft_admin::changes::{Proposal, Review, Subject};
use pbft_admin::options::{find_names, home_names};
use pbft_client::command::client_home::{ClientOptions, known_chain};
use pbft_client::command::signing_key::SigningKey;
use pbft_crypto::Digest;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, escape_path, print_text, print_warning};
use pbft_os::{ExitCode, parent_directory};
use pbft_recovery::successor::write_genesis;
use pbft_text::duration::parse_time;
use posted::{Approve, Export, Withdraw, as_id};
use serde::Serialize;
use shown::Shown;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// List, read and approve proposed changes.
///
/// An operator proposes a change by adding --post to its command. The others list and approve it, and the last approval applies it.
/// Operators whose keys stay offline sign a file instead.
#[derive(clap::Args)]
pub struct ProposalCommand {
    #[command(subcommand)]
    command: ProposalSubcommand,
}

#[derive(clap::Subcommand)]
enum ProposalSubcommand {
    /// Say in plain words what each posted proposal does, and who has approved it.
    #[command(after_help = "Example:\n  pbft proposal list --home net/operator")]
    List(ClientOptions),
    Show(Show),
    Approve(Approve),
    Withdraw(Withdraw),
    Export(Export),
    Sign(Sign),
    Submit(Submit),
}

/// Say in plain words what a proposal does, and who has signed it.
///
/// Everything is verified from the genesis. Exit code 4 if the proposal is invalid, altered or known to be stale.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft proposal show proposal-1.toml --genesis net/genesis.toml")]
struct Show {
    /// The id of a posted proposal, or a proposal file. A file needs no network.
    #[arg(value_name = "ID|FILE")]
    file: PathBuf,
    /// The genesis of the cluster.
    #[arg(long, value_name = "FILE", required_unless_present = "home")]
    genesis: Option<PathBuf>,
    /// A directory that contains the cluster's genesis.toml.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    home: Option<PathBuf>,
    /// The time limit for fetching a posted proposal from the replicas.
    #[arg(long, env = "PBFT_TIMEOUT", value_name = "TIME", default_value = "10s", value_parser = parse_time)]
    timeout: Duration,
    #[command(flatten)]
    output: FormatOption,
}

/// Add an operator's signature to a proposal file, without a network.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft proposal sign proposal-1.toml --home net/operator")]
struct Sign {
    /// The proposal. It is rewritten with the signature.
    file: PathBuf,
    /// The operator's home. Only genesis.toml and keys/signing.key are needed.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    home: PathBuf,
    #[command(flatten)]
    output: FormatOption,
}

/// Make a change that has enough signatures. Any client that may write can do this.
///
/// For a proposal from `pbft recover`, this needs no network, and writes the successor's genesis.toml next to the first file.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft proposal submit proposal-1.toml --home net/client-0\
        \n  pbft proposal submit signed-by-alpha.toml signed-by-beta.toml --home net/client-0")]
struct Submit {
    /// The proposal, or several copies of it that different operators have signed.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Make the change although some replicas have not confirmed that their build and settings can follow it.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    client: ClientOptions,
}

#[derive(Serialize)]
struct Succeeded {
    ok: bool,
    cluster_id: Digest,
    genesis: PathBuf,
}

impl ProposalCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            ProposalSubcommand::Show(show) => show.output.format.end(show.show().map(|shown| (shown, ExitCode::Yes)), Shown::print),
            ProposalSubcommand::Sign(sign) => sign.output.format.end(sign.sign().map(|shown| (shown, ExitCode::Yes)), Shown::print),
            ProposalSubcommand::Submit(submit) => submit.run(),
            ProposalSubcommand::List(options) => posted::list(&options),
            ProposalSubcommand::Approve(approve) => approve.run(),
            ProposalSubcommand::Withdraw(withdraw) => withdraw.run(),
            ProposalSubcommand::Export(export) => export.run(),
        }
    }
}

impl Show {
    fn show(&self) -> Result<Shown, Failure> {
        if let Some(id) = as_id(&self.file)? {
            let home = self.home.clone().ok_or_else(|| Failure::new(ExitCode::Usage, "Usage", "a posted proposal needs --home"))?;
            return posted::show(id, &ClientOptions { home, timeout: self.timeout, format: self.output.format });
        }
        let proposal = Proposal::read(&self.file)?;
        let (genesis, home) = (self.genesis.as_deref(), self.home.as_deref());
        let chain = proposal.chain(&known_chain(genesis, home)?, &print_warning)?;
        let names = find_names(genesis, home);
        Ok(Shown::new(Review::of_file(&proposal, &self.file, &chain, &names)?, names))
    }
}

impl Sign {
    fn sign(&self) -> Result<Shown, Failure> {
        let mut proposal = Proposal::read_to_sign(&self.file)?;
        let chain = proposal.chain(&known_chain(None, Some(&self.home))?, &print_warning)?;
        let key = SigningKey::of_home(&self.home)?;
        proposal.sign(chain.head(), |digest| key.approve(digest))?;
        let names = home_names(&self.home);
        let review = Review::of_file(&proposal, &self.file, &chain, &names)?;
        proposal.update(&self.file)?;
        Ok(Shown::new(review, names))
    }
}

impl Submit {
    fn run(self) -> ExitCode {
        let format = self.client.format;
        match self.merged() {
            Err(failure) => format.fail(&failure),
            Ok(proposal @ Proposal { subject: Subject::Succession(_), .. }) => {
                format.end(self.succeed(&proposal).map(|done| (done, ExitCode::Yes)), |done| {
                    print_text(&format!("Wrote {}, the genesis of cluster {}.", escape_path(&done.genesis), done.cluster_id));
                })
            }
            Ok(proposal) => {
                let names = home_names(&self.client.home);
                report(with_session(&self.client, names, async |session| session.submit(&proposal, self.force).await), &self.client)
            }
        }
    }

    /// The proposal with the signatures of all copies.
    fn merged(&self) -> Result<Proposal, Failure> {
        let (first, others) =
            self.files.split_first().ok_or_else(|| Failure::new(ExitCode::Usage, "Usage", "give a proposal file"))?;
        Ok(Proposal::read_copies(first, others)?)
    }

    fn succeed(&self, proposal: &Proposal) -> Result<Succeeded, Failure> {
        let chain = proposal.chain(&known_chain(None, Some(&self.client.home))?, &print_warning)?;
        let folder = self.files.first().map_or(Path::new("."), |file| parent_directory(file));
        let (genesis, cluster_id) = write_genesis(proposal, &chain, folder)?;
        Ok(Succeeded { ok: true, cluster_id, genesis })
    }
}
