//! Computes the proposals that a new view must start with (R12, R32).

use crate::{NULL_DIGEST, PreparedCertificate, SequenceNumber, StableCertificate, ViewChange};
use pbft_crypto::Digest;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The starting point of a new view. It depends only on the view changes, so every replica computes the same plan (R12).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewViewPlan<'a> {
    /// The certificate for `min`, or `None` at genesis.
    stable: Option<&'a StableCertificate>,
    /// The highest stable checkpoint in the view changes (min-s in the PBFT paper).
    pub min: SequenceNumber,
    /// The highest sequence number in `prepared`, at least `min` (max-s in the paper).
    pub max: SequenceNumber,
    /// The entry that decides each sequence number above `min`: the certificate from the highest view, or a later candidate.
    pub prepared: BTreeMap<SequenceNumber, &'a PreparedCertificate>,
}

/// Two certificates for one view and sequence number have different digests, so more than f replicas are faulty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("two prepared certificates of one view contradict each other at {sequence}: more than f replicas are faulty")]
pub struct TooManyFaults {
    /// The sequence number of the conflict.
    pub sequence: SequenceNumber,
}

impl<'a> NewViewPlan<'a> {
    /// Computes the plan from all the view changes of a new-view.
    pub fn of(view_changes: impl IntoIterator<Item = &'a ViewChange> + Clone) -> Result<Self, TooManyFaults> {
        let stable =
            view_changes.clone().into_iter().filter_map(|change| change.stable.as_ref()).max_by_key(|stable| stable.sequence);
        let min = stable.map_or(SequenceNumber::GENESIS, |stable| stable.sequence);
        let mut prepared: BTreeMap<SequenceNumber, &PreparedCertificate> = BTreeMap::new();
        for certificate in view_changes.clone().into_iter().flat_map(ViewChange::certificates) {
            if certificate.sequence <= min {
                continue;
            }
            let best = prepared.entry(certificate.sequence).or_insert(certificate);
            if certificate.view == best.view && certificate.digest != best.digest {
                return Err(TooManyFaults { sequence: certificate.sequence });
            }
            if certificate.view > best.view {
                *best = certificate;
            }
        }
        let quorum = view_changes.clone().into_iter().count();
        for candidate in Self::candidates(view_changes, quorum, min) {
            // Within one view, a certificate wins: an equivocating primary may have split the votes.
            if prepared.get(&candidate.sequence).is_none_or(|certificate| candidate.view > certificate.view) {
                prepared.insert(candidate.sequence, candidate);
            }
        }
        let max = prepared.last_key_value().map_or(min, |(sequence, _)| *sequence);
        Ok(Self { stable, min, max, prepared })
    }

    /// The batches above `low` that may have committed on the fast path, because a majority of a quorum reports a vote for them
    /// (R32). Each has the highest view that such a majority reaches, so faulty replicas cannot raise it beyond a correct one's.
    pub fn candidates(
        view_changes: impl IntoIterator<Item = &'a ViewChange>,
        quorum: usize,
        low: SequenceNumber,
    ) -> impl Iterator<Item = &'a PreparedCertificate> {
        let mut reports: BTreeMap<(SequenceNumber, Digest), Vec<&PreparedCertificate>> = BTreeMap::new();
        for vote in view_changes.into_iter().flat_map(ViewChange::votes).filter(|vote| vote.sequence > low) {
            reports.entry((vote.sequence, vote.digest)).or_default().push(vote);
        }
        reports.into_values().filter_map(move |mut votes| {
            votes.sort_by_key(|vote| Reverse(vote.view));
            votes.get(quorum / 2).copied()
        })
    }

    /// The digest to propose at each sequence number in (`min`, `max`]. Gaps get the null request.
    pub fn proposals(&self) -> impl Iterator<Item = (SequenceNumber, Digest)> {
        let first = self.min.next().0;
        (first..=self.max.0)
            .map(SequenceNumber)
            .map(|sequence| (sequence, self.prepared.get(&sequence).map_or(NULL_DIGEST, |certificate| certificate.digest)))
    }
}
