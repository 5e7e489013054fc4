//! Finds where an epoch may end without executing its batches, so that a copied backup holds no void batch (R22).

use crate::committed_batch::CommittedBatch;
use pbft_message::{CheckpointState, ClusterAction, ClusterOperation, Configuration, Ready, Request, SequenceNumber};

/// Whether `state` is the last of the configuration's epoch. Only that state's digest covers a pending change.
pub(super) fn is_last_state(state: &CheckpointState, configuration: &Configuration) -> bool {
    state.epoch == configuration.epoch() && state.configuration != configuration.digest()
}

/// The first checkpoint at which a change in `batches` may end the epoch.
///
/// Only execution shows whether a change was refused. But no checkpoint beyond the end becomes stable, so an end below `stable`,
/// the epoch's newest stable checkpoint, is ruled out.
pub(super) fn possible_end(
    batches: &[CommittedBatch],
    stable: SequenceNumber,
    configuration: &Configuration,
) -> Option<SequenceNumber> {
    let interval = configuration.amended().parameters.checkpoint_interval;
    for batch in batches {
        let end = SequenceNumber(batch.certificate.sequence.0.checked_next_multiple_of(interval)?);
        let mut requests = batch.body.iter().flat_map(|body| body.requests());
        if end >= stable && requests.any(|request| is_ready_change(request, configuration)) {
            return Some(end);
        }
    }
    None
}

/// Any client can submit a change, but it has an effect only as its request's sole operation, and with a quorum's READY signatures.
fn is_ready_change(request: &Request, configuration: &Configuration) -> bool {
    if request.operations.len() != 1 {
        return false;
    }
    let operation = request.operations.each().next().and_then(ClusterOperation::decode);
    let Some(ClusterOperation::Apply { action, ready }) = operation else { return false };
    matches!(action, ClusterAction::Change(_)) && Ready::check_quorum(&action, &ready, configuration).is_ok()
}
