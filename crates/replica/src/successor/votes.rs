//! Finds the batches that may have committed on the fast path, although no surviving journal holds their certificate (R32).

use crate::commit_log::CommitLog;
use pbft_crypto::Digest;
use pbft_message::{Authenticator, Prepare, ReplicaId, SequenceNumber, Signed, View};
use pbft_protocol::agreement::Record;
use pbft_protocol::execution::Ordered;
use std::collections::BTreeMap;

/// The prepares that the sources hold from one epoch. There are none unless it has the fast path.
pub struct SalvagedVotes<'a> {
    prepares: BTreeMap<SequenceNumber, Vec<&'a Signed<Prepare>>>,
    authenticator: &'a Authenticator,
}

impl<'a> SalvagedVotes<'a> {
    pub fn new(records: impl Iterator<Item = &'a Record>, authenticator: &'a Authenticator) -> Self {
        let genesis = authenticator.genesis();
        let mut prepares: BTreeMap<SequenceNumber, Vec<&Signed<Prepare>>> = BTreeMap::new();
        for record in records.filter(|_| genesis.has_fast_path()) {
            if let Record::Prepare(prepare) = record {
                prepares.entry(prepare.sequence).or_default().push(prepare);
            }
        }
        Self { prepares, authenticator }
    }

    /// The batch that a view change would choose from these votes and the prepared certificates in `log`. `counted` are the replicas
    /// about whose journals there is no doubt.
    pub fn choose_batch(&self, log: &CommitLog, sequence: SequenceNumber, counted: &[ReplicaId]) -> Option<Ordered> {
        let choose = |candidate: Option<(View, Digest)>| log.prepared_batch(sequence, candidate, self.authenticator);
        let weak_quorum = self.authenticator.genesis().weak_quorum();
        // Fewer than f + 1 votes may all be lies, so they are only the last resort.
        let unanimous = || choose(self.candidate(sequence, counted.len(), |voter| counted.contains(&voter)));
        choose(self.candidate(sequence, weak_quorum, |_| true)).or_else(|| unanimous().filter(|_| counted.len() < weak_quorum))
    }

