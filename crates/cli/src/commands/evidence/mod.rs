//! `pbft evidence`: lists, exports and verifies proofs that a replica misbehaved. Verification needs only the genesis.

mod export;
pub mod file;
mod item;
mod list;
mod proof;
mod verify;

pub use item::{Item, print_items};
pub use proof::Proof;

use pbft_message::{Evidence, EvidenceKind};
use pbft_node::ExitCode;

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
    #[command(after_help = "Examples:\n  pbft evidence list --home net/client-0\n  pbft evidence list --output-dir proofs -o json")]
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

/// Describes the proven offence in one sentence.
pub fn describe(evidence: &Evidence) -> String {
    let (accused, view, sequence) = evidence.accused();
    let place = match sequence {
        Some(sequence) => format!("view {view}, sequence number {sequence}"),
        None => format!("view {view}"),
    };
    format!("replica {accused} signed {}, for {place}", describe_kind(evidence.kind()))
}

/// Describes the messages that prove an offence.
pub const fn describe_kind(kind: EvidenceKind) -> &'static str {
    match kind {
        EvidenceKind::TwoPrePrepares => "two pre-prepares with different digests",
        EvidenceKind::TwoPrepares => "two prepares with different digests",
        EvidenceKind::TwoCommits => "two commits with different digests",
        EvidenceKind::TwoViewChanges => "two different view change messages",
        EvidenceKind::TwoNewViews => "two different new-view messages",
        EvidenceKind::HiddenPrepared => "a commit, and a later view change message that omits its prepared certificate",
        EvidenceKind::InvalidBatch => "a pre-prepare of an invalid batch",
        EvidenceKind::FalseNewView => "a new-view message whose pre-prepares do not follow from its view change messages",
    }
}
