//! `pbft service`: commands for the authors of a service program.

mod against;
mod difference;
mod export;
mod load;
mod round;
mod test;

use pbft_os::ExitCode;

/// Test a service program, find out why a call failed, and load or export the state.
#[derive(clap::Args)]
pub struct ServiceCommand {
    #[command(subcommand)]
    command: ServiceSubcommand,
}

#[derive(clap::Subcommand)]
enum ServiceSubcommand {
    Test(test::Test),
    Round(round::Round),
    Export(export::Export),
    Digest(load::Digest),
    Load(load::Load),
}

impl ServiceCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            ServiceSubcommand::Test(command) => command.run(),
            ServiceSubcommand::Round(command) => command.run(),
            ServiceSubcommand::Export(command) => command.run(),
            ServiceSubcommand::Digest(command) => command.run(),
            ServiceSubcommand::Load(command) => command.run(),
        }
    }
}
