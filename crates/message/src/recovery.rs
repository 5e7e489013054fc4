//! Recovery responses: peers show a restarted replica its own earlier votes, so that it can detect a lost journal (R16).

use crate::{Checkpoint, Commit, NewView, PrePrepare, Prepare, ReplicaId, Signed, StableCertificate, ViewChange};
use serde::{Deserialize, Serialize};

/// The highest message of each kind that a peer holds from one replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Votes {
    /// The highest pre-prepare, by view and then sequence number.
    pub pre_prepare: Option<Signed<PrePrepare>>,
    /// The highest prepare, by view and then sequence number.
    pub prepare: Option<Signed<Prepare>>,
    /// The highest commit, by view and then sequence number.
    pub commit: Option<Signed<Commit>>,
    /// The checkpoint with the highest sequence number.
    pub checkpoint: Option<Signed<Checkpoint>>,
    /// The view change with the highest view.
    pub view_change: Option<Signed<ViewChange>>,
    /// The new-view with the highest view.
    pub new_view: Option<Signed<NewView>>,
}

/// A peer's answer to the status of a recovering replica (R16).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryResponse {
    /// The nonce from [`Status::asks`](crate::Status::asks). It lets the receiver ignore responses to an earlier restart.
    pub asked: u64,
    /// The receiver's own votes.
    pub votes: Votes,
}

impl Votes {
    /// Keeps the pre-prepare if it is the highest so far.
    pub fn note_pre_prepare(&mut self, header: &Signed<PrePrepare>) {
        keep_higher(&mut self.pre_prepare, header, |header| (header.view, header.sequence));
    }

    /// Keeps the prepare if it is the highest so far.
    pub fn note_prepare(&mut self, prepare: &Signed<Prepare>) {
        keep_higher(&mut self.prepare, prepare, |prepare| (prepare.view, prepare.sequence));
    }

    /// Keeps the commit if it is the highest so far.
    pub fn note_commit(&mut self, commit: &Signed<Commit>) {
        keep_higher(&mut self.commit, commit, |commit| (commit.view, commit.sequence));
    }

    /// Keeps the checkpoint if it is the highest so far.
    pub fn note_checkpoint(&mut self, checkpoint: &Signed<Checkpoint>) {
        keep_higher(&mut self.checkpoint, checkpoint, |checkpoint| checkpoint.sequence);
    }

    /// Keeps the view change if it is the highest so far.
    pub fn note_view_change(&mut self, change: &Signed<ViewChange>) {
        keep_higher(&mut self.view_change, change, |change| change.view);
    }

    /// Keeps the new-view if it is the highest so far.
    pub fn note_new_view(&mut self, new_view: &Signed<NewView>) {
        keep_higher(&mut self.new_view, new_view, |new_view| new_view.view);
    }
}

fn keep_higher<T: Clone, R: Ord>(known: &mut Option<Signed<T>>, offered: &Signed<T>, rank: impl Fn(&T) -> R) {
    if known.as_ref().is_none_or(|known| rank(known) < rank(offered)) {
        *known = Some(offered.clone());
    }
}

impl StableCertificate {
    /// The checkpoint message of `replica`, if it is a signer.
    pub fn checkpoint_of(&self, replica: ReplicaId) -> Option<Signed<Checkpoint>> {
        let signature = self.checkpoints.iter().find(|(signer, _)| *signer == replica).map(|(_, signature)| *signature)?;
        let Self { sequence, digest, .. } = *self;
        Some(Signed::from_parts(Checkpoint { sequence, digest, replica }, signature))
    }
}
