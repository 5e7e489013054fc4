//! The owner's side of a key rotation: creates a home's next keys, and switches a client to its next transport key.

use crate::ceremony::caller_error::CallerError;
use crate::ceremony::card::PublicKeys;
use crate::ceremony::codes::{CONFIGURATION, EXISTS, IO, USAGE};
use crate::ceremony::keys::{KeyError, agent_key, random_key, write_key};
use pbft_crypto::{PublicKey, SecretKey};
use pbft_message::Chain;
use pbft_node::{Home, HomeError, NEXT_KEY_FILES, read_signing_key};
use pbft_os::paths::PathError;
use pbft_os::{CodedError, ExitCode, read_secret_key, sync_directory};
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The file in a client's `keys/` that holds the new transport key until the rotation is finished.
pub const NEXT_TRANSPORT_KEY: &str = "transport.next.key";
const SIGNING_KEY: &str = "keys/signing.key";

/// The reason why a step of a rotation was not taken.
#[derive(Debug, thiserror::Error)]
pub enum RotationError {
    /// The replica gets its keys from elsewhere than `keys/`.
    #[error("the replica's keys are not in keys/, so it cannot switch them: replace it instead (pbft member replace)")]
    KeysElsewhere,
    /// The replica has switched only one of its keys.
    #[error("the last rotation was interrupted: start the replica to complete it")]
    Interrupted,
    /// A key that cannot be copied would be followed by one that can.
    #[error(
        "ssh-agent holds this replica's signing key: name the next one with --replica-key, or give --leave-agent for a key in a file. \
         Nothing was changed"
    )]
    LeavesAgent,
    /// This file holds another next key than the given one.
    #[error(
        "another key waits in {}: finish that rotation, or delete both next keys if no operator has approved them",
        .0.display()
    )]
    OtherKeyWaits(PathBuf),
    /// The replica's user might be unable to read a new key.
    #[error("cannot give {} to the owner of signing.key: {error}", file.display())]
    Owner {
        /// The new key.
        file: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// A replica cannot rotate its transport key alone.
    #[error("this is a replica's home: rotate both its keys with pbft key rotate")]
    Replica,
    /// This file of the next transport key is missing.
    #[error("{} does not exist: either the rotation is already done, or run this command without --finish first", .0.display())]
    NotBegun(PathBuf),
    /// The replica's settings are invalid.
    #[error(transparent)]
    Home(#[from] HomeError),
    /// A key or a journal cannot be read or created.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// An operation on a file has failed.
    #[error(transparent)]
    Path(#[from] PathError),
    /// The caller's code has failed.
    #[error(transparent)]
    Caller(#[from] CallerError),
}

impl CodedError for RotationError {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::KeysElsewhere | Self::Interrupted => CONFIGURATION,
            Self::LeavesAgent => USAGE,
            Self::OtherKeyWaits(_) => EXISTS,
            Self::Owner { .. } => IO,
            Self::Replica => (ExitCode::Configuration, "Replica"),
            Self::NotBegun(_) => (ExitCode::Io, "NotBegun"),
            Self::Home(error) => error.codes(),
            Self::Key(error) => error.codes(),
            Self::Path(error) => error.codes(),
            Self::Caller(error) => error.codes(),
        }
    }
}

/// The choice of the signing key that replaces a replica's present one.
#[derive(Clone, Copy, Debug)]
pub enum NextSigningKey<'a> {
    /// A new key in a file, which must not follow a key in ssh-agent.
    File,
    /// A new key in a file, wherever the present one is.
    LeaveAgent,
    /// The key in ssh-agent that this file names.
    Agent(&'a Path),
}

impl NextSigningKey<'_> {
    /// The key in ssh-agent, if one is chosen, once it has shown that it can sign.
    pub fn given(self) -> Result<Option<SecretKey>, KeyError> {
        if let Self::Agent(path) = self { agent_key(path).map(Some) } else { Ok(None) }
    }

    /// Refuses to follow a key that cannot be copied with one that can, unless that is asked for.
    pub fn check_protection(self, home: &Path) -> Result<(), RotationError> {
        let is_external = read_signing_key(&home.join(SIGNING_KEY)).is_ok_and(|present| present.is_external());
        if is_external && matches!(self, Self::File) { Err(RotationError::LeavesAgent) } else { Ok(()) }
    }
}

