//! Finds the batches that may have committed on the fast path, although no surviving journal holds their certificate (R32).

use pbft_crypto::Digest;
use pbft_message::{Authenticator, Prepare, ReplicaId, SequenceNumber, Signed, View};
use pbft_protocol::agreement::Record;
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

    /// The digest that `needed` replicas voted for most recently, with the highest view that so many reach.
    pub fn candidate(&self, sequence: SequenceNumber, needed: usize) -> Option<(View, Digest)> {
        let mut voters: BTreeMap<Digest, BTreeMap<ReplicaId, View>> = BTreeMap::new();
        for vote in self.prepares.get(&sequence)?.iter().filter_map(|vote| self.authenticator.verify_signed((*vote).clone()).ok()) {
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
    use pbft_message::{Genesis, ReplicaEntry};
    use std::sync::Arc;

    /// Each vote is a claimed signer, the key that signs, a view and a digest.
    fn candidate(protocol: u16, needed: usize, votes: &[(u8, u8, u64, u8)]) -> Option<(u64, u8)> {
        let key = |id| SecretKey::from_seed(&[id; 32]);
        let replicas = (0..4).map(|id| ReplicaEntry { signing_key: key(id).public(), transport_key: key(!id).public() }).collect();
        let (name, parameters, service, operators, clients) = Default::default();
        let mut genesis = Genesis { name, test_network: true, parameters, service, replicas, operators, clients };
        genesis.set_protocol_version(protocol);
        let (authenticator, sequence) = (Authenticator::new(Arc::new(genesis)), SequenceNumber(1));
        let record = |&(claimed, signer, view, digest): &(u8, u8, u64, u8)| {
            let replica = ReplicaId(claimed.into());
            let vote = Prepare { view: View(view), sequence, digest: Digest::from_bytes([digest; 32]), replica };
            Record::Prepare(authenticator.signer(replica, key(signer)).sign(vote).into_inner())
        };
        let records: Vec<_> = votes.iter().map(record).collect();
        let found = SalvagedVotes::new(records.iter(), &authenticator).candidate(sequence, needed);
        found.map(|(view, digest)| (view.0, digest.as_bytes()[0]))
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
