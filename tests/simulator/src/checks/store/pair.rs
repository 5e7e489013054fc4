//! Checks that a store that is reopened from its chunks continues exactly like one that never is (R9).
//!
//! Replicas reopen their state only after a crash or a transfer, and most runs end before a forgotten field would show.

use crate::checks::invariant::Invariant;
use crate::checks::situation::{Situation, Situations};
use crate::checks::verdict::Verdict;
use crate::service::new_store;
use pbft_message::ServiceParameters;
use pbft_protocol::service::{AccessControl, OnDisk, Quota, Service};
use pbft_services::kv::KeyValueStore;
use std::fmt::Debug;

/// Two stores that get the same calls.
pub struct StorePair {
    original: KeyValueStore,
    reopened: KeyValueStore,
    /// The chunks at the last comparison.
    chunks: Vec<Vec<u8>>,
    parameters: ServiceParameters,
    verdict: Verdict,
    situations: Situations,
}

impl StorePair {
    pub fn new(parameters: &ServiceParameters, verdict: Verdict, situations: Situations) -> Self {
        Self {
            original: new_store(parameters),
            reopened: new_store(parameters),
            chunks: Vec::new(),
            parameters: parameters.clone(),
            verdict,
            situations,
        }
    }

    /// Makes a call on both stores, which must give the same result.
    pub fn call<T: Debug + PartialEq>(&mut self, call: impl Fn(&mut KeyValueStore) -> T) -> T {
        let expected = call(&mut self.original);
        let found = call(&mut self.reopened);
        self.verdict
            .expect(found == expected, Invariant::SameState, || format!("a reopened store gives {found:?} for {expected:?}"));
        expected
    }

    /// Checks that both stores have the same chunks, and report each one that has changed since the last comparison.
    pub fn compare(&mut self) {
        self.call(|store| store.usage());
        self.call(|store| store.policy());
        let reports = [self.original.changed_chunks(), self.reopened.changed_chunks()];
        let [original, reopened] = [self.original.snapshot(), self.reopened.snapshot()];
        for index in 0..self.call(|store| store.snapshot().chunk_count()) {
            let chunk = original.chunk(index);
            self.verdict.expect(chunk == reopened.chunk(index), Invariant::SameState, || {
                format!("chunk {index} of a reopened store differs at revision {}", self.original.revision())
            });
            let Some(before) = self.chunks.get_mut(index as usize) else {
                self.chunks.push(chunk);
                continue;
            };
            let is_known = *before == chunk || reports.iter().all(|changed| changed.contains(&index));
            self.verdict.expect(is_known, Invariant::SameState, || format!("the store changes chunk {index} without reporting it"));
            *before = chunk;
        }
    }

    /// Compares the stores, and opens the second anew. This must happen between two batches.
    pub fn reopen(&mut self) {
        self.compare();
        if let Err(broken) = self.call(|store| store.check_invariants()) {
            self.verdict.fail(Invariant::StateIsConsistent, || format!("the store: {broken}"));
        }
        self.situations.reach_if(self.original.unmigrated_entries() > 0, Situation::ReopenedDuringMigration);
        self.reopened = new_store(&self.parameters);
        if let Some(usage) = self.original.usage() {
            self.reopened.set_quota(usage.quota);
        }
        if let Err(error) = self.reopened.restore(self.chunks.clone()) {
            self.verdict.fail(Invariant::Recovers, || format!("the store refuses its own chunks: {error}"));
        }
        self.compare();
    }
}
