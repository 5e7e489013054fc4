//! Recognises a command that repeats an earlier change, so that it is safe to run again after an unknown outcome.
//!
//! The hand-offs list every change, so most repeats can be recognised from any home. The exception is a removal by id: ids move
//! down, so the same words can also ask for the removal of the next replica.

use crate::changes::error::Error;
use pbft_crypto::Digest;
use pbft_message::{Amendment, Chain, Change, Configuration, ReplicaId};
use pbft_os::{create_directory, sync_directory};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

/// The change that a command asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intent {
    /// A new change.
    Make(Amendment),
    /// Nothing, because this earlier change has done it.
    Done(Change),
}

impl Intent {
    /// An amendment is a repeat if the cluster has made the same one, and no later change has undone it.
    pub fn of(amendment: Amendment, chain: &Chain) -> Self {
        match newest_change(chain, |change| change.amendment == amendment) {
            Some(change) if is_in_effect(&amendment, chain.head()) => Self::Done(change.clone()),
            _ => Self::Make(amendment),
        }
    }

    /// Decides what `member remove ID` means. If it may be a repeat, it never removes another replica.
    pub(super) fn of_removal(replica: ReplicaId, chain: &Chain, removals: &Removals) -> Result<Self, Error> {
        let amendment = Amendment::RemoveReplica { replica };
        removals.check_id(&amendment, chain)?;
        let Some(earlier) = newest_change(chain, |change| change.amendment == amendment) else { return Ok(Self::Make(amendment)) };
        let Some(holder) = chain.head().amended().replica(replica).map(|entry| entry.signing_key) else {
            return Ok(Self::Done(earlier.clone()));
        };
        let digest = earlier.digest();
        if removals.stage(digest) == Some(Stage::Sent) && digest == chain.head().digest() {
            return Ok(Self::Done(earlier.clone()));
        }
        Err(Error::AlreadyRemoved { replica, epoch: earlier.epoch.0.saturating_add(1), holder })
    }
}

fn is_in_effect(amendment: &Amendment, current: &Configuration) -> bool {
    match amendment {
        Amendment::AddReplica { keys, .. } | Amendment::ReplaceReplica { keys, .. } => current.amended().replicas.contains(keys),
        Amendment::Operators { add, threshold, .. } => {
            *threshold == current.threshold() && add.iter().all(|entry| current.is_operator(entry.signing_key))
        }
        Amendment::Parameters(parameters) => *parameters == current.amended().parameters,
        Amendment::Versions { protocol, service } => {
            (*protocol, *service) == (current.protocol_version(), current.service_version())
        }
        Amendment::Quota { bytes } => *bytes == current.service_settings().quota_bytes,
        _ => false,
    }
}

/// The newest change in the chain that `matches` accepts.
pub fn newest_change(chain: &Chain, matches: impl Fn(&Change) -> bool) -> Option<&Change> {
    chain.hand_offs().iter().rev().map(|hand_off| &hand_off.change.change).find(|change| matches(change))
}

/// The progress of a home's command with a removal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The command began to submit it.
    Sent,
    /// The command told its user that it is done, so a further command is not a retry.
    Reported,
}

/// A home's record of the removals and replacements that it has submitted: an empty file for each stage.
pub struct Removals {
    folder: PathBuf,
}

impl Removals {
    /// The record in a client's home.
    pub fn in_home(home: &Path) -> Self {
        Self { folder: home.join("removals") }
    }

    /// Refuses an amendment that names its replica by id, if this home has sent the same one in vain and another change has since
    /// given that id to another replica.
    pub(super) fn check_id(&self, amendment: &Amendment, chain: &Chain) -> Result<(), Error> {
        let Some(replica) = amendment.leaver() else { return Ok(()) };
        // Attempts before the last one that took effect no longer matter.
        let made_here = newest_change(chain, |made| made.amendment == *amendment && self.stage(made.digest()).is_some());
        let was_sent_in_vain = |earlier: &&Configuration| {
            made_here.is_none_or(|made| made.epoch < earlier.epoch())
                && self.stage(earlier.propose(amendment.clone()).digest()) == Some(Stage::Sent)
        };
        let attempts = chain.head().history().filter(was_sent_in_vain);
        let mut meant = attempts.filter_map(|earlier| Some(earlier.amended().replica(replica)?.signing_key));
        let Some(key) = meant.find(|key| chain.head().replica_with(*key) != Some(replica)) else { return Ok(()) };
        Err(Error::ReplicaMoved { replica, key, now: chain.head().replica_with(key) })
    }

    /// Records the stage of a change, if it removes or replaces a replica.
    pub fn record(&self, change: &Change, stage: Stage) {
        if change.amendment.leaver().is_some() {
            // Without the record, a repeat is refused instead of being reported as done.
            let _ = self.create(change.digest(), stage);
        }
    }

    fn create(&self, change: Digest, stage: Stage) -> io::Result<()> {
        create_directory(&self.folder)?;
        File::create(self.file(change, stage))?;
        sync_directory(&self.folder)
    }

    fn stage(&self, change: Digest) -> Option<Stage> {
        [Stage::Reported, Stage::Sent].into_iter().find(|stage| self.file(change, *stage).exists())
    }

    fn file(&self, change: Digest, stage: Stage) -> PathBuf {
        self.folder.join(format!("{change}.{}", if stage == Stage::Sent { "sent" } else { "reported" }))
    }
}
