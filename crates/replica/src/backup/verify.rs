//! Verifies and reads a backup, using only the genesis.

use super::contents::BackupContents;
use super::{BackupError, broken_chain};
use crate::commit_log::CommitLog;
use crate::committed_batch::CommittedBatch;
use crate::replay::replay_batch;
use pbft_chunkmap::Chunk;
use pbft_message::{Authenticator, CheckpointState, Epoch, SequenceNumber, StableCertificate, Verified, codec};
use pbft_protocol::execution::{BatchExecutor, InstalledState, SavedStateError, SnapshotVerifier, saved_hand_offs};
use pbft_protocol::service::Service;
use pbft_storage::{Disk, SnapshotReader};

/// The reason why a backup was refused.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidBackup {
    /// The file or its state is not usable.
    #[error(transparent)]
    State(#[from] BackupError),
    /// A batch is not proven to be committed at its position.
    #[error("the backup's batch at sequence number {sequence} is invalid: {reason}")]
    Batch {
        /// The batch's position.
        sequence: SequenceNumber,
        /// The defect.
        reason: String,
    },
}

/// Checks that a backup is intact, that a quorum certified its state, and that a quorum committed each of its batches.
pub fn verify_backup<D: Disk>(mut file: SnapshotReader<D>, authenticator: &Authenticator) -> Result<BackupContents, InvalidBackup> {
    let (attachments, header) = (file.take_attachments(), file.header().to_vec());
    let certificate = check_state(file, authenticator, !attachments.is_empty(), drop)?;
    check_batches(certificate, &header, attachments, authenticator)
}

/// Checks a backup as [`verify_backup`] does, and returns `service` in the state after the backup's last batch.
///
/// `service` must be in its initial state, with the parameters of the backup's genesis. The state need not fit in memory if `file`
/// is [unpacked](SnapshotReader::unpacking_into).
pub fn replay_backup<D: Disk, S: Service>(
    file: SnapshotReader<D>,
    service: S,
    authenticator: &Authenticator,
) -> Result<S, InvalidBackup> {
    let (state, contents) = read_backup(file, authenticator)?;
    let mut executor = BatchExecutor::new(authenticator.chain().head().genesis().clone(), service);
    state.map(|state| executor.install(state)).transpose().map_err(BackupError::from)?;
    let epoch = Epoch(contents.hand_offs.len() as u64);
    executor.enter_epoch(epoch);
    // A later hand-off that the caller knows also certifies the batches' result.
    let mut log = CommitLog::default().with_end_of(epoch, authenticator.chain());
    if let Some(later) = contents.later_certificate {
        log.stable.entry(later.sequence).or_default().push(later);
    }
    let authenticator = &authenticator.in_epoch(epoch).unwrap_or_else(|| authenticator.clone());
    for batch in &contents.batches {
        replay_batch(&mut executor, &batch.ordered(), &log, authenticator).map_err(BackupError::from)?;
    }
    Ok(executor.into_service())
}

/// Checks a backup, and returns its state and its other contents.
pub(crate) fn read_backup<D: Disk>(
    mut file: SnapshotReader<D>,
    authenticator: &Authenticator,
) -> Result<(Option<InstalledState>, BackupContents), InvalidBackup> {
    let (attachments, header, mut chunks) = (file.take_attachments(), file.header().to_vec(), Vec::new());
    let certificate = check_state(file, authenticator, !attachments.is_empty(), |chunk| chunks.push(chunk))?;
    let contents = check_batches(certificate, &header, attachments, authenticator)?;
    let state = contents.certificate.is_some().then(|| InstalledState::from_stored(&header, chunks, authenticator));
    Ok((state.transpose().map_err(BackupError::from)?, contents))
}

