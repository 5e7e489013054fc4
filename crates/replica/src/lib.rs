//! The parts of a replica around the agreement core: recovery, journal writing, execution, state transfer and snapshots.
//!
//! Nothing here uses threads, sockets or clocks. The daemon drives these parts from its threads, and the simulator drives the
//! same code one step at a time.
//!
//! ```text
//! message -> Throttle -> Authenticator -> Replica -> Unpersisted -> JournalWriter -> actions, position -> Replica
//!                                            | ExecutorCommand                                            ^
//!                                            v                                                            |
//!                                    ExecutionStage -> ExecutionEffect (replies, messages, FromExecutor) -+
//!                                            | Save
//!                                            v
//!                                         SnapshotPolicy, save_snapshot
//! ```

mod attester;
mod audit;
mod backup;
mod commit_log;
mod committed_batch;
mod epoch_log;
mod erasure;
mod execution;
mod fetches;
mod forensics;
mod journal;
mod needed_snapshot;
mod operator;
mod rate_limiter;
mod reads;
mod reclaim;
mod recovery;
mod replay;
mod reply_limiter;
mod routing;
mod service_queries;
mod service_storage;
mod snapshots;
mod state_server;
mod successor;
mod throttle;
mod waiting;

pub use attester::{AttestationQuery, Attester, MAX_WAITING_ATTESTATIONS};
pub use audit::Audit;
pub use backup::{
    BACKUP_FILE, Backup, BackupContents, BackupError, InvalidBackup, RestoredInto, claimed_last_sequence, import_restored_batches,
    newest_stable_state, replay_backup, restore_backup, restore_snapshot, verify_backup, verify_snapshot,
};
pub use epoch_log::{EpochCursor, read_hand_offs};
pub use erasure::ErasurePolicy;
pub use execution::{
    EpochNotice, ExecutionEffect, ExecutionError, ExecutionStage, ExecutorCommand, FromExecutor, RunnerEffects, executor_command,
};
#[doc(hidden)]
pub use fetches::{Fetches, MAX_WAITING_FETCHES};
pub use forensics::{discard_forensics, keep_for_forensics};
pub use journal::{GROUP_BYTES, JournalWriter};
pub use needed_snapshot::NeededSnapshot;
pub use operator::{RejoinError, RepairError, create_learner, repair};
pub use reads::{ArrivedRead, MAX_WAITING_READS, Reads};
pub use reclaim::ReclaimPolicy;
pub use recovery::{RecordLocation, Recovered, RecoveryError, recover, recover_successor};
pub use replay::ReplayError;
pub use routing::{Route, route};
pub use service_queries::{MAX_QUESTION_BYTES, MAX_WAITING_QUERIES, ServiceQueries, ServiceQuery};
pub use snapshots::{SnapshotPolicy, save_snapshot};
pub use successor::{
    Doubt, INITIAL_STATE_FILE, InitialStateError, Loss, Salvage, Salvaged, unpack_initial_state, write_initial_state,
};
pub use throttle::Throttle;
