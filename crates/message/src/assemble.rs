//! `Verified` values derived without new signature checks: certificates from verified votes, and parts of verified messages.

use crate::{
    Batch, Checkpoint, Commit, CommitCertificate, Genesis, NewView, PrePrepare, Prepare, PreparedCertificate, ReplicaId, Request,
    SignatureList, Signed, StableCertificate, Verified, ViewChange,
};

impl Verified<PreparedCertificate> {
    /// Builds the prepared certificate for a pre-prepare, if enough prepares match it (R5).
    pub fn assemble<'a>(
        header: &Verified<Signed<PrePrepare>>,
        prepares: impl IntoIterator<Item = &'a Verified<Signed<Prepare>>>,
        genesis: &Genesis,
    ) -> Option<Self> {
        let PrePrepare { view, sequence, digest, replica: primary } = ***header;
        let matching = prepares.into_iter().filter(|prepare| {
            (prepare.view, prepare.sequence, prepare.digest) == (view, sequence, digest) && prepare.replica != primary
        });
        let backups = genesis.quorum().saturating_sub(1);
        let prepares = signatures(matching.map(|prepare| (prepare.replica, prepare.signature())), backups)?;
        Some(Self::new(PreparedCertificate { view, sequence, digest, pre_prepare: header.signature(), prepares }))
    }
}

impl Verified<CommitCertificate> {
    /// Builds a commit certificate, if a quorum of commits matches `vote` (R6).
    pub fn assemble<'a>(
        vote: &Commit,
        commits: impl IntoIterator<Item = &'a Verified<Signed<Commit>>>,
        genesis: &Genesis,
    ) -> Option<Self> {
        let Commit { view, sequence, digest, .. } = *vote;
        let matching =
            commits.into_iter().filter(|commit| (commit.view, commit.sequence, commit.digest) == (view, sequence, digest));
        let commits = signatures(matching.map(|commit| (commit.replica, commit.signature())), genesis.quorum())?;
        Some(Self::new(CommitCertificate { view, sequence, digest, commits }))
    }

    /// Builds a fast certificate, if the epoch has the fast path and every replica's prepare matches `header` (R31).
    pub fn assemble_fast<'a>(
        header: &PrePrepare,
        prepares: impl IntoIterator<Item = &'a Verified<Signed<Prepare>>>,
        genesis: &Genesis,
    ) -> Option<Self> {
        let PrePrepare { view, sequence, digest, .. } = *header;
        let matching = prepares.into_iter().filter(|vote| (vote.view, vote.sequence, vote.digest) == (view, sequence, digest));
        let commits = signatures(matching.map(|vote| (vote.replica, vote.signature())), genesis.fast_quorum()?)?;
        Some(Self::new(CommitCertificate { view, sequence, digest, commits }))
    }
}

impl Verified<StableCertificate> {
    /// Builds a stable certificate, if a quorum of checkpoint messages matches `vote` (R9).
    pub fn assemble<'a>(
        vote: &Checkpoint,
        checkpoints: impl IntoIterator<Item = &'a Verified<Signed<Checkpoint>>>,
        genesis: &Genesis,
    ) -> Option<Self> {
        let Checkpoint { sequence, digest, .. } = *vote;
        let matching = checkpoints.into_iter().filter(|other| (other.sequence, other.digest) == (sequence, digest));
        let checkpoints = signatures(matching.map(|other| (other.replica, other.signature())), genesis.quorum())?;
        Some(Self::new(StableCertificate { sequence, digest, checkpoints }))
    }
}

/// The signatures of the `count` lowest distinct signers, in order. `None` if there are fewer.
fn signatures(votes: impl Iterator<Item = (ReplicaId, pbft_crypto::Signature)>, count: usize) -> Option<SignatureList> {
    let distinct: std::collections::BTreeMap<_, _> = votes.collect();
    (distinct.len() >= count).then(|| distinct.into_iter().take(count).collect())
}

impl Verified<Signed<ViewChange>> {
    /// The stable certificate, which was verified as part of this message.
    pub fn stable(&self) -> Option<Verified<StableCertificate>> {
        self.stable.clone().map(Verified::new)
    }
}

impl Verified<Signed<NewView>> {
    /// The view changes, which were verified as part of this message.
    pub fn view_changes(&self) -> impl Iterator<Item = Verified<Signed<ViewChange>>> {
        self.view_changes.iter().cloned().map(Verified::new)
    }

    /// The pre-prepares, which were verified as part of this message.
    pub fn pre_prepares(&self) -> impl Iterator<Item = Verified<Signed<PrePrepare>>> {
        self.pre_prepares.iter().cloned().map(Verified::new)
    }
}

impl Verified<Batch> {
    /// Copies of the verified requests. They own their bytes, so they do not keep the batch in memory.
    pub fn verified_requests(&self) -> impl Iterator<Item = Verified<Signed<Request>>> {
        (**self).requests().iter().map(|request| Verified::new(request.detached()))
    }
}