/// Checks the state and returns its certificate. A backup from before the first stable checkpoint has batches only.
fn check_state<D: Disk>(
    mut file: SnapshotReader<D>,
    authenticator: &Authenticator,
    has_batches: bool,
    each: impl FnMut(Chunk),
) -> Result<Option<StableCertificate>, BackupError> {
    if !has_batches || !file.header().is_empty() {
        return Ok(Some(check_chunks(file, authenticator, each)?.0.into_inner()));
    }
    check_cluster(&file, authenticator)?;
    if file.next_chunk()?.is_some() || file.sequence() != 0 {
        return Err(SavedStateError::WrongState.into());
    }
    Ok(None)
}

fn check_batches(
    certificate: Option<StableCertificate>,
    header: &[u8],
    mut attachments: Vec<Vec<u8>>,
    authenticator: &Authenticator,
) -> Result<BackupContents, InvalidBackup> {
    let checkpoint = certificate.as_ref().map_or(SequenceNumber::GENESIS, |certificate| certificate.sequence);
    let chain = authenticator.chain().extend(&saved_hand_offs(header)).map_err(|_| broken_chain())?.after(checkpoint);
    let hand_offs = chain.hand_offs().to_vec();
    let authenticator = &authenticator.with_chain(chain);
    let last = trailing_certificate(&attachments);
    let among_batches = checkpoint.next()..checkpoint.plus(attachments.len() as u64);
    let later_certificate =
        last.filter(|later| among_batches.contains(&later.sequence) && authenticator.verify_stable(later.clone()).is_ok());
    if later_certificate.is_some() {
        attachments.pop();
    }
    let mut contents = BackupContents { certificate, hand_offs, batches: Vec::new(), later_certificate };
    for attachment in attachments {
        let sequence = contents.last_sequence().next();
        let batch = CommittedBatch::verify(&attachment, sequence, authenticator);
        contents.batches.push(batch.map_err(|reason| InvalidBackup::Batch { sequence, reason })?);
    }
    Ok(contents)
}

/// The unverified certificate that follows the batches of a backup that was copied without executing.
fn trailing_certificate(attachments: &[Vec<u8>]) -> Option<StableCertificate> {
    codec::decode(attachments.last()?).ok()
}

/// The last sequence number that a backup claims to hold. Nothing is verified.
pub fn claimed_last_sequence<D: Disk>(mut file: SnapshotReader<D>) -> u64 {
    let attachments = file.take_attachments();
    let batches = attachments.len().saturating_sub(trailing_certificate(&attachments).is_some().into());
    file.sequence().saturating_add(batches as u64)
}

fn check_cluster<D: Disk>(file: &SnapshotReader<D>, authenticator: &Authenticator) -> Result<(), BackupError> {
    if file.identity().cluster == authenticator.chain().cluster_id() { Ok(()) } else { Err(file.foreign().into()) }
}

/// Checks, chunk by chunk, that a snapshot is intact, that its certificate is valid in this cluster, and that its chunks match
/// the certified state. Use [`verify_backup`] to include the later batches of a backup.
pub fn verify_snapshot<D: Disk>(
    snapshot: SnapshotReader<D>,
    authenticator: &Authenticator,
) -> Result<(Verified<StableCertificate>, CheckpointState), BackupError> {
    check_chunks(snapshot, authenticator, drop)
}

fn check_chunks<D: Disk>(
    mut snapshot: SnapshotReader<D>,
    authenticator: &Authenticator,
    mut each: impl FnMut(Chunk),
) -> Result<(Verified<StableCertificate>, CheckpointState), BackupError> {
    check_cluster(&snapshot, authenticator)?;
    let mut check = SnapshotVerifier::begin(snapshot.header(), authenticator)?;
    while let Some(chunk) = snapshot.next_stored()? {
        check.add_leaf(chunk.digest())?;
        each(chunk);
    }
    let (certificate, state) = check.finish()?;
    // The sequence number in the file header is unsigned. A forged higher one would make this the newest snapshot at every start.
    if snapshot.sequence() != certificate.sequence.0 {
        return Err(SavedStateError::WrongState.into());
    }
    Ok((certificate, state))
}
