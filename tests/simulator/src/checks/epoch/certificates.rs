//! Checks the prepared, commit and stable certificates that correct replicas use.

use super::Checker;
use crate::checks::invariant::Invariant;
use crate::checks::votes::VoteKind;
use pbft_crypto::Digest;
use pbft_message::{
    CommitCertificate, NULL_DIGEST, PreparedCertificate, ReplicaId, SequenceNumber, SignatureList, StableCertificate, View,
};

impl Checker {
    /// Checks that the signers are at least `min` distinct cluster members, and that the correct ones signed this vote.
    fn check_signers(
        &mut self,
        kind: VoteKind,
        (view, sequence, digest): (View, SequenceNumber, Digest),
        list: &SignatureList,
        min: usize,
    ) {
        let distinct = list.is_sorted_by(|one, other| one.0 < other.0);
        let members = list.iter().all(|(signer, _)| (signer.0 as usize) < self.replicas.len());
        self.expect(distinct && members && list.len() >= min, Invariant::CertificatesAreSound, || {
            let signers: Vec<ReplicaId> = list.iter().map(|(signer, _)| *signer).collect();
            format!("{kind:?} certificate of view {view} at {sequence} has the signers {signers:?}; {min} are needed")
        });
        for (signer, _) in list {
            self.check_signer(kind, signer.0, (view, sequence, digest));
        }
    }

    /// A liar's vote may carry an invalid signature. A certificate that includes it would be rejected by every peer.
    fn check_signatures(&mut self, valid: bool, kind: &str, sequence: SequenceNumber) {
        self.expect(valid, Invariant::CertificatesAreSound, || format!("the {kind} certificate at {sequence} does not verify"));
    }

    fn check_signer(&mut self, kind: VoteKind, signer: u32, (view, sequence, digest): (View, SequenceNumber, Digest)) {
        if !self.is_correct(signer) {
            return;
        }
        let signed = self.votes.get(&(signer, kind, view, sequence)) == Some(&digest);
        self.expect(signed, Invariant::CertificatesAreSound, || {
            format!(
                "a certificate names replica {signer}, who did not sign {kind:?} of {} in view {view} at {sequence}",
                digest.short()
            )
        });
    }

    pub(super) fn check_prepared(&mut self, certificate: &PreparedCertificate) {
        let PreparedCertificate { view, sequence, digest, prepares, .. } = certificate;
        let what = (*view, *sequence, *digest);
        let primary = self.genesis.primary(*view);
        self.check_signers(VoteKind::Prepare, what, prepares, self.genesis.quorum() - 1);
        self.check_signer(VoteKind::PrePrepare, primary.0, what);
        self.check_signatures(self.authenticator.verify_prepared(certificate.clone()).is_ok(), "prepared", *sequence);
        let primary_prepared = prepares.iter().any(|(signer, _)| *signer == primary);
        self.expect(!primary_prepared, Invariant::CertificatesAreSound, || {
            format!("the prepared certificate of view {view} at {sequence} counts a prepare of its primary {primary}")
        });
        let known = *self.prepared.entry((*sequence, *view)).or_insert(*digest);
        self.expect(known == *digest, Invariant::OnePreparedDigest, || {
            format!("both {} and {} were prepared in view {view} at {sequence}", known.short(), digest.short())
        });
    }

    /// The kind of the votes in a commit certificate, and the number that it needs (R6, R31).
    pub fn votes_needed_by(&self, certificate: &CommitCertificate) -> (VoteKind, usize) {
        let is_fast = self.has_fast_path() && certificate.commits.len() == self.replicas.len();
        if is_fast { (VoteKind::Prepare, self.replicas.len()) } else { (VoteKind::Commit, self.genesis.quorum()) }
    }

    pub(super) fn check_committed(&mut self, id: u32, certificate: &CommitCertificate) {
        let CommitCertificate { view, sequence, digest, commits } = certificate;
        let (kind, needed) = self.votes_needed_by(certificate);
        self.check_signers(kind, (*view, *sequence, *digest), commits, needed);
        self.check_signatures(self.authenticator.verify_committed(certificate.clone()).is_ok(), "commit", *sequence);
        self.agreed(id, *sequence, *digest);
        let lowest = self.committed_in.entry(*sequence).or_insert(*view);
        *lowest = (*lowest).min(*view);
        self.check_reproposed(*sequence, *digest);
    }

    pub(super) fn check_stable(&mut self, certificate: &StableCertificate) {
        let StableCertificate { sequence, digest, checkpoints } = certificate;
        if self.is_start(*sequence) {
            let is_same = self.chain().start_certificate().is_some_and(|start| start.digest == *digest);
            return self
                .expect(is_same, Invariant::OneChain, || format!("another state than the hand-off's is stable at {sequence}"));
        }
        self.check_signers(VoteKind::Checkpoint, (View(0), *sequence, *digest), checkpoints, self.genesis.quorum());
        self.check_signatures(self.authenticator.verify_stable(certificate.clone()).is_ok(), "stable", *sequence);
        let known = *self.stable.entry(*sequence).or_insert(*digest);
        self.expect(known == *digest, Invariant::StableWasComputed, || {
            format!("both {} and {} are stable at {sequence}", known.short(), digest.short())
        });
        let computed = checkpoints.iter().filter(|(signer, _)| self.is_correct(signer.0)).count();
        self.expect(computed >= self.genesis.weak_quorum(), Invariant::StableWasComputed, || {
            format!("only {computed} correct replicas computed the stable checkpoint at {sequence}")
        });
    }

    /// Checks that a committed batch is on the disks of enough correct replicas until it is stable (R13).
    pub(super) fn check_holders(&mut self, id: u32, sequence: SequenceNumber, digest: Digest) {
        let settled = self.replicas.iter().any(|replica| replica.correct && replica.low >= sequence);
        if settled || digest == NULL_DIGEST {
            return;
        }
        let holders = self.replicas.iter().filter(|replica| replica.correct && replica.durable.bodies.contains(&digest)).count();
        let liars = self.replicas.iter().filter(|replica| !replica.correct).count();
        let needed = self.genesis.quorum().saturating_sub(liars);
        self.expect(holders >= needed, Invariant::BodiesAreHeld, || {
            format!("replica {id} committed {sequence}, but only {holders} correct replicas hold its body; {needed} must")
        });
    }
}
