//! `pbft ceremony adopt`: has an organisation confirm a cluster file, and applies it to the organisation's homes.

use super::home::Adoption;
use super::summary::Summary;
use pbft_ceremony::{Card, ClusterFile, Role};
use pbft_command::failure::Failure;
use pbft_command::output::{Format, FormatOption, escape_path, print_text};
use pbft_files::parent_directory;
use pbft_process::ExitCode;
use serde::Serialize;
use std::collections::BTreeSet;
use std::io::{IsTerminal, stdin};
use std::path::PathBuf;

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
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Output {
    #[serde(flatten)]
    summary: Summary,
    homes: Vec<PathBuf>,
}

impl Adopt {
    pub fn run(self) -> ExitCode {
        self.output.format.end(self.adopt().map(|output| (output, ExitCode::Yes)), |output| {
            output.homes.iter().for_each(|home| print_text(&format!("The home {} is complete.", escape_path(home))));
        })
    }

    fn adopt(&self) -> Result<Output, Failure> {
        let (file, homes) = (ClusterFile::read(&self.file)?, self.homes()?);
        let adoptions = homes.iter().map(|home| Adoption::check(home, &file, parent_directory(&self.file)));
        let adoptions = adoptions.collect::<Result<Vec<_>, _>>()?;
        let mut summary = Summary::of(&file);
        summary.warnings.extend(namesakes(&file, &adoptions));
        summary.warnings.extend(adoptions.iter().flat_map(Adoption::moves).collect::<BTreeSet<_>>());
        summary.warnings.extend(adoptions.iter().flat_map(Adoption::renames).collect::<BTreeSet<_>>());
        if self.output.format == Format::Table {
            summary.print();
        }
        self.confirm(&summary.words)?;
        adoptions.iter().try_for_each(Adoption::write)?;
        Ok(Output { summary, homes })
    }

    fn homes(&self) -> Result<Vec<PathBuf>, Failure> {
        let inner = Role::ALL.iter().map(|role| self.directory.join(role.to_string()));
        let homes: Vec<PathBuf> = inner.chain([self.directory.clone()]).filter(|home| home.join("keys").is_dir()).collect();
        if homes.is_empty() {
            let directory = self.directory.display();
            return Err(Failure::configuration(format!(
                "{directory} holds no keys: give the directory that pbft ceremony card created"
            )));
        }
        Ok(homes)
    }

    fn confirm(&self, words: &str) -> Result<(), Failure> {
        let is_confirmed = match &self.words {
            Some(given) => {
                given.to_lowercase().split(|char: char| !char.is_alphabetic()).filter(|word| !word.is_empty()).eq(words.split(' '))
            }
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

/// Warnings for the new cards that use this organisation's name with none of its keys. Only their supposed owner can expose them.
fn namesakes(file: &ClusterFile, adoptions: &[Adoption<'_>]) -> Vec<String> {
    let is_known = |card: &Card| adoptions.iter().any(|adoption| adoption.knows(card));
    let has_own_name = |card: &Card| adoptions.iter().any(|adoption| adoption.name() == Some(&card.name));
    let keys = file.cards.iter().filter(|card| has_own_name(card) && !is_known(card)).flat_map(|card| &card.keys);
    keys.map(|(role, keys)| {
        format!("another card with your name has the {role} {}: stop unless it is or was yours", keys.signing_key)
    })
    .collect()
}
