//! `pbft service`: commands for the authors of a service program.

mod batch;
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
    Batch(batch::Batch),
}

impl ServiceCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            ServiceSubcommand::Test(command) => command.run(),
            ServiceSubcommand::Batch(command) => command.run(),
        }
    }
}
