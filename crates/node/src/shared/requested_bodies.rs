//! Remembers the batch bodies that the sender requested, so that ingress can recognise unsolicited ones (R19).

use pbft_crypto::Digest;
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

/// Questions for bodies that may be open; more than one asks at a time.
pub const MAX_REQUESTED: usize = 1024;

/// The bodies that were asked for and have not come, the newest.
#[derive(Debug, Default)]
pub struct RequestedBodies(Mutex<VecDeque<Digest>>);

impl RequestedBodies {
    /// A replica is being asked for this body.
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

    /// Whether it was asked for; the next one of its kind is not.
    pub fn take(&self, digest: &Digest) -> bool {
        let mut requested_bodies = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let index = requested_bodies.iter().position(|requested_bodies| requested_bodies == digest);
        index.and_then(|index| requested_bodies.remove(index)).is_some()
    }
}
