//! The exit code of a replica that cannot recover.

use pbft_os::ExitCode;
use pbft_replica::RecoveryError;
use pbft_storage::{OpenError, SnapshotError};

/// The exit code for a failed recovery: `Io` if the disk failed, the only case in which a retry can help.
pub(crate) const fn recovery_exit_code(error: &RecoveryError) -> ExitCode {
    match error {
        RecoveryError::Journal(OpenError::Disk(_))
        | RecoveryError::Fetched(_)
        | RecoveryError::Snapshot(SnapshotError::Disk(_) | SnapshotError::Full(_)) => ExitCode::Io,
        _ => ExitCode::Configuration,
    }
}
