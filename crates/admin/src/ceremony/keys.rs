//! Creates secret keys and the journals that belong to them.

use crate::ceremony::caller_error::CallerError;
use crate::ceremony::codes::{CONFIGURATION, IO};
use crate::ceremony::document::InvalidFile;
use pbft_crypto::{Digest, PublicKey, SecretKey};
use pbft_node::{HomeError, initialise_data, pair_journal, read_signing_key, try_signer};
use pbft_os::agent::parse_public_key;
use pbft_os::paths::{PathError, rename};
use pbft_os::{CodedError, ExitCode, KeyFileError, read_secret_key, read_text, write_secret_key};
use pbft_storage::{FileDisk, LockError};
use pbft_text::{Limit, ReadError};
use std::io;
use std::path::{Path, PathBuf};

/// The reason why a key or its journal cannot be read, created or used.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The system gives no random numbers.
    #[error(transparent)]
    Random(io::Error),
    /// A key file is unreadable or invalid.
    #[error(transparent)]
    Unreadable(KeyFileError),
    /// A key file cannot be written.
    #[error(transparent)]
    Unwritable(KeyFileError),
    /// A journal cannot be tied to its transport key.
    #[error(transparent)]
    Pairing(HomeError),
    /// A journal cannot be created.
    #[error(transparent)]
    Journal(HomeError),
    /// The file that names an agent's key is unreadable.
    #[error(transparent)]
    AgentFile(InvalidFile<ReadError>),
    /// This file does not name a key that an agent could hold.
    #[error("{}: expected one line that begins with ssh-ed25519, as ssh-add -L prints it", .0.display())]
    NotAnAgentKey(PathBuf),
    /// The agent does not sign with a key.
    #[error("cannot sign with {}: {problem}", path.display())]
    Unavailable {
        /// The file that names the key.
        path: PathBuf,
        /// The agent's problem.
        problem: String,
    },
    /// A home or the cluster has used this external key before (R16).
    #[error(
        "the key {} has been used before, and a replica's key must be new: create another in the HSM. Nothing was changed",
        .0.short()
    )]
    UsedBefore(PublicKey),
    /// The replica in this home is running.
    #[error("the replica in {} is running: stop it first", .0.display())]
    Running(PathBuf),
    /// An operation on a file has failed.
    #[error(transparent)]
    Path(#[from] PathError),
    /// The caller's code has failed.
    #[error(transparent)]
    Caller(#[from] CallerError),
}

impl CodedError for KeyError {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::Random(_) | Self::Unwritable(_) | Self::Pairing(_) => IO,
            Self::Unreadable(_) | Self::AgentFile(_) | Self::NotAnAgentKey(_) => CONFIGURATION,
            Self::Journal(error) => (error.exit_code(), "Journal"),
            Self::Unavailable { .. } => (ExitCode::Configuration, "KeyUnavailable"),
            Self::UsedBefore(_) => (ExitCode::Refused, "KeyUsedBefore"),
            Self::Running(_) => (ExitCode::Io, "Locked"),
            Self::Path(error) => error.codes(),
            Self::Caller(error) => error.codes(),
        }
    }
}

/// A running replica holds the lock of this data directory.
#[derive(Debug, thiserror::Error)]
#[error("{} is in use: stop the replica, or give a copy of the directory", .0.display())]
pub struct DataInUse(pub PathBuf);

/// Generates a secret key.
pub fn random_key() -> Result<SecretKey, KeyError> {
    SecretKey::generate().map_err(KeyError::Random)
}

/// Derives development key pair N from the seeds 2N and 2N + 1.
pub fn development_keys(number: u32) -> [SecretKey; 2] {
    let first = u64::from(number).saturating_mul(2);
    [first, first.saturating_add(1)].map(|seed_number| {
        let mut seed = *b"insecure development key........";
        if let Some(end) = seed.last_chunk_mut() {
            *end = seed_number.to_le_bytes();
        }
        SecretKey::from_seed(&seed)
    })
}

/// The key in ssh-agent that a file names, once it has shown that it can sign.
pub fn agent_key(path: &Path) -> Result<SecretKey, KeyError> {
    let text = read_text(path, Limit::KEY).map_err(|error| KeyError::AgentFile(InvalidFile::new(path, error)))?;
    if parse_public_key(&text).is_none() {
        return Err(KeyError::NotAnAgentKey(path.to_owned()));
    }
    let key = read_signing_key(path).map_err(KeyError::Unreadable)?;
    try_signer(key.public()).map_err(|problem| KeyError::Unavailable { path: path.to_owned(), problem })?;
    Ok(key)
}

pub(crate) fn read_key(path: &Path) -> Result<SecretKey, KeyError> {
    read_secret_key(path).map_err(KeyError::Unreadable)
}

pub(crate) fn write_key(path: &Path, key: &SecretKey) -> Result<(), KeyError> {
    write_secret_key(path, key).map_err(KeyError::Unwritable)
}

/// The files of a home's signing key and transport key.
pub fn key_files(home: &Path) -> [PathBuf; 2] {
    ["keys/signing.key", "keys/transport.key"].map(|name| home.join(name))
}

/// Writes a signing key and a transport key into a home's `keys/`.
pub fn write_keys(home: &Path, keys: [&SecretKey; 2]) -> Result<(), KeyError> {
    key_files(home).iter().zip(keys).try_for_each(|(file, key)| write_key(file, key))
}

/// Creates the journal of a replica's new signing key and transport key.
pub fn create_journal_for(home: &Path, [signing, transport]: [&SecretKey; 2]) -> Result<(), KeyError> {
    if signing.is_external() {
        pair_journal(home, transport.public()).map_err(KeyError::Pairing)?;
    }
    create_journal(home, signing.public())
}

/// Creates an empty journal, which the first start binds to a cluster.
pub(crate) fn create_journal(home: &Path, owner: PublicKey) -> Result<(), KeyError> {
    initialise_data(home, Digest::ZERO, owner).map_err(KeyError::Journal)
}

/// The paths that a home gets when it is set aside, in the order of their use.
pub(crate) fn set_aside_paths(home: &Path) -> impl Iterator<Item = PathBuf> {
    (1..u32::MAX).map(move |number| home.with_extension(format!("old-{number}")))
}

/// Renames a stopped replica's home, if there is one, and returns its new path.
pub fn set_replica_aside(home: &Path) -> Result<Option<PathBuf>, KeyError> {
    if !home.exists() {
        return Ok(None);
    }
    check_stopped(home)?;
    let old = set_aside_paths(home).find(|old| !old.exists()).unwrap_or_default();
    rename(home, &old)?;
    Ok(Some(old))
}

/// Fails if a replica holds the lock of this home, or of this data directory.
pub fn check_stopped(home: &Path) -> Result<(), KeyError> {
    let data = home.join("data");
    match FileDisk::open_to_read(if data.is_dir() { &data } else { home }) {
        Err(LockError::Locked { .. }) => Err(KeyError::Running(home.to_owned())),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_node::is_development_key;

    #[test]
    fn development_keys_are_recognised_and_distinct() {
        let keys: Vec<SecretKey> = [0, 1, u32::MAX].into_iter().flat_map(development_keys).collect();
        assert!(keys.iter().all(is_development_key));
        let distinct: std::collections::BTreeSet<_> = keys.iter().map(SecretKey::public).collect();
        assert_eq!(distinct.len(), 6);
        assert!(!is_development_key(&random_key().unwrap()));
    }
}
