//! Decides whether the answers to an unordered read can be accepted (R21).

use pbft_message::{Blob, Configuration, Epoch, ReadAnswer, ReplicaId};
use std::collections::BTreeMap;

/// The answers of one epoch's replicas to one read.
#[derive(Clone, Debug)]
pub struct ReadTally {
    epoch: Epoch,
    quorum: usize,
    weak_quorum: usize,
    operations: usize,
    /// Each replica's revision and results.
    answers: BTreeMap<ReplicaId, (u64, Vec<Blob>)>,
    /// The same for each replica's answer to a second copy of the read.
    later: BTreeMap<ReplicaId, (u64, Vec<Blob>)>,
}

impl ReadTally {
    /// An empty tally for a read of this many operations.
    pub fn new(configuration: &Configuration, operations: usize) -> Self {
        let (epoch, members) = (configuration.epoch(), configuration.amended());
        Self {
            epoch,
            quorum: members.quorum(),
            weak_quorum: members.weak_quorum(),
            operations,
            answers: BTreeMap::new(),
            later: BTreeMap::new(),
        }
    }

    /// Records a replica's answer. Only its first counts towards a quorum. One from another epoch counts as declining everything.
    pub fn add(&mut self, from: ReplicaId, answer: &ReadAnswer) {
        let is_usable = answer.epoch == self.epoch && answer.results.len() <= self.operations;
        let answers = if self.answers.contains_key(&from) { &mut self.later } else { &mut self.answers };
        answers.entry(from).or_insert_with(|| (answer.revision, if is_usable { answer.results.parts() } else { Vec::new() }));
    }

    /// The number of replicas that have answered.
    pub fn answered(&self) -> usize {
        self.answers.len()
    }

    /// The result that a quorum gave for an operation. One of them is correct and has executed every completed write.
    pub fn result(&self, operation: usize) -> Option<&Blob> {
        let results = || self.answers.values().filter_map(|(_, results)| results.get(operation));
        results().find(|result| results().filter(|other| other == result).count() >= self.quorum)
    }

    /// Like [`result`](Self::result), with a revision at which the result held and that is not below any completed write.
    ///
    /// The revision is the lowest that a quorum's reports do not exceed, so the fresh replica's is not above it. It counts only if
    /// f + 1 replicas report exactly that revision, so that a correct one was there.
    ///
    /// If the result `holds_in_between` any two revisions that have it, later revisions count too: one correct replica had it at or
    /// before the accepted one, and one at or after it.
    #[doc(hidden)]
    pub fn result_between_reports(&self, operation: usize, holds_in_between: impl FnOnce(&[u8]) -> bool) -> Option<(&Blob, u64)> {
        let result = self.result(operation)?;
        let agreeing = self.answers.values().filter(|(_, results)| results.get(operation) == Some(result));
        let mut revisions: Vec<u64> = agreeing.map(|(revision, _)| *revision).collect();
        revisions.sort_unstable();
        let revision = *revisions.get(self.quorum.saturating_sub(1))?;
        let is_exact = revisions.iter().filter(|other| **other == revision).count() >= self.weak_quorum;
        (is_exact || (self.is_reached(operation, result, revision) && holds_in_between(result))).then_some((result, revision))
    }

    /// Whether f + 1 replicas have had the result at `revision` or a later one.
    fn is_reached(&self, operation: usize, result: &Blob, revision: u64) -> bool {
        let confirms = |(reported, results): &(u64, Vec<Blob>)| *reported >= revision && results.get(operation) == Some(result);
        let witnesses = self.answers.iter().filter(|(id, first)| confirms(first) || self.later.get(id).is_some_and(confirms));
        witnesses.count() >= self.weak_quorum
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_message::Blobs;

    fn tally(answers: &[(u32, u64, u64, &[&str])]) -> ReadTally {
        let mut tally = ReadTally {
            epoch: Epoch(1),
            quorum: 3,
            weak_quorum: 2,
            operations: 2,
            answers: BTreeMap::new(),
            later: BTreeMap::new(),
        };
        for &(from, epoch, revision, results) in answers {
            tally.add(ReplicaId(from), &ReadAnswer { nonce: 0, epoch: Epoch(epoch), revision, results: Blobs::new(results) });
        }
        tally
    }

    #[test]
    fn r21_each_operation_needs_equal_results_from_a_quorum_of_one_epoch() {
        let third = |answer| {
            let tally = tally(&[(0, 1, 5, &["a", "b"]), (1, 1, 6, &["a", "b"]), answer]);
            [0, 1].map(|operation| tally.result(operation).is_some())
        };
        assert_eq!(third((2, 1, 7, &["a", "b"])), [true, true]);
        assert_eq!(third((2, 1, 7, &["c", "b"])), [false, true]);
        assert_eq!(third((2, 1, 7, &["a"])), [true, false]);
        assert_eq!(third((1, 1, 7, &["a", "b"])), [false, false], "a repeated sender");
        assert_eq!(third((2, 0, 7, &["a", "b"])), [false, false], "another epoch");
        assert_eq!(third((2, 1, 7, &["a", "b", "c"])), [false, false], "too many results");
    }

    #[test]
    fn r21_a_lasting_result_needs_only_a_revision_that_a_correct_replica_has_reached() {
        let revision = |reports: &[u64]| {
            let answers: Vec<_> = (0..).zip(reports).map(|(from, revision)| (from, 1, *revision, &["a"][..])).collect();
            tally(&answers).result_between_reports(0, |_| true).map(|(_, revision)| revision)
        };
        assert_eq!([revision(&[5, 6, 7]), revision(&[5, 6, 7, 8]), revision(&[5, 6, 7, u64::MAX])], [None, Some(7), Some(7)]);
    }

    #[test]
    fn r21_a_second_answer_confirms_a_revision_only_with_the_same_result_from_another_replica() {
        let revision = |second| {
            let tally = tally(&[(0, 1, 6, &["a"]), (1, 1, 5, &["a"]), (2, 1, 5, &["a"]), second]);
            tally.result_between_reports(0, |_| true).map(|(_, revision)| revision)
        };
        assert_eq!(revision((1, 1, 7, &["a"])), Some(6));
        assert_eq!([revision((0, 1, 7, &["a"])), revision((1, 1, 7, &["b"])), revision((1, 1, 5, &["a"]))], [None; 3]);
    }

    #[test]
    fn r21_a_revision_is_neither_stale_nor_invented() {
        let revision = |reports: &[u64]| {
            let answers: Vec<_> = (0..).zip(reports).map(|(from, revision)| (from, 1, *revision, &["a"][..])).collect();
            tally(&answers).result_between_reports(0, |_| false).map(|(_, revision)| revision)
        };
        assert_eq!(revision(&[5, 5, 5]), Some(5));
        assert_eq!(revision(&[0, 6, 6]), Some(6));
        assert_eq!(revision(&[5, 5, 6]), None, "the replica at 6 may be the only fresh one, or a liar");
        assert_eq!(revision(&[5, 5, 6, 6]), Some(6));
        assert_eq!(revision(&[5, 5, u64::MAX, 5]), Some(5));
        assert_eq!(revision(&[5, 5, 6, 7]), None);
    }
}
