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

/// Those who share a part of a pool: all keys of an account, or one key that has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Party {
    Key(PublicKey),
    Account(u8),
}

/// The peers that may connect, by transport key. Clones share their content, which can be replaced while in use.
#[derive(Clone, Debug, Default)]
pub struct Directory {
    classes: Arc<RwLock<BTreeMap<PublicKey, Class>>>,
    accounts: Arc<RwLock<BTreeMap<PublicKey, u8>>>,
}

impl Directory {
    /// Creates a directory with these keys.
    pub fn new(entries: impl IntoIterator<Item = (PublicKey, Class)>) -> Self {
        Self { classes: Arc::new(RwLock::new(entries.into_iter().collect())), accounts: Arc::default() }
    }

    /// Replaces all keys. Existing connections stay up; the caller must close those of removed keys.
    pub fn replace(&self, entries: impl IntoIterator<Item = (PublicKey, Class)>) {
        let entries = entries.into_iter().collect();
        *self.classes.write().unwrap_or_else(PoisonError::into_inner) = entries;
    }

    /// Replaces the account of each client's key. The later connections of an account share its part of the windows.
    #[doc(hidden)]
    pub fn set_accounts(&self, accounts: BTreeMap<PublicKey, u8>) {
        *self.accounts.write().unwrap_or_else(PoisonError::into_inner) = accounts;
    }

    pub(crate) fn party(&self, key: &PublicKey) -> Party {
        self.accounts.read().unwrap_or_else(PoisonError::into_inner).get(key).copied().map_or(Party::Key(*key), Party::Account)
    }

    /// The class of a key; `None` if it may not connect.
    pub(crate) fn class(&self, key: &PublicKey) -> Option<Class> {
        self.classes.read().unwrap_or_else(PoisonError::into_inner).get(key).copied()
    }
}