    /// The digest that `needed` eligible replicas voted for most recently, with the highest view that so many reach.
    fn candidate(
        &self,
        sequence: SequenceNumber,
        needed: usize,
        is_eligible: impl Fn(ReplicaId) -> bool,
    ) -> Option<(View, Digest)> {
        let mut voters: BTreeMap<Digest, BTreeMap<ReplicaId, View>> = BTreeMap::new();
        let votes = self.prepares.get(&sequence)?.iter().filter(|vote| is_eligible(vote.replica));
        for vote in votes.filter_map(|vote| self.authenticator.verify_signed((*vote).clone()).ok()) {
            let highest = voters.entry(vote.digest).or_default().entry(vote.replica).or_default();
            *highest = vote.view.max(*highest);
        }
        let rank = |(digest, voters): (Digest, BTreeMap<ReplicaId, View>)| {
            let mut views: Vec<View> = voters.into_values().collect();
            views.sort_unstable();
            Some((*views.get(views.len().checked_sub(needed)?)?, digest))
        };
        voters.into_iter().filter_map(rank).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::SecretKey;
    use pbft_message::{CommitCertificate, NULL_DIGEST, PrePrepare, PreparedCertificate, ReplicaEntry};
    use pbft_samples::first_genesis;
    use std::sync::Arc;

    const ONE: SequenceNumber = SequenceNumber(1);

    /// A claimed signer, the key that signs, a view and a digest. Digest 0 is the null request's.
    type Vote = (u8, u8, u64, u8);

    fn key(id: u8) -> SecretKey {
        SecretKey::from_seed(&[id; 32])
    }

    fn authenticator(protocol: u16) -> Authenticator {
        let replicas = (0..4).map(|id| ReplicaEntry { signing_key: key(id).public(), transport_key: key(!id).public() }).collect();
        let mut genesis = first_genesis("test", replicas);
        genesis.set_protocol_version(protocol);
        Authenticator::new(Arc::new(genesis))
    }

    fn sign(authenticator: &Authenticator, (claimed, signer, view, digest): Vote) -> Signed<Prepare> {
        let replica = ReplicaId(claimed.into());
        let vote = Prepare { view: View(view), sequence: ONE, digest: Digest::from_bytes([digest; 32]), replica };
        authenticator.signer(replica, key(signer)).sign(vote).into_inner()
    }

    fn candidate(protocol: u16, needed: usize, votes: &[Vote]) -> Option<(u64, u8)> {
        let authenticator = authenticator(protocol);
        let records: Vec<_> = votes.iter().map(|vote| Record::Prepare(sign(&authenticator, *vote))).collect();
        let found = SalvagedVotes::new(records.iter(), &authenticator).candidate(ONE, needed, |_| true);
        found.map(|(view, digest)| (view.0, digest.as_bytes()[0]))
    }

    #[test]
    fn r32_a_single_vote_counts_only_from_the_only_trusted_journal_and_without_a_certificate() {
        let authenticator = authenticator(2);
        let recovers_null = |records: &[Record], counted: &[u32]| {
            let counted: Vec<_> = counted.iter().copied().map(ReplicaId).collect();
            let log = CommitLog::new(records.iter(), &authenticator);
            SalvagedVotes::new(records.iter(), &authenticator).choose_batch(&log, ONE, &counted).is_some()
        };
        let vote = |digest| Record::Prepare(sign(&authenticator, (3, 3, 50, digest)));
        assert_eq!([&[3][..], &[2], &[2, 3], &[]].map(|counted| recovers_null(&[vote(0)], counted)), [true, false, false, false]);
        assert!(recovers_null(&[Record::Prepare(sign(&authenticator, (2, 2, 0, 0))), vote(9)], &[2]));

        let (view, sequence, digest, replica) = (View(0), ONE, NULL_DIGEST, ReplicaId(0));
        let pre_prepare = authenticator.signer(replica, key(0)).sign(PrePrepare { view, sequence, digest, replica }).signature();
        let prepares = [1, 2].map(|id: u8| (ReplicaId(id.into()), sign(&authenticator, (id, id, 0, 0)).signature())).to_vec();
        let certificate = Record::Prepared(PreparedCertificate { view, sequence, digest, pre_prepare, prepares });
        assert!(recovers_null(&[certificate, vote(9)], &[3]));
    }

    #[test]
    fn r31_a_fast_certificate_commits_a_batch_for_backups_and_salvage_only_in_version_2() {
        for (protocol, is_valid) in [(1, false), (2, true)] {
            let authenticator = authenticator(protocol);
            let commits = (0..4).map(|id: u8| (ReplicaId(id.into()), sign(&authenticator, (id, id, 0, 0)).signature())).collect();
            let records = [Record::Committed(CommitCertificate { view: View(0), sequence: ONE, digest: NULL_DIGEST, commits })];
            let mut log = CommitLog::new(records.iter(), &authenticator);
            assert_eq!(log.has_fast_commit_above(SequenceNumber::GENESIS, &authenticator), is_valid);
            assert_eq!(log.take_batch(ONE, &authenticator).is_some(), is_valid);
        }
    }

    #[test]
    fn r32_a_candidate_needs_valid_votes_of_f_plus_one_replicas() {
        assert_eq!(candidate(2, 2, &[(0, 0, 3, 7), (1, 1, 5, 7)]), Some((3, 7)));
        assert_eq!(candidate(2, 2, &[(0, 0, 3, 7), (0, 0, 5, 7)]), None);
        assert_eq!(candidate(2, 2, &[(0, 0, 3, 7), (1, 0, 3, 7)]), None);
        assert_eq!(candidate(1, 2, &[(0, 0, 3, 7), (1, 1, 3, 7)]), None);
    }

    #[test]
    fn r32_one_liars_high_view_does_not_revive_an_abandoned_batch() {
        assert_eq!(candidate(2, 2, &[(0, 0, 0, 9), (2, 2, 50, 9), (0, 0, 1, 7), (1, 1, 1, 7)]), Some((1, 7)));
    }

    #[test]
    fn r32_a_single_journal_gives_its_last_vote() {
        assert_eq!(candidate(2, 1, &[(0, 0, 0, 9), (0, 0, 1, 7)]), Some((1, 7)));
    }
}
