//! The batch bodies in memory, by digest.

use super::effects::Output;
use super::record::Record;
use pbft_crypto::Digest;
use pbft_invariant::{Checked, ensure, ensure_equal};
use pbft_message::{Batch, NULL_DIGEST, SequenceNumber, Verified};
use std::collections::{BTreeMap, BTreeSet};

/// The batch bodies in memory, by digest, and the digests of missing ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bodies {
    held: BTreeMap<Digest, Held>,
    bytes: usize,
    pub wanted: BTreeMap<Digest, Wanted>,
    /// The candidates that this replica has fetched since it last entered a view. A faulty replica could otherwise withdraw its
    /// votes in every other view, and make it start again (R32).
    pub fetched_candidates: BTreeMap<SequenceNumber, Digest>,
}

/// A missing body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Wanted {
    /// The lowest sequence number that needs it.
    pub sequence: SequenceNumber,
    pub attempts: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Held {
    batch: Verified<Batch>,
    journaled: bool,
}

impl Bodies {
    /// Whether the body is in memory. Always true for the null request, which has none.
    pub fn holds(&self, digest: &Digest) -> bool {
        *digest == NULL_DIGEST || self.held.contains_key(digest)
    }

    /// Whether the body is in memory, and its record is in the journal or on its way there. Always true for the null request.
    pub fn is_journaled(&self, digest: &Digest) -> bool {
        *digest == NULL_DIGEST || self.held.get(digest).is_some_and(|held| held.journaled)
    }

    pub fn get(&self, digest: &Digest) -> Option<&Verified<Batch>> {
        self.held.get(digest).map(|held| &held.batch)
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn hold(&mut self, batch: Verified<Batch>, journaled: bool) {
        let digest = batch.digest();
        self.wanted.remove(&digest);
        if self.held.contains_key(&digest) {
            return;
        }
        self.bytes = self.bytes.saturating_add(batch.bytes().len());
        self.held.insert(digest, Held { batch, journaled });
    }

    /// Returns the body if it is not journaled yet, and marks it as journaled.
    fn take_unjournaled(&mut self, digest: &Digest) -> Option<Verified<Batch>> {
        let held = self.held.get_mut(digest).filter(|held| !held.journaled)?;
        held.journaled = true;
        Some(held.batch.clone())
    }

    /// Journals the body, unless the journal has it already.
    pub fn journal(&mut self, digest: &Digest, output: &mut Output) {
        if let Some(batch) = self.take_unjournaled(digest) {
            output.record(Record::Body(batch.bytes().clone()));
        }
    }

    /// Marks exactly these bodies as journaled, after a compaction.
    pub fn set_journaled(&mut self, written: &BTreeSet<Digest>) {
        for (digest, held) in &mut self.held {
            held.journaled = written.contains(digest);
        }
    }

    /// The size of a held body, in bytes.
    pub fn size(&self, digest: &Digest) -> usize {
        self.get(digest).map_or(0, |batch| batch.bytes().len())
    }

    pub fn check_invariants(&self) -> Checked {
        ensure_equal("the bytes of bodies", self.bytes, self.held.values().map(|held| held.batch.bytes().len()).sum())?;
        ensure(self.wanted.keys().all(|digest| !self.holds(digest)), "only missing bodies are fetched")
    }

    /// Drops all other bodies, and stops fetching them.
    pub fn retain(&mut self, needed: &BTreeSet<Digest>) {
        self.held.retain(|digest, _| needed.contains(digest));
        self.wanted.retain(|digest, _| needed.contains(digest));
        self.bytes = self.held.values().fold(0, |sum, held| sum.saturating_add(held.batch.bytes().len()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r19_each_held_body_counts_once_towards_the_byte_total() {
        let mut bodies = Bodies::default();
        let batches: Vec<_> = (1..4).map(|time| Batch::of_verified(time, vec![])).collect();
        let size = batches[0].bytes().len();
        for batch in [&batches[0], &batches[1], &batches[0], &batches[2]] {
            bodies.wanted.insert(batch.digest(), Wanted::default());
            bodies.hold(batch.clone(), false);
        }
        assert_eq!((bodies.bytes(), bodies.wanted.len()), (3 * size, 0));
        let kept = BTreeSet::from([batches[0].digest(), batches[2].digest()]);
        bodies.retain(&kept);
        assert_eq!((bodies.bytes(), bodies.size(&batches[1].digest())), (2 * size, 0));
        assert!(bodies.holds(&batches[0].digest()) && !bodies.holds(&batches[1].digest()) && bodies.holds(&NULL_DIGEST));
    }

    #[test]
    fn r19_a_body_that_is_no_longer_needed_is_no_longer_fetched() {
        let mut bodies = Bodies::default();
        let [needed, left_out] = [1, 2].map(|time| Batch::of_verified(time, vec![]).digest());
        bodies.wanted.extend([needed, left_out].map(|digest| (digest, Wanted::default())));
        bodies.retain(&BTreeSet::from([needed]));
        assert_eq!(bodies.wanted, BTreeMap::from([(needed, Wanted::default())]));
    }

    #[test]
    fn r15_a_body_is_journaled_once_and_again_after_a_compaction_omits_it() {
        let mut bodies = Bodies::default();
        let [one, other] = [1, 2].map(|time| Batch::of_verified(time, vec![]));
        bodies.hold(one.clone(), false);
        bodies.hold(other.clone(), true);
        assert_eq!(bodies.take_unjournaled(&one.digest()), Some(one.clone()));
        assert_eq!((bodies.take_unjournaled(&one.digest()), bodies.take_unjournaled(&other.digest())), (None, None));
        bodies.set_journaled(&BTreeSet::from([one.digest()]));
        assert_eq!(bodies.take_unjournaled(&one.digest()), None);
        assert_eq!(bodies.take_unjournaled(&other.digest()), Some(other));
    }
}
