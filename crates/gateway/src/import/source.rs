//! The two sources of an import, behind one interface.

use super::outcome::ImportError;
use super::server::Server;
use super::snapshot_file::SnapshotFile;
use super::users::Users;
use crate::proto::KeyValue;
use pbft_message::Blob;

pub enum Source {
    Server(Server),
    File(SnapshotFile),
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

    /// The number of revisions that the source has made since. `key` is one that the import may read.
    pub async fn later_revisions(&self, key: Blob) -> Result<u64, ImportError> {
        match self {
            Self::Server(server) => Ok(server.current_revision(key).await?.saturating_sub(server.snapshot().0)),
            Self::File(_) => Ok(0),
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
