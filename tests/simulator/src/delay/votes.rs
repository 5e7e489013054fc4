//! The liars' votes. They keep a certificate for each COMMIT, because a VIEW-CHANGE that omits one would be evidence (R17).

use pbft_crypto::Signature;
use pbft_message::{
    Commit, CommitCertificate, Prepare, PreparedCertificate, ReplicaId, SequenceNumber, Signed, StableCertificate, View, ViewChange,
};
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Votes {
    prepares: BTreeMap<(View, SequenceNumber), BTreeMap<ReplicaId, Signature>>,
    prepared: BTreeMap<SequenceNumber, PreparedCertificate>,
    /// The latest COMMIT of each replica.
    commits: BTreeMap<SequenceNumber, BTreeMap<ReplicaId, Signed<Commit>>>,
}

impl Votes {
    pub fn is_first(&self, prepare: &Prepare) -> bool {
        !self.prepares.contains_key(&(prepare.view, prepare.sequence))
    }

    pub fn add_prepare(&mut self, prepare: &Signed<Prepare>) {
        self.prepares.entry((prepare.view, prepare.sequence)).or_default().insert(prepare.replica, prepare.signature());
    }

    pub fn add_commit(&mut self, commit: &Signed<Commit>) {
        self.commits.entry(commit.sequence).or_default().insert(commit.replica, commit.clone());
    }

    /// Keeps a certificate for the proposal of this PREPARE. Returns false if it cannot yet, or has done so before.
    pub fn try_prepare(&mut self, prepare: &Prepare, pre_prepare: Signature, quorum: usize) -> bool {
        let Prepare { view, sequence, digest, .. } = *prepare;
        let signatures = &self.prepares[&(view, sequence)];
        if signatures.len() + 1 < quorum || self.prepared.get(&sequence).is_some_and(|known| known.view >= view) {
            return false;
        }
        let prepares = signatures.iter().take(quorum - 1).map(|(replica, signature)| (*replica, *signature)).collect();
        self.prepared.insert(sequence, PreparedCertificate { view, sequence, digest, pre_prepare, prepares });
        true
    }

    pub fn certificate(&self, sequence: SequenceNumber, quorum: usize) -> Option<CommitCertificate> {
        let votes = self.commits.get(&sequence)?;
        let Commit { view, digest, .. } = **votes.values().next()?;
        let matching = votes.values().filter(|vote| vote.view == view).take(quorum);
        let commits: Vec<_> = matching.map(|vote| (vote.replica, vote.signature())).collect();
        (commits.len() == quorum).then_some(CommitCertificate { view, sequence, digest, commits })
    }

    pub fn view_change(&self, replica: ReplicaId, view: View, stable: Option<StableCertificate>) -> ViewChange {
        let low = stable.as_ref().map_or(SequenceNumber::GENESIS, |stable| stable.sequence);
        let above = self.prepared.range(low.next()..).map(|(_, certificate)| certificate);
        let prepared = above.filter(|certificate| certificate.view < view).cloned().collect();
        ViewChange { view, stable, prepared, replica }
    }
}
