//! `pbft evidence`: lists, exports and verifies proofs that a replica misbehaved. Verification needs only the genesis.

mod comparison;
mod export;
mod item;
mod list;
mod verify;

pub use item::{Item, print_items};

use pbft_os::ExitCode;

/// List, export and verify proofs that a replica misbehaved.
#[derive(clap::Args)]
pub struct EvidenceCommand {
    #[command(subcommand)]
    command: EvidenceSubcommand,
}

#[derive(clap::Subcommand)]
enum EvidenceSubcommand {
    /// Collect the evidence that the replicas hold.
    ///
    /// Each proof is verified against the genesis and written to its own file. Invalid proofs are skipped.
    #[command(after_help = "Examples:\n  pbft evidence list --home net/client-0\n  pbft evidence list --output proofs -o json")]
    List(list::List),
    /// Write one proof to a file.
    ///
    /// The file contains the cluster id and the signed messages. A third party needs only this file and the genesis to verify it.
    #[command(after_help = "Example:\n  pbft evidence export 3f9a proof.evidence --home net/client-0")]
    Export(export::Export),
    /// Verify an evidence file offline, using only the genesis.
    ///
    /// Exit code 0 if the file proves that the accused replica misbehaved, 1 if it does not.
    #[command(after_help = "Examples:\
            \n  pbft evidence verify --home net/client-0 net/client-0/evidence/ID.evidence\
            \n  pbft evidence verify ID.evidence --genesis net/genesis.toml -o json")]
    Verify(verify::Verify),
}

impl EvidenceCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            EvidenceSubcommand::List(command) => command.run(),
            EvidenceSubcommand::Export(command) => command.run(),
            EvidenceSubcommand::Verify(command) => command.run(),
        }
    }
}
