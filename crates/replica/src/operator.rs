//! Operator actions on the journal of a stopped replica: rejoining as a learner (R16) and repairing its state (R9).

use crate::recovery::{OpenJournal, RecoveryError, read_journal};
use pbft_message::codec;
use pbft_protocol::agreement::{Alarm, Record};
use pbft_storage::{CreateError, Disk, Identity, Journal, JournalError};

/// An error creating a learner's journal.
#[derive(Debug, thiserror::Error)]
pub enum RejoinError {
    /// A journal already exists, or none could be created.
    #[error(transparent)]
    Create(#[from] CreateError),
    /// The disk failed.
    #[error(transparent)]
    Journal(#[from] JournalError),
}

/// Creates a new journal for a replica that lost its own. The first record marks the replica as a learner, which never votes
/// again with this key (R16). This is not atomic: the journal may be used only after a successful return.
pub fn create_learner<D: Disk>(
    disk: D,
    identity: &Identity,
    secret: &[u8; 32],
    segment_size: u64,
) -> Result<Journal<D>, RejoinError> {
    let mut journal = Journal::create(disk, identity, secret, segment_size)?;
    journal.commit(&[codec::encode(&Record::Learner)])?;
    Ok(journal)
}

/// The reason that a repair request failed.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    /// The journal is not readable.
    #[error(transparent)]
    Read(#[from] RecoveryError),
    /// The replica has not halted.
    #[error("nothing to repair: this replica has not stopped voting because of its state")]
    Healthy,
    /// A repair has already been requested.
    #[error("the repair is already under way: start the replica to fetch the certified state")]
    UnderWay,
    /// The replica halted for a reason that replacing its state cannot fix.
    #[error("a repair cannot fix this: {0}")]
    NotOfItsState(Alarm),
    /// The disk failed.
    #[error(transparent)]
    Journal(#[from] JournalError),
}

/// Records the operator's request to replace a halted replica's state with a certified one (R9). Returns the alarm that halted
/// the replica.
pub fn repair<D: Disk>(disk: D, identity: &Identity) -> Result<Alarm, RepairError> {
    let OpenJournal { mut journal, records, .. } = read_journal(disk, identity)?;
    let (mut halted, mut is_requested) = (None, false);
    for record in records {
        match record {
            Record::Halted(alarm) => (halted, is_requested) = (Some(alarm), false),
            Record::Repair => is_requested = true,
            Record::Repaired => halted = None,
            _ => {}
        }
    }
    match halted {
        None => Err(RepairError::Healthy),
        Some(alarm) if !alarm.is_repairable() => Err(RepairError::NotOfItsState(alarm)),
        Some(_) if is_requested => Err(RepairError::UnderWay),
        Some(alarm) => {
            journal.commit(&[codec::encode(&Record::Repair)])?;
            Ok(alarm)
        }
    }
}
