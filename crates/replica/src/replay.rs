//! Executes batches outside a replica, and compares the states with those that the replicas signed (R9).
//!
//! Certificates prove which batches ran, but not that this program executes them as the replicas did.

use crate::commit_log::CommitLog;
use crate::service_storage::{ServiceFailure, check_service};
use pbft_crypto::Digest;
use pbft_message::{Authenticator, ChangeError, SequenceNumber, StableCertificate, Verified};
use pbft_protocol::execution::{BatchExecutor, Ordered, OutOfOrder};
use pbft_protocol::service::Service;
use pbft_storage::DiskError;

/// The reason why a replay does not give the cluster's state.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// The replicas signed another state at this checkpoint.
    #[error(
        "the replayed state differs from the checkpoint that the replicas signed at sequence number {0}. Most likely this program \
         executes differently from theirs: use the release that they ran. Otherwise the service is not deterministic, or this \
         machine's memory is faulty"
    )]
    Differs(SequenceNumber),
    /// Like [`Differs`](Self::Differs), after a batch for which no source has a commit certificate.
    #[error(
        "the replayed state differs from the checkpoint that the replicas signed at sequence number {0}. No source proves that all \
         batches before it were committed, so add further sources. If that does not help, use the release that the replicas ran"
    )]
    Uncommitted(SequenceNumber),
    /// Two valid certificates name different states.
    #[error(
        "the sources certify two different states at sequence number {0}, so copies of the replicas have run as a second cluster, \
         or more than f keys were stolen. Find out which sources are the real cluster's, and give only those"
    )]
    Forked(SequenceNumber),
    /// The batches need a newer version of the protocol or of the service.
    #[error("cannot replay the batches: {0}")]
    Version(ChangeError),
    /// The batch is not the next one.
    #[error(transparent)]
    OutOfOrder(#[from] OutOfOrder),
    /// The service could not read its state.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The service itself has failed (R40).
    #[error("cannot replay the batches: {0}")]
    Service(String),
}

impl From<ServiceFailure> for ReplayError {
    fn from(failure: ServiceFailure) -> Self {
        match failure {
            ServiceFailure::Disk(error) => Self::Disk(error),
            ServiceFailure::Service(cause) => Self::Service(cause),
        }
    }
}

/// Executes the next batch. Fails if `log`, which is of the authenticator's epoch, proves that the cluster reached another state.
pub(crate) fn replay_batch<S: Service>(
    executor: &mut BatchExecutor<S>,
    ordered: &Ordered,
    log: &CommitLog,
    authenticator: &Authenticator,
) -> Result<(), ReplayError> {
    executor.check_versions().map_err(ReplayError::Version)?;
    let replayed = executor.execute(ordered)?.checkpoint;
    check_service(executor)?;
    let certificate = sole_certificate(log, ordered.sequence, authenticator)?;
    // A cluster may be lost before any replica has journaled the certificate of its last checkpoint.
    let signed: Vec<Digest> = match &certificate {
        Some(certificate) => vec![certificate.digest],
        None => log.states_of_weak_quorums(ordered.sequence, authenticator),
    };
    if !signed.is_empty() && replayed.is_none_or(|state| !signed.contains(&state)) {
        return Err(ReplayError::Differs(ordered.sequence));
    }
    if let Some(certificate) = certificate {
        executor.stable(certificate);
    }
    Ok(())
}

/// A valid stable certificate for `sequence`, if the log has one. Fails if it has valid ones for different states.
pub(crate) fn sole_certificate(
    log: &CommitLog,
    sequence: SequenceNumber,
    authenticator: &Authenticator,
) -> Result<Option<Verified<StableCertificate>>, ReplayError> {
    let claimed = log.stable.get(&sequence).into_iter().flatten();
    let mut valid = claimed.filter_map(|certificate| authenticator.verify_stable(certificate.clone()).ok());
    let Some(first) = valid.next() else { return Ok(None) };
    if valid.any(|other| other.digest != first.digest) { Err(ReplayError::Forked(sequence)) } else { Ok(Some(first)) }
}
