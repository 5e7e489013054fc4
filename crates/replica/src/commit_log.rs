//! Finds the committed batches among a journal's records, for replay outside the agreement core.

use crate::committed_batch::CommittedBatch;
use pbft_crypto::Digest;
use pbft_message::{
    Authenticator, Batch, Chain, Checkpoint, CommitCertificate, Epoch, Message, NULL_DIGEST, PreparedCertificate, Proposal,
    ReplicaId, SequenceNumber, SignatureList, Signed, StableCertificate, Verified, VerifiedMessage, View,
};
use pbft_protocol::agreement::Record;
use pbft_protocol::execution::Ordered;
use std::collections::{BTreeMap, BTreeSet};

/// The number of batches whose commit certificates are verified together.
const BATCHES_AHEAD: usize = 256;

/// Removes the checkpoints that the operator has withdrawn from the records of one journal (R9).
///
/// A withdrawal does not name its replica, so this must be done before the records are merged with those of another journal.
pub fn without_withdrawn(journal: Vec<Record>) -> Vec<Record> {
    let mut kept = Vec::with_capacity(journal.len());
    for record in journal {
        if let Record::Withdrawn(last) = record {
            kept.retain(|earlier| !matches!(earlier, Record::Checkpoint(own) if own.sequence <= last));
        }
        kept.push(record);
    }
    kept
}

/// Returns the valid ones of bodies and certificates. Many signatures of the same keys cost far less together than one by one.
fn verify_together(messages: Vec<Message>, authenticator: &Authenticator) -> impl Iterator<Item = VerifiedMessage> + use<> {
    // These messages are valid from any sender.
    let messages = messages.into_iter().map(|message| (ReplicaId(0), message)).collect();
    authenticator.verify_messages(messages).into_iter().flatten()
}

/// The bodies and certificates that a journal holds from one epoch.
#[derive(Default)]
pub struct CommitLog {
    bodies: BTreeMap<Digest, Verified<Batch>>,
    pub committed: BTreeMap<SequenceNumber, Vec<CommitCertificate>>,
    /// A valid one of the certificates in `committed`, for the batches that are likely to be taken next.
    verified_ahead: BTreeMap<SequenceNumber, Verified<CommitCertificate>>,
    prepared: BTreeMap<SequenceNumber, Vec<PreparedCertificate>>,
    pub stable: BTreeMap<SequenceNumber, Vec<StableCertificate>>,
    checkpoints: BTreeMap<SequenceNumber, Vec<Signed<Checkpoint>>>,
}

