//! `pbft snapshot`: saves, verifies and restores backups of a replica's state.

mod load;
mod replay;
mod restore;
mod save;
mod verify;

pub use replay::{replay, scratch_directory};
pub use save::{replica_in, service_of};

use pbft_os::ExitCode;

/// Save, verify and restore backups of a replica's state.
#[derive(clap::Args)]
pub struct SnapshotCommand {
    #[command(subcommand)]
    command: SnapshotSubcommand,
}

#[derive(clap::Subcommand)]
enum SnapshotSubcommand {
    /// Write a replica's newest stable state and all later batches, with their certificates, to a file or a directory.
    ///
    /// This only reads the replica's data, so the replica can keep running. It prints the backup's last sequence number, and
    /// exits with 1 if a running replica cannot confirm that the cluster had acknowledged nothing later. Prefer a directory for a
    /// large state: saving to it again copies only what is new, and an interrupted save resumes.
    #[command(
        after_help = "Examples:\n  pbft snapshot save net/replica-0 backup.snapshot\n  pbft snapshot save net/replica-0 backup/"
    )]
    Save(save::Save),
    /// Verify a snapshot offline, using only the genesis.
    ///
    /// Exit code 0 if the file is intact and a quorum certified its state and each of its batches, 1 otherwise.
    #[command(after_help = "Example:\n  pbft snapshot verify backup.snapshot --genesis net/genesis.toml")]
    Verify(verify::Verify),
    /// Restore a snapshot into the data directory of a stopped replica.
    ///
    /// A replica that still has its journal resumes voting from the snapshot. Without its journal it can only rejoin as a learner,
    /// because it no longer knows which votes it has signed. For a lost disk, use `pbft member restore`.
    #[command(after_help = "Example:\n  pbft snapshot restore backup.snapshot --home net/replica-3")]
    Restore(restore::Restore),
    /// Load the keys and values from a lost cluster's snapshot into another cluster.
    ///
    /// `pbft recover` keeps revisions and clients too; use this to fill a cluster that already runs. The snapshot is verified against the lost cluster's genesis.
    /// Existing keys are never overwritten, so the command can be repeated after an error. Loaded keys get new revisions.
    /// Nothing is loaded unless this cluster protects the keys as the lost one did.
    #[command(after_help = "Example:\n  pbft snapshot load backup.snapshot --genesis lost/genesis.toml --home net/client-0")]
    Load(load::Load),
}

impl SnapshotCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            SnapshotSubcommand::Save(command) => command.run(),
            SnapshotSubcommand::Verify(command) => command.run(),
            SnapshotSubcommand::Restore(command) => command.run(),
            SnapshotSubcommand::Load(command) => command.run(),
        }
    }
}
