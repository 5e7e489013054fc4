//! `pbft man` and `pbft completions`: generate man pages and shell completions from the clap definitions.

use clap::{CommandFactory, ValueEnum};
use clap_complete::Shell;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::print_bytes;
use std::fs;
use std::path::PathBuf;

/// Write the man pages of pbft, of each of its commands, of pbftd and of pbft-gateway.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft man /usr/local/share/man/man1")]
pub struct Man {
    /// The output directory. It is created if it does not exist.
    folder: PathBuf,
}

/// Print completions for a shell.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft completions bash > /etc/bash_completion.d/pbft\
        \n  pbft completions bash pbftd > /etc/bash_completion.d/pbftd")]
pub struct Completions {
    /// The shell.
    #[arg(value_enum)]
    shell: Shell,
    /// The program to complete.
    #[arg(value_enum, default_value_t)]
    program: Program,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Program {
    #[default]
    Pbft,
    Pbftd,
    #[value(name = "pbft-gateway")]
    Gateway,
}

impl Program {
    fn command(self, pbft: &clap::Command) -> clap::Command {
        match self {
            Self::Pbft => pbft.clone(),
            Self::Pbftd => pbft_node::arguments::Arguments::command(),
            Self::Gateway => pbft_gateway::program::Arguments::command(),
        }
    }
}

impl Man {
    pub fn run(self, pbft: &clap::Command) -> ExitCode {
        let write = || {
            fs::create_dir_all(&self.folder)?;
            // The page of `pbft-gateway` replaces that of `pbft gateway`, which has the same file name and options.
            [Program::Pbft, Program::Pbftd, Program::Gateway]
                .into_iter()
                .try_for_each(|program| clap_mangen::generate_to(program.command(pbft), &self.folder))
        };
        match write() {
            Ok(()) => ExitCode::Yes,
            Err(error) => {
                let failure = Failure::io(format!("cannot write man pages to {}: {error}", self.folder.display()));
                pbft_os::command::output::Format::Table.fail(&failure)
            }
        }
    }
}

impl Completions {
    pub fn run(self, pbft: &clap::Command) -> ExitCode {
        let mut command = self.program.command(pbft);
        let name = command.get_name().to_owned();
        let mut text = Vec::new();
        clap_complete::generate(self.shell, &mut command, name, &mut text);
        print_bytes(&text);
        ExitCode::Yes
    }
}
