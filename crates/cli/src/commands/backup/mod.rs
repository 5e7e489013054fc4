//! `pbft backup`: the commands for a repository that a timer fills with backups.

mod inspect;
mod run;

use pbft_os::ExitCode;

/// Keep scheduled backups in a directory or in S3-compatible storage.
///
/// To restore, give the repository to `pbft snapshot restore` or to `pbft recover`. For s3://BUCKET/PREFIX, set AWS_ACCESS_KEY_ID,
/// AWS_SECRET_ACCESS_KEY and AWS_REGION, and for another provider than Amazon also AWS_ENDPOINT_URL.
#[derive(clap::Args)]
pub struct BackupCommand {
    #[command(subcommand)]
    command: BackupSubcommand,
}

#[derive(clap::Subcommand)]
enum BackupSubcommand {
    Run(run::Run),
    List(inspect::List),
    Check(inspect::Check),
    Fetch(inspect::Fetch),
}

impl BackupCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            BackupSubcommand::Run(command) => command.run(),
            BackupSubcommand::List(command) => command.run(),
            BackupSubcommand::Check(command) => command.run(),
            BackupSubcommand::Fetch(command) => command.run(),
        }
    }
}
