//! Collects the proposals that operators have posted at the replicas (R36). Nothing that a replica says is trusted.

use pbft_client::Client;
use pbft_crypto::Digest;
use pbft_message::{Board, BoardContext, Configuration, PendingChange, Posting, ReplicaId, Revisions};
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

/// The unverified postings of each replica that answered.
pub struct Postings(pub BTreeMap<ReplicaId, Vec<Posting>>);

impl Postings {
    /// Asks all replicas, for at most `time`.
    pub async fn fetch(client: &Client, time: Duration) -> Self {
        Self(client.postings(None, time).await)
    }

    /// The verified changes, by id. A faulty replica can add changes of an earlier revision.
    pub fn pending(&self, configuration: &Configuration) -> BTreeMap<Digest, PendingChange> {
        let context = BoardContext { configuration, revisions: Revisions::default(), now: wall_clock() };
        let mut board = Board::default();
        for postings in self.0.values() {
            board.merge(postings.clone(), &context);
        }
        board.pending(&context)
    }

    /// The ids of the changes that f + 1 replicas list. This excludes those of an earlier revision without reading the current one.
    pub fn confirmed(&self, configuration: &Configuration) -> Vec<Digest> {
        let mut pending = self.pending(configuration);
        pending.retain(|_, pending| {
            let holders = self.0.values().filter(|postings| postings.iter().any(|posting| posting.change == pending.change));
            holders.count() >= configuration.amended().weak_quorum()
        });
        pending.into_keys().collect()
    }
}

/// This machine's clock, in microseconds since 1970.
pub fn wall_clock() -> u64 {
    u64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::doctor::fixture::healthy;
    use pbft_crypto::SecretKey;
    use pbft_message::{Amendment, Approval, PostedChange};

    fn posting(change: &PostedChange, approvals: Vec<Approval>, author: &SecretKey) -> Posting {
        Posting::new(change.clone(), approvals, wall_clock(), |digest| Ok::<_, ()>(Approval::sign(digest, author))).unwrap()
    }

    #[test]
    fn r36_a_lying_replica_can_neither_add_nor_alter_a_proposal() {
        let configuration = Configuration::of_genesis(healthy().genesis);
        let [operator, replica] = [20, 1].map(|seed| SecretKey::from_seed(&[seed; 32]));
        let [change, other] =
            [1 << 20, 1 << 10].map(|bytes| PostedChange::Configuration(configuration.propose(Amendment::Quota { bytes })));
        let id = change.digest();
        let approval = Approval::sign(&id, &operator);
        let genuine = posting(&change, vec![approval], &operator);
        let invented = posting(&other, vec![Approval::sign(&other.digest(), &replica)], &replica);
        let mut impersonating = invented.clone();
        impersonating.author.operator = approval.operator;
        impersonating.approvals[0].operator = approval.operator;
        let forgeries = [
            invented,
            impersonating,
            Posting { change: other, ..genuine.clone() },
            Posting { time: genuine.time + 1, ..genuine.clone() },
            Posting { approvals: Vec::new(), time: genuine.time + 1, ..genuine.clone() },
            Posting { approvals: vec![approval, Approval::sign(&id, &replica)], ..genuine.clone() },
        ];
        let expected = BTreeMap::from([(id, PendingChange { change, approvals: vec![approval], expiry: genuine.expiry() })]);
        for forged in forgeries {
            // The liar's answer is merged first, or last.
            for liar in [0, 3] {
                let mut answers = Postings((0..4).map(|number| (ReplicaId(number), vec![genuine.clone()])).collect());
                answers.0.insert(ReplicaId(liar), vec![forged.clone()]);
                assert_eq!(answers.pending(&configuration), expected, "{forged:?}");
                assert_eq!(answers.confirmed(&configuration), [id]);
            }
        }
    }
}
