//! A cache of verified batches.

use crate::batch::WeakBatch;
use crate::{Batch, Verified};
use pbft_crypto::Digest;
use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

/// Minimum number of entries before dead ones are pruned.
const MIN_PRUNE_SIZE: usize = 64;

/// Weak references to the valid batches that this process holds.
///
/// Peers retransmit batches to a slow replica (R23). Verifying thousands of signatures for each copy would slow it further. The
/// cache changes the cost of a check, never its result.
#[derive(Clone, Default)]
pub struct BatchCache(Arc<Mutex<Entries>>);

#[derive(Default)]
struct Entries {
    batches: HashMap<Digest, WeakBatch>,
    /// The size at which dead entries are next pruned.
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
        // Keep the first copy for as long as it is alive.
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

/// All caches compare equal, because their contents never affect a result.
impl PartialEq for BatchCache {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for BatchCache {}
