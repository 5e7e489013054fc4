//! Backups: a replica's newest stable state and the batches committed after it, each with its certificate.

mod contents;
mod epoch_end;
mod error;
mod extract;
mod records;
mod restore;
mod verify;

pub use contents::BackupContents;
pub use error::BackupError;
pub(crate) use error::broken_chain;
pub use extract::{BACKUP_FILE, Backup, newest_stable_state};
pub(crate) use records::read_records;
pub use restore::{RestoredInto, import_restored_batches, restore_backup, restore_snapshot};
pub(crate) use verify::read_backup;
pub use verify::{InvalidBackup, claimed_last_sequence, replay_backup, verify_backup, verify_snapshot};
