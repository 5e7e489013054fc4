//! The state of each direction of each link, shared between the proxies and their owner.

use super::link::Direction;
use pbft_message::ReplicaId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// One end of a link. All clients are at one site, so they share its link to each replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Site {
    Replica(ReplicaId),
    Clients,
}

/// The state of every link, by sender and receiver.
#[derive(Clone, Debug)]
pub(super) struct Directions(pub(super) Arc<Mutex<BTreeMap<(Site, Site), Direction>>>);

impl Directions {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<(Site, Site), Direction>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