impl CommitLog {
    pub fn new<'a>(records: impl Iterator<Item = &'a Record>, authenticator: &Authenticator) -> Self {
        let mut log = Self::default();
        let mut bodies = Vec::new();
        for record in records {
            match record {
                Record::Body(body) => bodies.push(Message::Body(body.clone())),
                Record::Committed(certificate) => log.committed.entry(certificate.sequence).or_default().push(certificate.clone()),
                Record::Stable(certificate) => log.stable.entry(certificate.sequence).or_default().push(certificate.clone()),
                Record::Checkpoint(vote) => log.checkpoints.entry(vote.sequence).or_default().push(vote.clone()),
                Record::Prepared(certificate) => log.prepared.entry(certificate.sequence).or_default().push(certificate.clone()),
                _ => {}
            }
        }
        for body in verify_together(bodies, authenticator) {
            if let VerifiedMessage::Body(Proposal::Valid(batch)) = body {
                log.bodies.insert(batch.digest(), batch);
            }
        }
        log
    }

    /// Adds the certificate of the last state of `epoch`, if `chain` has the hand-off that ends it.
    pub fn with_end_of(mut self, epoch: Epoch, chain: &Chain) -> Self {
        if let Some(hand_off) = chain.since(epoch).first() {
            self.stable.entry(hand_off.end()).or_default().push(hand_off.certificate.clone());
        }
        self
    }

    /// The states at `sequence` for which f + 1 replicas, and so a correct one, have signed a checkpoint.
    pub fn states_of_weak_quorums(&self, sequence: SequenceNumber, authenticator: &Authenticator) -> Vec<Digest> {
        let mut signers: BTreeMap<Digest, BTreeSet<ReplicaId>> = BTreeMap::new();
        for vote in self.checkpoints.get(&sequence).into_iter().flatten() {
            if authenticator.verify_signed(vote.clone()).is_ok() {
                signers.entry(vote.digest).or_default().insert(vote.replica);
            }
        }
        signers.retain(|_, signers| signers.len() >= authenticator.genesis().weak_quorum());
        signers.into_keys().collect()
    }

    /// Removes the batch at `sequence`. Returns it if the log has its body and a valid certificate.
    pub fn take_batch(&mut self, sequence: SequenceNumber, authenticator: &Authenticator) -> Option<CommittedBatch> {
        if self.committed.contains_key(&sequence) && !self.verified_ahead.contains_key(&sequence) {
            self.verify_ahead(sequence, authenticator);
        }
        self.committed.remove(&sequence)?;
        let certificate = self.verified_ahead.remove(&sequence)?;
        let body = self.bodies.get(&certificate.digest).cloned();
        (body.is_some() || certificate.digest == NULL_DIGEST).then_some(CommittedBatch { certificate, body })
    }

    fn verify_ahead(&mut self, from: SequenceNumber, authenticator: &Authenticator) {
        let certificates = self.committed.range(from..).take(BATCHES_AHEAD).flat_map(|(_, certificates)| certificates);
        let messages = certificates.cloned().map(Message::Certified).collect();
        for message in verify_together(messages, authenticator) {
            if let VerifiedMessage::Committed { certificate, .. } = message {
                self.verified_ahead.entry(certificate.sequence).or_insert(certificate);
            }
        }
    }

    /// Whether the log has a valid commit certificate for `sequence`.
    pub fn is_committed(&self, sequence: SequenceNumber, authenticator: &Authenticator) -> bool {
        self.committed.get(&sequence).into_iter().flatten().any(|one| authenticator.verify_committed(one.clone()).is_ok())
    }

    /// The batch that prepared at `sequence` in the highest view, or else a `candidate` from a later view, if the log has its body.
    pub fn prepared_batch(
        &self,
        sequence: SequenceNumber,
        candidate: Option<(View, Digest)>,
        authenticator: &Authenticator,
    ) -> Option<Ordered> {
        let valid =
            self.prepared.get(&sequence).into_iter().flatten().filter(|one| authenticator.verify_prepared((*one).clone()).is_ok());
        // Of equal views the last wins, which is a certificate's (R32).
        let (_, digest) = candidate.into_iter().chain(valid.map(|one| (one.view, one.digest))).max_by_key(|(view, _)| *view)?;
        let body = self.bodies.get(&digest).cloned();
        (body.is_some() || digest == NULL_DIGEST).then_some(Ordered { view: View(0), sequence, body })
    }

    /// Whether a valid certificate above `sequence` holds a commit or a checkpoint of `replica`.
    pub fn has_vote_above(&self, replica: ReplicaId, sequence: SequenceNumber, authenticator: &Authenticator) -> bool {
        let has_signed = |signatures: &SignatureList| signatures.iter().any(|(signer, _)| *signer == replica);
        let mut committed = self.committed_above(sequence).filter(|one| !one.is_fast(authenticator.genesis()));
        let mut stable = self.stable.range(sequence.next()..).flat_map(|(_, certificates)| certificates);
        committed.any(|one| has_signed(&one.commits) && authenticator.verify_committed(one.clone()).is_ok())
            || stable.any(|one| has_signed(&one.checkpoints) && authenticator.verify_stable(one.clone()).is_ok())
    }

    /// Whether a valid fast certificate, which holds a prepare of every replica, lies above `sequence`.
    pub fn has_fast_commit_above(&self, sequence: SequenceNumber, authenticator: &Authenticator) -> bool {
        self.committed_above(sequence)
            .any(|one| one.is_fast(authenticator.genesis()) && authenticator.verify_committed(one.clone()).is_ok())
    }

    fn committed_above(&self, sequence: SequenceNumber) -> impl Iterator<Item = &CommitCertificate> {
        self.committed.range(sequence.next()..).flat_map(|(_, certificates)| certificates)
    }

    /// The highest sequence number with a valid certificate of any kind.
    pub fn highest_certified(&self, authenticator: &Authenticator) -> SequenceNumber {
        let committed = self.committed.keys().copied().rfind(|sequence| self.is_committed(*sequence, authenticator));
        let prepared = self.prepared.values().flatten().rfind(|one| authenticator.verify_prepared((*one).clone()).is_ok());
        committed.max(prepared.map(|one| one.sequence)).unwrap_or_default().max(self.highest_stable(authenticator))
    }

    /// The highest sequence number with a valid stable certificate.
    pub fn highest_stable(&self, authenticator: &Authenticator) -> SequenceNumber {
        let stable = self.stable.values().flatten().rfind(|one| authenticator.verify_stable((*one).clone()).is_ok());
        stable.map(|one| one.sequence).unwrap_or_default()
    }
}
