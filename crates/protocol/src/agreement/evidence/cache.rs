//! A cache of signed statements that are not in the log, kept only to be compared with their signers' later ones (R17).
//!
//! These are messages for other views, outside the watermarks, or received while the replica was not accepting any.

use pbft_message::{ReplicaId, Statement, VerifiedMessage};
use std::collections::{BTreeMap, VecDeque};

/// Maximum pre-prepares and votes cached per signer.
const MAX_VOTES: usize = 32;
/// Maximum view-changes and new-views cached per signer. These messages are larger.
const MAX_VIEW_MESSAGES: usize = 2;
/// Maximum statements cached per signer.
pub(crate) const MAX_CACHED_PER_REPLICA: usize = MAX_VOTES + MAX_VIEW_MESSAGES;

/// Each signer's cached statements, oldest first. The oldest is evicted first, so a flood displaces only its sender's entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct EquivocationCache(BTreeMap<ReplicaId, VecDeque<Statement>>);

impl EquivocationCache {
    /// Caches a statement, unless it is already cached.
    pub fn insert(&mut self, statement: Statement) {
        let known = self.0.entry(statement.key().signer).or_default();
        if known.contains(&statement) {
            return;
        }
        let is_large = is_view_message(&statement);
        let max = if is_large { MAX_VIEW_MESSAGES } else { MAX_VOTES };
        if known.iter().filter(|other| is_view_message(other) == is_large).count() >= max {
            let oldest = known.iter().position(|other| is_view_message(other) == is_large);
            oldest.and_then(|oldest| known.remove(oldest));
        }
        known.push_back(statement);
    }

    /// The cached statements of `signer`.
    pub fn by_signer(&self, signer: ReplicaId) -> impl Iterator<Item = &Statement> {
        self.0.get(&signer).into_iter().flatten()
    }

    /// The total number of cached statements.
    pub fn count(&self) -> usize {
        self.0.values().map(VecDeque::len).sum()
    }
}

const fn is_view_message(statement: &Statement) -> bool {
    matches!(statement, Statement::ViewChange(_) | Statement::NewView(_))
}

/// The signed statement in a message, if it is of a kind that can become evidence.
pub(crate) fn statement_of(message: &VerifiedMessage) -> Option<Statement> {
    match message {
        VerifiedMessage::PrePrepare { header, .. } => Some(Statement::PrePrepare((**header).clone())),
        VerifiedMessage::Prepare { prepare, .. } => Some(Statement::Prepare((**prepare).clone())),
        VerifiedMessage::Commit(commit) => Some(Statement::Commit((**commit).clone())),
        VerifiedMessage::ViewChange(change) => Some(Statement::ViewChange(Box::new((**change).clone()))),
        VerifiedMessage::NewView(new_view) => Some(Statement::NewView(Box::new((**new_view).clone()))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::{Digest, SecretKey};
    use pbft_message::{Commit, Domain, Epoch, NULL_DIGEST, SequenceNumber, Signer, View, ViewChange};

    fn signer(replica: u8) -> Signer {
        let domain = Domain { cluster: Digest::ZERO, epoch: Epoch(0) };
        Signer::new(ReplicaId(replica.into()), domain, SecretKey::from_seed(&[replica; 32]))
    }

    fn vote(replica: u8, sequence: usize) -> Statement {
        let sequence = SequenceNumber(sequence as u64);
        let commit = Commit { view: View(0), sequence, digest: NULL_DIGEST, replica: ReplicaId(replica.into()) };
        Statement::Commit((*signer(replica).sign(commit)).clone())
    }

    fn change(replica: u8, view: u64) -> Statement {
        let change = ViewChange { view: View(view), stable: None, prepared: Vec::new(), replica: ReplicaId(replica.into()) };
        Statement::ViewChange(Box::new((*signer(replica).sign(change)).clone()))
    }

    #[test]
    fn r19_the_oldest_statement_of_each_signer_and_kind_is_evicted_first() {
        let mut cache = EquivocationCache::default();
        let votes: Vec<Statement> = (0..=MAX_VOTES).map(|sequence| vote(1, sequence)).collect();
        let changes: Vec<Statement> = (0..=MAX_VIEW_MESSAGES as u64).map(|view| change(1, view)).collect();
        cache.insert(vote(2, 0));
        votes.iter().take(MAX_VOTES).chain(&changes).cloned().for_each(|statement| cache.insert(statement));
        let known: Vec<Statement> = votes.iter().take(MAX_VOTES).chain(&changes[1..]).cloned().collect();
        assert!(cache.by_signer(ReplicaId(1)).eq(&known), "an excess view-change evicts the oldest view-change");
        votes.iter().take(MAX_VOTES).cloned().for_each(|statement| cache.insert(statement));
        assert!(cache.by_signer(ReplicaId(1)).eq(&known), "a duplicate evicts nothing");
        cache.insert(votes[MAX_VOTES].clone());
        let newest = votes[1..MAX_VOTES].iter().chain(&changes[1..]).chain(&votes[MAX_VOTES..]);
        assert!(cache.by_signer(ReplicaId(1)).eq(newest), "a vote does not evict a view-change");
        assert_eq!(cache.count(), MAX_CACHED_PER_REPLICA + 1, "a signer does not evict another signer's statements");
    }
}
