//! The results of an import: its summary, or its error.

use super::check::CopyError;
use crate::pem::PemError;
use std::io;
use std::path::PathBuf;

/// The result of an import, or its progress so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct Summary {
    /// The etcd revision at which the keys were read.
    pub source_revision: u64,
    /// The number of keys that etcd had under the prefix.
    pub source_keys: u64,
    /// The number of keys copied.
    pub keys: u64,
    /// The size of their keys and values.
    pub bytes: u64,
    /// The number of leases created.
    pub leases: u64,
    /// The number of keys left out because their lease had expired.
    pub expired_keys: u64,
    /// The number of keys that the store had under the prefix before.
    pub existing_keys: u64,
    /// The store's revision after the last write.
    pub revision: u64,
    /// The number of roles copied, with their permissions.
    pub roles: u64,
    /// The number of users copied, with their roles.
    pub users: u64,
    /// Whether both were left out, because the source does not list them for this user or the store's version has none.
    pub skipped_users: bool,
    /// Whether the keys keep their revisions and versions, and the store's revision is at least etcd's.
    pub keeps_revisions: bool,
    /// Whether an interrupted import was continued.
    pub is_resumed: bool,
    /// The number of keys that the interrupted import had copied already. They count towards `keys`.
    pub unchanged_keys: u64,
    /// The number of revisions that etcd made during the import, by changing other keys or ending leases.
    pub(crate) missed_revisions: u64,
    /// The number of roles and users that the store had already with other grants, and that have gained etcd's grants.
    pub extended_grants: u64,
}

/// A failed import. Unless the variant says otherwise, the keys copied before the failure stay.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImportError {
    /// A TLS file cannot be used.
    #[error(transparent)]
    Tls(#[from] PemError),
    /// An endpoint is invalid, or does not suit the TLS settings.
    #[error("{0}")]
    Endpoint(String),
    /// etcd cannot be reached, or has refused a call.
    #[error("cannot read from etcd: {0}")]
    Source(String),
    /// The store has keys under the prefix, and overwriting was not allowed.
    #[error("the store already has keys where the import would write ({0} of them)")]
    NotEmpty(u64),
    /// etcd has a key that is longer than the store allows.
    #[error("etcd's key \"{start}...\" has {bytes} bytes, and the store allows {maximum}: remove it from etcd, or use --prefix")]
    KeyTooLong {
        /// The key's first bytes, escaped.
        start: String,
        /// The key's length.
        bytes: usize,
        /// The store's limit.
        maximum: usize,
    },
    /// A command to the store failed.
    #[error(transparent)]
    Store(#[from] pbft_kv::Error),
    /// The snapshot cannot be read.
    #[error("{}: {source}", path.display())]
    Snapshot {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The store is empty, but the policy does not let this client keep the revisions.
    #[error("keeping etcd's revisions needs an account that may compact, and the role root if it has users")]
    NotAllowed,
    /// The store is empty, but some keys would go under its guards, where no write keeps its revision.
    #[error("keys that go under a guard cannot keep etcd's revisions")]
    GuardedRevisions,
    /// The store would not take or protect the keys, or its operators must still close a guard.
    #[error(transparent)]
    Protection(#[from] CopyError),
    /// The source is a gateway, or its snapshot, that does not report the protection of its keys.
    #[error("the source comes from a gateway of an earlier release, which does not report its passwords, guards and seals")]
    UnknownProtection,
    /// The source has guarded keys, whose authors and approvals cannot be copied.
    #[error("the source has guarded keys, and an import copies neither their authors nor the register")]
    WouldLoseRecords,
    /// The store has a role or a user of this name with other grants than etcd's, and overwriting was not allowed.
    #[error("the role or user {0:?} exists already with other rights than in etcd, so nothing was copied")]
    Namesake(String),
    /// etcd has changed keys under the prefix since they were read. If the import cannot be resumed, it has removed its keys.
    #[error("etcd took writes during the import, so the copy is not complete: stop its writers, and repeat the command")]
    SourceChanged,
    /// The prefix has keys that this client may not read.
    #[error("this client's account or user may not use all keys that the import covers")]
    OutsideRights,
    /// etcd has a value that is larger than the store allows.
    #[error(
        "etcd's key \"{key}\" has a value of {bytes} bytes, and the store allows {maximum}: shorten or remove it, or use --prefix"
    )]
    ValueTooLarge {
        /// The key, escaped.
        key: String,
        /// The value's length.
        bytes: usize,
        /// The store's limit for this key.
        maximum: usize,
    },
}
