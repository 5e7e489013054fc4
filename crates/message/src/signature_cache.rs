//! A bounded cache of verified signatures.

use pbft_crypto::{Job, SignedDigest, Workers};
use std::collections::HashSet;
use std::sync::{Arc, Mutex, PoisonError};

/// A shared set of signatures known to be valid. It changes the cost of a check, never its result.
#[derive(Clone, Debug)]
pub struct SignatureCache(Arc<Mutex<Generations>>);

/// An approximate LRU set. When `young` is full it replaces `old`; a hit in `old` is copied back to `young`.
#[derive(Debug)]
struct Generations {
    capacity: usize,
    young: HashSet<SignedDigest>,
    old: HashSet<SignedDigest>,
}

impl SignatureCache {
    pub fn new(capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(Generations { capacity, young: HashSet::new(), old: HashSet::new() })))
    }

    /// Verifies each claim that is not cached, once. On failure, returns the indices of the invalid ones.
    pub fn check(&self, claims: &[SignedDigest], workers: &Workers<impl Fn(&mut [Job<'_>])>) -> Result<(), Vec<usize>> {
        let mut unknown: Vec<(usize, &SignedDigest)> = {
            let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            claims.iter().enumerate().filter(|(_, claim)| !known.lookup(claim)).collect()
        };
        // The relays of one request tend to arrive together.
        unknown.sort_unstable_by_key(|&(_, claim)| claim.signature.as_bytes());
        let copies = || unknown.chunk_by(|(_, one), (_, next)| one == next);
        let distinct = Vec::from_iter(copies().filter_map(<[_]>::first).map(|(_, claim)| **claim));
        let culprits = workers.verify_all(&distinct).err().unwrap_or_default();

        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut invalid = Vec::new();
        for (position, (claim, copies)) in distinct.into_iter().zip(copies()).enumerate() {
            if culprits.binary_search(&position).is_ok() {
                invalid.extend(copies.iter().map(|(index, _)| *index));
            } else {
                known.remember(claim);
            }
        }
        invalid.sort_unstable();
        if invalid.is_empty() { Ok(()) } else { Err(invalid) }
    }

    /// Caches a signature that this process just made.
    pub fn remember(&self, claim: SignedDigest) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remember(claim);
    }
}

impl Generations {
    /// Whether the claim is cached. A hit refreshes the entry.
    fn lookup(&mut self, claim: &SignedDigest) -> bool {
        if self.young.contains(claim) {
            return true;
        }
        let known = self.old.contains(claim);
        if known {
            self.remember(*claim);
        }
        known
    }

    fn remember(&mut self, claim: SignedDigest) {
        if self.young.len() >= self.capacity {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.insert(claim);
    }
}

/// All caches compare equal, because their contents never affect a result.
impl PartialEq for SignatureCache {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for SignatureCache {}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::{Digest, SecretKey};

    fn claim(text: u8) -> SignedDigest {
        let key = SecretKey::from_seed(&[7; 32]);
        let digest = Digest::of("test", &[&[text]]);
        SignedDigest { key: key.public(), digest, signature: key.sign(&digest) }
    }

    #[test]
    fn the_cache_changes_no_result_and_stays_bounded() {
        let cache = SignatureCache::new(4);
        let mut forged = claim(1);
        forged.digest = claim(2).digest;
        for _ in 0..3 {
            assert_eq!(cache.check(&[claim(1), forged, claim(2), forged], &Workers::NONE), Err(vec![1, 3]));
        }
        for text in 0..40 {
            assert_eq!(cache.check(&[claim(text), claim(1)], &Workers::NONE), Ok(()));
        }
        let known = cache.0.lock().unwrap();
        assert!(known.young.len() <= 4 && known.old.len() <= 4);
        assert!(known.young.contains(&claim(1)), "a frequently used entry stays cached");
        assert!(!known.young.contains(&forged) && !known.old.contains(&forged));
    }
}
