//! `pbft service`: commands for the authors of a service program.

mod round;
mod test;

use pbft_os::ExitCode;

/// Find the mistakes in a service program.
#[derive(clap::Args)]
pub struct ServiceCommand {
    #[command(subcommand)]
    command: ServiceSubcommand,
}

#[derive(clap::Subcommand)]
enum ServiceSubcommand {
    Test(test::Test),
    Round(round::Round),
}

impl ServiceCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            ServiceSubcommand::Test(command) => command.run(),
            ServiceSubcommand::Round(command) => command.run(),
        }
    }
}
