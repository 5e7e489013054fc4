//! The set of transport keys that may connect.

use pbft_crypto::PublicKey;
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

/// The kind of a peer. It selects the peer's limits and the channel on which its frames arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// A replica. It has one connection, which a newer one replaces once it no longer responds.
    Replica,
    /// A client. Several processes may connect with the same key.
    Client,
}

/// The peers that may connect, by transport key. Clones share their content, which can be replaced while in use.
#[derive(Clone, Debug, Default)]
pub struct Directory(Arc<RwLock<BTreeMap<PublicKey, Class>>>);

impl Directory {
    /// Creates a directory with these keys.
    pub fn new(entries: impl IntoIterator<Item = (PublicKey, Class)>) -> Self {
        Self(Arc::new(RwLock::new(entries.into_iter().collect())))
    }

    /// Replaces all keys. Existing connections stay up; the caller must close those of removed keys.
    pub fn replace(&self, entries: impl IntoIterator<Item = (PublicKey, Class)>) {
        let entries = entries.into_iter().collect();
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = entries;
    }

    /// The class of a key; `None` if it may not connect.
    pub fn class(&self, key: &PublicKey) -> Option<Class> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).get(key).copied()
    }
}
