//! `pbft ceremony`: takes several organisations from nothing to complete homes, with three commands each.

mod adopt;
mod card;
mod combine;
mod summary;

use pbft_admin::ceremony::ClusterFile;
use pbft_os::ExitCode;
use pbft_os::command::output::FormatOption;
use std::path::PathBuf;

/// Found or join a cluster together with other organisations.
///
/// Each organisation makes a card. Anyone combines the cards into a cluster file. Each organisation compares that file's words with
/// the others, and adopts it.
#[derive(clap::Args)]
pub struct CeremonyCommand {
    #[command(subcommand)]
    command: CeremonySubcommand,
}

#[derive(clap::Subcommand)]
enum CeremonySubcommand {
    Card(card::MakeCard),
    Combine(combine::Combine),
    /// Say what a cluster file holds, and print its words.
    #[command(after_help = "Example:\n  pbft ceremony show cluster.toml")]
    Show {
        /// The cluster file.
        file: PathBuf,
        #[command(flatten)]
        output: FormatOption,
    },
    Adopt(adopt::Adopt),
}

impl CeremonyCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            CeremonySubcommand::Card(command) => command.run(),
            CeremonySubcommand::Combine(command) => command.run(),
            CeremonySubcommand::Show { file, output } => {
                let file = ClusterFile::read(&file).map_err(Into::into);
                output.format.end(file.map(|file| (summary::Output::of(&file), ExitCode::Yes)), summary::Output::print)
            }
            CeremonySubcommand::Adopt(command) => command.run(),
        }
    }
}
