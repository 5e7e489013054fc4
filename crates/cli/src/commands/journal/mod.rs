//! `pbft journal`: read-only inspection of a stopped replica's journal.

mod dump;
mod record;
mod verify;

use pbft_os::ExitCode;

/// Verify or print the journal of a stopped replica, without changing it.
#[derive(clap::Args)]
pub struct JournalCommand {
    #[command(subcommand)]
    command: JournalSubcommand,
}

#[derive(clap::Subcommand)]
enum JournalSubcommand {
    /// Check that the journal is intact and that no file of it, or snapshot that it needs, is missing.
    ///
    /// Signatures are not checked here; `pbftd check` and every start check them. An old copy of a whole directory is intact too.
    ///
    /// Exit code 0 if the replica can resume from its data, 1 if acknowledged records or the snapshot are damaged or missing (the
    /// output gives the location).
    #[command(after_help = "Examples:\n  pbft journal verify net/replica-0\n  pbft journal verify net/replica-0/data -o json")]
    Verify(verify::Verify),
    /// Print the records, oldest first, as one JSON object per line with the segment file and offset.
    ///
    /// If the journal is damaged, the records before the damage are printed, the damage is reported on standard error, and the
    /// exit code is 1.
    #[command(after_help = "Examples:\
            \n  pbft journal dump net/replica-0\
            \n  pbft journal dump net/replica-0 | jq 'select(.kind == \"committed\")'")]
    Dump(dump::Dump),
}

impl JournalCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            JournalSubcommand::Verify(command) => command.run(),
            JournalSubcommand::Dump(command) => command.run(),
        }
    }
}
