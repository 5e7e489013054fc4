//! `pbft ceremony adopt`: has an organisation confirm a cluster file, and applies it to the organisation's homes.

use super::summary;
use crate::keyring::caller_error;
use pbft_admin::ceremony::ClusterFile;
use pbft_admin::ceremony::adoption::{Adopter, Adoption, ApprovedSuccessor, homes_in, owner_warnings};
use pbft_admin::ceremony::summary::Summary;
use pbft_admin::changes::Proposal;
use pbft_client::command::client_home::local_chain;
use pbft_client::command::signing_key::SigningKey;
use pbft_message::Chain;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{Format, FormatOption, escape_path, print_text, print_warning};
use pbft_os::{ExitCode, ServiceConfig, parent_directory};
use serde::Serialize;
use std::io::{IsTerminal, stdin};
use std::path::{Path, PathBuf};

/// Check a cluster file, and complete an organisation's homes from it.
///
/// This shows what the file holds, and asks whether all organisations see the same words. Compare them over a channel that you
/// trust, such as a call. A home that is already in the cluster learns the new names and addresses. A client's or operator's home
/// moves to another cluster only if its operators have signed for that successor.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  pbft ceremony adopt cluster.toml alpha\n  pbft ceremony adopt successor/cluster.toml alpha/client"
)]
pub struct Adopt {
    /// The cluster file. A successor's needs the other files of `pbft recover` beside it.
    file: PathBuf,
    /// The directory that `pbft ceremony card` created, or a single home.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// The words that the other organisations have confirmed. The command then asks nothing.
    #[arg(long)]
    words: Option<String>,
    /// The command with which your replica starts the service's program, in the current directory. It is started once now, and
    /// written only to your replica's config.toml.
    #[arg(long, value_name = "COMMAND")]
    service: Option<String>,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Output {
    #[serde(flatten)]
    shown: summary::Output,
    homes: Vec<PathBuf>,
}

impl Adopt {
    pub fn run(self) -> ExitCode {
        self.output.format.end(self.adopt().map(|output| (output, ExitCode::Yes)), |output| {
            output.homes.iter().for_each(|home| print_text(&format!("The home {} is complete.", escape_path(home))));
        })
    }

    fn adopt(&self) -> Result<Output, Failure> {
        let file = ClusterFile::read(&self.file)?;
        let homes = homes_in(&self.directory)?;
        let mut adoptions = homes.iter().map(|home| self.check(home, &file)).collect::<Result<Vec<_>, _>>()?;
        if let Some(program) = self.program(&file)? {
            adoptions.iter_mut().for_each(|adoption| adoption.set_program(&program));
        }
        let mut shown = summary::Output::of(&file);
        shown.summary.warnings.extend(owner_warnings(&file, &adoptions));
        if self.output.format == Format::Table {
            shown.print();
        }
        self.confirm(&shown.summary)?;
        adoptions.iter().try_for_each(Adoption::write)?;
        Ok(Output { shown, homes })
    }

    /// The program that `--service` names, if it runs the cluster's service.
    fn program(&self, file: &ClusterFile) -> Result<Option<ServiceConfig>, Failure> {
        let Some(text) = &self.service else { return Ok(None) };
        let (choice, wanted) = (pbft_node::built_in::choose(text)?, &file.genesis().service);
        if choice.parameters.name != wanted.name {
            let message = format!("--service runs the service {:?}, but the cluster has {:?}", choice.parameters.name, wanted.name);
            return Err(Failure::configuration(message));
        }
        if choice.parameters.program && !wanted.program {
            return Err(pbft_node::built_in::ServiceError::NotAProgram(wanted.name.clone()).into());
        }
        Ok(wanted.program.then_some(choice.config))
    }

    fn check<'a>(&self, home: &'a Path, file: &'a ClusterFile) -> Result<Adoption<'a>, Failure> {
        let key = SigningKey::of_home(home)?.public();
        let chain = home.join("genesis.toml").exists().then(|| local_chain(home)).transpose()?;
        let source = parent_directory(&self.file);
        let successor = |lost: &Chain| approved_successor(lost, source).map_err(caller_error);
        Ok(Adoption::check(Adopter { home, key, chain }, file, source, successor)?)
    }

    fn confirm(&self, summary: &Summary) -> Result<(), Failure> {
        let is_confirmed = match &self.words {
            Some(given) => summary.has_words(given),
            None if stdin().is_terminal() && self.output.format == Format::Table => {
                print_text("Is all of this as agreed, and has every other organisation confirmed these words? Type yes or no:");
                stdin()
                    .lines()
                    .next()
                    .and_then(Result::ok)
                    .is_some_and(|answer| ["y", "yes"].contains(&answer.trim().to_lowercase().as_str()))
            }
            None => return Err(Failure::new(ExitCode::Usage, "Usage", "cannot ask here: pass the confirmed words with --words")),
        };
        let message = "the 18 words are not confirmed, so nothing was changed: make sure that everyone has the same cluster file";
        if is_confirmed { Ok(()) } else { Err(Failure::new(ExitCode::No, "NotConfirmed", message)) }
    }
}

/// Reads the successor that the operators of the `lost` cluster have signed for, from the files of a recovery in `source`.
fn approved_successor(lost: &Chain, source: &Path) -> Result<ApprovedSuccessor, Failure> {
    let path = source.join(Proposal::SUCCESSOR_FILE);
    let proposal = Proposal::read(&path)?;
    let genesis = proposal.approved_successor(proposal.chain(lost, &print_warning)?.head())?.clone();
    Ok(ApprovedSuccessor { proposal: path, genesis })
}
