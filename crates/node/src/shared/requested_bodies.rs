//! Remembers the batch bodies that the sender requested, so that ingress can recognise unsolicited ones (R19).

use pbft_crypto::Digest;
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

/// Maximum number of outstanding requests remembered. It exceeds the number that a replica has open at once.
pub const MAX_REQUESTED: usize = 1024;

/// The digests of the most recently requested bodies that have not arrived yet.
#[derive(Debug, Default)]
pub struct RequestedBodies(Mutex<VecDeque<Digest>>);

impl RequestedBodies {
    /// Records a request for the body with this digest.
    pub fn insert(&self, digest: Digest) {
        let mut requested_bodies = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if requested_bodies.contains(&digest) {
            return;
        }
        if requested_bodies.len() >= MAX_REQUESTED {
            requested_bodies.pop_front();
        }
        requested_bodies.push_back(digest);
    }

    /// Removes the request for this body, and returns whether there was one.
    pub fn take(&self, digest: &Digest) -> bool {
        let mut requested_bodies = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let index = requested_bodies.iter().position(|requested_bodies| requested_bodies == digest);
        index.and_then(|index| requested_bodies.remove(index)).is_some()
    }
}
