//! Checks a backup offline.

use super::backup_file::{Extent, open};
use crate::error::Error;
use pbft_message::{Authenticator, Chain, Epoch, HandOff, ReplicaId};
use pbft_replica::verify_backup;
use std::path::Path;

/// A backup that is valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verified {
    /// Its extent.
    pub extent: Extent,
    /// The replicas whose signatures certify its state.
    pub signers: Vec<ReplicaId>,
}

/// Checks that a backup is intact, that a quorum certified its state and each of its batches, and that it passes [`check_epoch`].
pub fn verify(backup: &Path, known: &Chain, min_epoch: Option<Epoch>) -> Result<Verified, Error> {
    let authenticator = Authenticator::new(known.head().genesis().clone());
    let contents = verify_backup(open(backup)?, &authenticator)?;
    check_epoch(contents.hand_offs(), known, min_epoch)?;
    let checkpoints = contents.certificate().into_iter().flat_map(|stable| &stable.checkpoints);
    let signers = checkpoints.map(|(signer, _)| *signer).collect();
    Ok(Verified { extent: Extent::of(&contents), signers })
}

/// Refuses a backup whose hand-offs contradict the `known` ones, or end before `min_epoch`. By default, the epochs are refused in
/// which `known` shows more than f replicas' keys to be retired.
pub fn check_epoch(hand_offs: &[HandOff], known: &Chain, min_epoch: Option<Epoch>) -> Result<(), Error> {
    known.extend(hand_offs).map_err(Error::OtherHandOffs)?;
    let epoch = Epoch(hand_offs.len() as u64);
    let required = min_epoch.unwrap_or_else(|| known.oldest_trusted_epoch());
    if epoch < required { Err(Error::OldEpoch { epoch, required }) } else { Ok(()) }
}
