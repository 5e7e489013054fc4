//! `pbft genesis`: creates and inspects genesis files.

mod build;
mod output;

use output::{Output, print};
use pbft_client::command::client_home::find_genesis;
use pbft_os::ExitCode;
use pbft_os::command::output::FormatOption;
use std::path::PathBuf;

/// Create a genesis from the participants' public keys, or inspect one.
#[derive(clap::Args)]
pub struct GenesisCommand {
    #[command(subcommand)]
    command: GenesisSubcommand,
}

#[derive(clap::Subcommand)]
enum GenesisSubcommand {
    /// Add the public keys of a replica, client or operator to a draft.
    ///
    /// Each participant generates its own keys and sends the output of `pbft keygen`. Replicas are numbered in the order in which
    /// they are added. The draft is a TOML file; its name and parameters can be edited until it is finalised.
    /// Comments in it are kept. A finalised genesis is never changed.
    #[command(after_help = "Examples:\
            \n  pbft keygen --replica --output home > alpha.toml\
            \n  pbft genesis add draft.toml replica alpha.toml\
            \n  pbft genesis add draft.toml client shop.toml")]
    Add(build::Add),
    /// Validate a draft, write the final genesis, and show the values that participants should compare.
    ///
    /// The key-value store's version and quota are set here, and the cluster id covers them.
    #[command(
        visible_alias = "finalize",
        after_help = "Examples:\
            \n  pbft genesis finalise draft.toml genesis.toml --accounts\
            \n  pbft genesis finalise draft.toml genesis.toml --accounts --quota 512MiB"
    )]
    Finalise(build::Finalise),
    /// Show the cluster id, the number of faults tolerated, and the fingerprints of all keys.
    ///
    /// The cluster id is a hash of the whole genesis, so participants with the same id have the same genesis.
    #[command(after_help = "Examples:\n  pbft genesis show net/genesis.toml\n  pbft genesis show --home net/client-0 -o json")]
    Show(Show),
}

#[derive(clap::Args)]
struct Show {
    /// The genesis file.
    #[arg(required_unless_present = "home")]
    file: Option<PathBuf>,
    /// A replica's or client's home that contains genesis.toml.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    home: Option<PathBuf>,
    #[command(flatten)]
    output: FormatOption,
}

impl GenesisCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            GenesisSubcommand::Add(add) => add.run(),
            GenesisSubcommand::Finalise(finalise) => finalise.run(),
            GenesisSubcommand::Show(show) => {
                let genesis = find_genesis(show.file.as_deref(), show.home.as_deref());
                show.output.format.end(genesis.map(|genesis| (Output::from(&genesis), ExitCode::Yes)), print)
            }
        }
    }
}
