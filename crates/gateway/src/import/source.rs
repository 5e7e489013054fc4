//! The two sources of an import, behind one interface.

use super::changes::{KeysByLease, later_revisions};
use super::outcome::ImportError;
use super::server::Server;
use super::snapshot_file::SnapshotFile;
use crate::database::Users;
use crate::protection::Protection;
use crate::proto::KeyValue;

pub enum Source {
    Server(Box<Server>),
    File(Box<SnapshotFile>),
}

impl Source {
    /// The next entries, in ascending order of their keys.
    pub async fn next_page(&mut self) -> Result<Option<Vec<KeyValue>>, ImportError> {
        match self {
            Self::Server(server) => server.next_page().await,
            Self::File(file) => file.next_page(),
        }
    }

    /// The revision that is being read, and its number of keys under the prefix. A server states them with its first page.
    pub fn snapshot(&self) -> (u64, u64) {
        match self {
            Self::Server(server) => server.snapshot(),
            Self::File(file) => file.snapshot,
        }
    }

    /// Reads the same entries again.
    pub fn rewind(&mut self) {
        match self {
            Self::Server(server) => server.rewind(),
            Self::File(file) => file.rewind(),
        }
    }

    /// The number of revisions that the source has made since. Fails if it has changed the `copied` keys.
    pub async fn later_revisions(&mut self, copied: &KeysByLease) -> Result<u64, ImportError> {
        match self {
            Self::Server(server) => later_revisions(server, copied).await,
            Self::File(_) => Ok(0),
        }
    }

    /// The protection of the keys. `users` are those that the source has listed.
    pub async fn protection(&mut self, users: Option<&Users>) -> Result<Protection, ImportError> {
        match self {
            Self::Server(server) => server.protection(users).await,
            Self::File(file) => file.protection.clone().ok_or(ImportError::UnknownProtection),
        }
    }

    /// Whether a key whose lease has ended is permanent. A file gives such a key no lease.
    pub async fn has_outlived_lease(&self, key: &[u8]) -> Result<bool, ImportError> {
        match self {
            Self::Server(server) => server.has_outlived_lease(key).await,
            Self::File(_) => Ok(false),
        }
    }

    pub async fn lease_ids(&self) -> Result<Vec<i64>, ImportError> {
        match self {
            Self::Server(server) => server.lease_ids().await,
            Self::File(file) => Ok(file.leases.keys().copied().collect()),
        }
    }

    /// The seconds for which a lease was granted, or `None` if it has ended.
    pub async fn granted_ttl(&self, id: i64) -> Result<Option<u64>, ImportError> {
        match self {
            Self::Server(server) => server.granted_ttl(id).await,
            Self::File(file) => Ok(file.leases.get(&id).copied()),
        }
    }

    /// The roles and users, or `None` if the source does not list them.
    pub async fn users(&self) -> Result<Option<Users>, ImportError> {
        match self {
            Self::Server(server) => server.users().await,
            Self::File(file) => Ok(Some(file.users.clone())),
        }
    }
}
