use crate::batch::WeakBatch;
use crate::{Batch, Verified};
use pbft_crypto::Digest;
use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

/// So many are known before those are forgotten that nobody holds any more.
const MIN_PRUNE_SIZE: usize = 64;

/// The valid batches that this process holds. Where replicas are slow, batches come again and again, because they seem lost (R23):
/// if each time thousands of signatures were verified, these replicas would be slower still. It changes the cost of a check, never
/// its outcome.
#[derive(Clone, Default)]
pub struct BatchCache(Arc<Mutex<Entries>>);

#[derive(Default)]
struct Entries {
    batches: HashMap<Digest, WeakBatch>,
    /// At so many it is time to forget.
    prune_at: usize,
}

impl BatchCache {
    pub fn get(&self, digest: &Digest) -> Option<Verified<Batch>> {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.batches.get(digest).and_then(WeakBatch::get).map(Verified::new)
    }

    pub fn remember(&self, batch: &Verified<Batch>) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.batches.len() >= known.prune_at {
            known.batches.retain(|_, batch| batch.get().is_some());
            known.prune_at = known.batches.len().saturating_mul(2).max(MIN_PRUNE_SIZE);
        }
        // Of several copies the first one stays.
        if known.batches.get(&batch.digest()).is_none_or(|held| held.get().is_none()) {
            known.batches.insert(batch.digest(), WeakBatch::new(batch));
        }
    }
}

impl fmt::Debug for BatchCache {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("BatchCache")
    }
}

impl PartialEq for BatchCache {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for BatchCache {}
