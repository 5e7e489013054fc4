//! The results of recent reads. A client that asks for a slow or large result again, by its revision, does not make it run twice.

use pbft_message::ClientId;
use pbft_protocol::service::LaterResult;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

const KEPT_FOR: Duration = Duration::from_secs(10);
const MAX_BYTES: usize = 32 << 20;
/// The bytes that a read counts for in addition to its operation and its result.
const OVERHEAD_BYTES: usize = 256;

/// All that the result of a read depends on, within one version of the service and one revision of the policy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ReadKey {
    pub revision: u64,
    pub operation: Arc<str>,
    pub client: ClientId,
    pub user: Option<String>,
}

impl ReadKey {
    pub fn size(&self) -> usize {
        self.operation.len().saturating_add(OVERHEAD_BYTES)
    }
}

#[derive(Debug, Default)]
pub(super) struct ReadResults {
    /// The reads that wait, run, or are kept.
    all: BTreeMap<ReadKey, LaterResult>,
    /// The kept ones, each with its size and the time at which it is dropped.
    kept: VecDeque<(ReadKey, usize, Duration)>,
    kept_bytes: usize,
}

impl ReadResults {
    pub fn get(&self, key: &ReadKey) -> Option<&LaterResult> {
        self.all.get(key)
    }

    /// Makes a place for the result of a new read.
    pub fn begin(&mut self, key: ReadKey) -> LaterResult {
        self.all.entry(key).or_default().clone()
    }

    /// Whether no unordered read waits for a result any longer.
    pub fn is_unwanted(&self, key: &ReadKey) -> bool {
        self.all.get(key).is_none_or(|result| Arc::strong_count(result) == 1)
    }

    pub fn decline(&mut self, key: &ReadKey) {
        if let Some(result) = self.all.remove(key) {
            let _ = result.set(None);
        }
    }

    pub fn decline_all(&mut self) {
        for result in std::mem::take(self).all.into_values() {
            let _ = result.set(None);
        }
    }

    pub fn finish(&mut self, key: ReadKey, result: Vec<u8>, now: Duration) {
        let Some(place) = self.all.get(&key) else { return };
        let size = key.size().saturating_add(result.len());
        let _ = place.set(Some(result.into()));
        self.kept_bytes = self.kept_bytes.saturating_add(size);
        self.kept.push_back((key, size, now.saturating_add(KEPT_FOR)));
    }

    /// Drops the oldest results.
    pub fn shrink(&mut self, now: Duration) {
        while let Some((key, size, _)) = self.kept.pop_front_if(|(_, _, until)| *until <= now || self.kept_bytes > MAX_BYTES) {
            self.all.remove(&key);
            self.kept_bytes = self.kept_bytes.saturating_sub(size);
        }
    }
}