/// Creates a replica's next keys. Existing ones are reused, because operators may already have signed for them.
///
/// `local_chain` gives the longest chain that the home's files prove. It is called only to check that an agent's key is new.
pub fn next_replica_keys(
    home: &Path,
    choice: NextSigningKey<'_>,
    local_chain: impl FnOnce() -> Result<Chain, CallerError>,
) -> Result<PublicKeys, RotationError> {
    Home::read_config(home)?;
    if !home.join(SIGNING_KEY).exists() {
        return Err(RotationError::KeysElsewhere);
    }
    let [signing, transport] = NEXT_KEY_FILES.map(|name| home.join("keys").join(name));
    if transport.exists() && !signing.exists() {
        return Err(RotationError::Interrupted);
    }
    if !signing.exists() {
        choice.check_protection(home)?;
    }
    let given = choice.given()?;
    if let Some(key) = &given {
        let is_in = |file: &Path| read_signing_key(file).is_ok_and(|found| found == *key);
        if signing.exists() {
            if !is_in(&signing) {
                return Err(RotationError::OtherKeyWaits(signing));
            }
        } else if is_in(&home.join(SIGNING_KEY)) || local_chain()?.head().has_listed(key.public()) {
            return Err(KeyError::UsedBefore(key.public()).into());
        }
    }
    Ok(PublicKeys { signing_key: keep_or_create(home, &signing, given)?, transport_key: keep_or_create(home, &transport, None)? })
}

/// The key in `file`. A missing file gets the `given` key, or else a random one.
fn keep_or_create(home: &Path, file: &Path, given: Option<SecretKey>) -> Result<PublicKey, RotationError> {
    if !file.exists() {
        write_key(file, &given.map_or_else(random_key, Ok)?)?;
        // The replica must be able to read the key, also if root has created it.
        let owned = home.join(SIGNING_KEY).metadata().and_then(|present| lchown(file, Some(present.uid()), None));
        owned.map_err(|error| RotationError::Owner { file: file.to_owned(), error })?;
    }
    Ok(read_signing_key(file).map_err(KeyError::Unreadable)?.public())
}

/// The rotation of a client's or operator's transport key.
#[derive(Debug)]
pub struct TransportRotation {
    /// The home's `keys/`.
    keys: PathBuf,
}

impl TransportRotation {
    /// Refuses a replica's home.
    pub fn of_home(home: &Path) -> Result<Self, RotationError> {
        if home.join("data").is_dir() { Err(RotationError::Replica) } else { Ok(Self { keys: home.join("keys") }) }
    }

    /// Creates the new key, and returns its file. An existing one is reused, because an operator may already have submitted it.
    pub fn begin(&self) -> Result<PathBuf, RotationError> {
        let file = self.keys.join(NEXT_TRANSPORT_KEY);
        if !file.exists() {
            write_key(&file, &random_key()?)?;
        }
        Ok(file)
    }

    /// Switches to the new key, and returns its file. `try_key` first checks that the cluster accepts the key.
    pub fn finish(&self, try_key: impl FnOnce() -> Result<(), CallerError>) -> Result<PathBuf, RotationError> {
        let next = self.keys.join(NEXT_TRANSPORT_KEY);
        if !next.exists() {
            return Err(RotationError::NotBegun(next));
        }
        try_key()?;
        let file = self.keys.join("transport.key");
        let replaced = fs::rename(&next, &file).and_then(|()| sync_directory(&self.keys));
        replaced.map_err(|error| PathError::new("replace", &file, error))?;
        Ok(file)
    }
}

/// Whether `key` is the transport key that this home is rotating to.
pub fn is_next_key(home: &Path, key: PublicKey) -> bool {
    read_secret_key(&home.join("keys").join(NEXT_TRANSPORT_KEY)).is_ok_and(|next| next.public() == key)
}
