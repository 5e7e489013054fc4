//! Creates the home of a single replica or client, without a card.

use crate::ceremony::card::PublicKeys;
use crate::ceremony::codes::EXISTS;
use crate::ceremony::join::{HomeFiles, JoinError};
use crate::ceremony::keys::{KeyError, create_journal_for, key_files, write_keys};
use pbft_client::ClientHome;
use pbft_crypto::SecretKey;
use pbft_kv::{SealError, copy_seals};
use pbft_os::paths::{PathError, make_folder};
use pbft_os::{CodedError, ExitCode};
use std::path::{Path, PathBuf};

/// The reason why a home was not created.
#[derive(Debug, thiserror::Error)]
pub enum NewcomerError {
    /// This key file exists.
    #[error("{} exists: keys are never overwritten; choose another folder", .0.display())]
    KeyExists(PathBuf),
    /// This data directory exists.
    #[error("{} exists: a journal is only created together with a new key; choose another folder", .0.display())]
    DataExists(PathBuf),
    /// The existing home's record of seals cannot be copied.
    #[error(transparent)]
    Seals(#[from] SealError),
    /// The cluster's files cannot be written.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// A key or a journal cannot be read or created.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// An operation on a file has failed.
    #[error(transparent)]
    Path(#[from] PathError),
}

impl CodedError for NewcomerError {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::KeyExists(_) | Self::DataExists(_) => EXISTS,
            Self::Seals(error @ SealError::RecordNotSaved { .. }) => (ExitCode::Io, error.name()),
            Self::Seals(error) => (ExitCode::Configuration, error.name()),
            Self::Join(error) => error.codes(),
            Self::Key(error) => error.codes(),
            Self::Path(error) => error.codes(),
        }
    }
}

/// A directory that is free to become a home.
#[derive(Debug)]
pub struct Newcomer<'a> {
    home: &'a Path,
    is_replica: bool,
}

impl<'a> Newcomer<'a> {
    /// Checks that the directory has no keys, and for a replica no data. Changes nothing.
    pub fn check(home: &'a Path, is_replica: bool) -> Result<Self, NewcomerError> {
        if let Some(file) = key_files(home).into_iter().find(|file| file.symlink_metadata().is_ok()) {
            return Err(NewcomerError::KeyExists(file));
        }
        let data = home.join("data");
        if is_replica && data.exists() {
            return Err(NewcomerError::DataExists(data));
        }
        Ok(Self { home, is_replica })
    }

    /// Writes the signing key and the transport key, and a replica's journal.
    pub fn create(self, keys: [&SecretKey; 2]) -> Result<PublicKeys, NewcomerError> {
        make_folder(&self.home.join("keys"))?;
        write_keys(self.home, keys)?;
        if self.is_replica {
            create_journal_for(self.home, keys)?;
        }
        let [signing_key, transport_key] = keys.map(SecretKey::public);
        Ok(PublicKeys { signing_key, transport_key })
    }

    /// Like [`Self::create`], but completes the home for a running cluster, with `files` that are derived from the home `like`.
    pub fn join(self, keys: [&SecretKey; 2], like: &Path, files: &HomeFiles) -> Result<PublicKeys, NewcomerError> {
        let [signing, _] = keys;
        if signing.is_external() && files.chain.head().has_listed(signing.public()) {
            return Err(KeyError::UsedBefore(signing.public()).into());
        }
        make_folder(&self.home.join("keys"))?;
        files.write(self.home)?;
        if !self.is_replica {
            // A new client remembers the seals that the other home has seen (R38). A replica's home has no state directory.
            let state_directory = ClientHome::state_directory_of(like).unwrap_or_else(|_| like.to_owned());
            copy_seals(like, &state_directory, self.home)?;
        }
        self.create(keys)
    }
}
