//! Makes a home of an empty volume and a mounted secret, without ever giving a key a second journal (R16).
//!
//! A secret outlives its volume, so it must not be enough to create a journal. A new volume therefore draws a random id, and the
//! home in which the key was created gives up its unused journal for that one id. Each of the two steps is a single rename.

use crate::ceremony::caller_error::CallerError;
use crate::ceremony::cluster_file::ClusterFile;
use crate::ceremony::codes::{CONFIGURATION, IO};
use crate::ceremony::document::{InvalidFile, read_config};
use crate::ceremony::keyring::{HomeKey, Keyring};
use crate::ceremony::keys::{DataInUse, KeyError, create_journal, random_key, read_key};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{Chain, Genesis};
use pbft_node::{HomeError, check_pairing};
use pbft_os::paths::{PathError, copy_file, rename, temporary_directory, write_file};
use pbft_os::{CodedError, ExitCode, Kind, hand_offs, key_path, read_text, read_toml};
use pbft_storage::{FileDisk, Identity, Journal, LockError, OpenError};
use pbft_text::{Limit, ReadError};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::str::FromStr;

const FILE: Kind = Kind { name: "a home's file", private: true, replaces: Some(|_| true) };
const GRANT_FILE: &str = "keys/volume.grant";
/// The file in which a client remembers the sealed ranges.
const SEALS_FILE: &str = "seals";
/// With the volume's id, the name of its journal until that is granted.
const WAITING_PREFIX: &str = "data.waiting-";
/// With the volume's id, the name of the journal that was given up.
const MOVED_PREFIX: &str = "data.moved-";
const ID_DIGITS: usize = 32;

/// Whether an entry of a home is a journal that waits for a grant, or that a grant has given up.
pub fn is_unused_journal(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name.starts_with(WAITING_PREFIX) || name.starts_with(MOVED_PREFIX)
}

/// The reason why a volume is not ready, or gets no grant.
#[derive(Debug, thiserror::Error)]
pub enum VolumeError {
    /// The volume's journal belongs to another key.
    #[error("this volume holds the data of a replica with other keys: save what you need of it, and use a new volume")]
    Foreign,
    /// The secret holds no grant yet.
    #[error(
        "this volume has no journal, so the replica must not vote: run pbft volume grant {volume} in the home of key {}, and add \
         {GRANT_FILE} to the secret",
        key.short()
    )]
    NotGranted {
        /// The id for which to ask for a grant.
        volume: String,
        /// The replica's signing key.
        key: PublicKey,
    },
    /// The secret holds the grant for another volume.
    #[error(
        "this volume has no journal, so the replica must not vote: its key's journal is on another volume. Mount that one; if it is \
         lost, replace the replica with pbft member restore"
    )]
    GrantedElsewhere,
    /// This home has given its journal away, or lost it.
    #[error(
        "{} has no journal to give, and a key never gets a second one: replace the replica with pbft member restore",
        .0.display()
    )]
    NoJournal(PathBuf),
    /// The journal in this home has been used.
    #[error(
        "{} has no unused journal, so its replica may have voted: make a new one for the volume with pbft member restore",
        .0.display()
    )]
    UsedJournal(PathBuf),
    /// A replica holds the lock of this data directory.
    #[error(transparent)]
    Locked(DataInUse),
    /// The data directory cannot be opened.
    #[error(transparent)]
    Data(LockError),
    /// The journal cannot be read.
    #[error(transparent)]
    Journal(OpenError),
    /// The journal belongs to another transport key.
    #[error(transparent)]
    Pairing(HomeError),
    /// A file is unreadable or malformed.
    #[error(transparent)]
    Read(#[from] InvalidFile<ReadError>),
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

impl CodedError for VolumeError {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::Foreign => (ExitCode::Configuration, "Foreign"),
            Self::NotGranted { .. } | Self::GrantedElsewhere | Self::NoJournal(_) | Self::UsedJournal(_) => {
                (ExitCode::Configuration, "NoJournal")
            }
            Self::Locked(_) => (ExitCode::Io, "Locked"),
            Self::Data(_) => IO,
            Self::Journal(_) | Self::Pairing(_) | Self::Read(_) => CONFIGURATION,
            Self::Key(error) => error.codes(),
            Self::Path(error) => error.codes(),
            Self::Caller(error) => error.codes(),
        }
    }
}

/// The id of a volume, with a correct checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeId(String);

/// A text is not the id of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("copy the 40 digits that pbft volume prepare printed")]
pub struct VolumeIdError;

impl FromStr for VolumeId {
    type Err = VolumeIdError;

    fn from_str(text: &str) -> Result<Self, VolumeIdError> {
        let id = text.get(..ID_DIGITS).filter(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit())).map(with_checksum);
        id.filter(|id| id == text).map(Self).ok_or(VolumeIdError)
    }
}

/// A mistyped id would use up the only grant, so an id ends with a checksum.
fn with_checksum(digits: &str) -> String {
    format!("{digits}{}", Digest::of("pbft volume id", &[digits.as_bytes()]).short())
}

/// The contents of the grant file. It is a signature, so that nobody is tempted to write one by hand.
fn grant_text(keyring: &dyn Keyring, home: &Path, key: HomeKey, volume: &str) -> Result<String, VolumeError> {
    let digest = if key.is_open_ssh {
        // Anyone can make a second home for a key in an HSM. Its grant must not work beside the first one's transport key.
        Digest::of("pbft paired volume grant", &[volume.as_bytes(), transport_key(home)?.as_bytes()])
    } else {
        Digest::of("pbft volume grant", &[volume.as_bytes()])
    };
    Ok(STANDARD.encode(keyring.sign(home, &digest)?.as_bytes()))
}

fn transport_key(home: &Path) -> Result<PublicKey, KeyError> {
    read_key(&key_path(home, "transport.key")).map(|key| key.public())
}

/// Copies a home's files out of `keys/`, where a secret is mounted, and checks that a replica has its journal.
///
/// `known_chain` reads the genesis and the hand-offs in the secret's directory. A replica's new volume gives
/// [`VolumeError::NotGranted`] until the secret holds the file that [`grant`] writes.
pub fn prepare(
    keyring: &dyn Keyring,
    home: &Path,
    known_chain: impl FnOnce(&Path) -> Result<Chain, CallerError>,
) -> Result<(), VolumeError> {
    let secret = home.join("keys");
    let is_replica = read_config(&secret)?.contains_key("listen");
    let has_journal = home.join("data").exists();
    if is_replica && has_journal {
        check_owner(keyring, home)?;
    }
    copy_files(&secret, home, known_chain(&secret)?)?;
    if is_replica && !has_journal { claim_journal(keyring, home) } else { Ok(()) }
}

/// Refuses the volume of another replica before any of its files is replaced. A damaged journal is left for `pbftd` to report.
fn check_owner(keyring: &dyn Keyring, home: &Path) -> Result<(), VolumeError> {
    let disk = FileDisk::open_unlocked_to_read(&home.join("data")).map_err(VolumeError::Data)?;
    let Ok(journal) = Journal::read(disk, |_, _| {}) else { return Ok(()) };
    if journal.identity.owner == keyring.key(home)?.public { Ok(()) } else { Err(VolumeError::Foreign) }
}

fn copy_files(secret: &Path, home: &Path, mut chain: Chain) -> Result<(), VolumeError> {
    let file = home.join(hand_offs::FILE);
    // The volume's hand-offs may be newer than the secret's, unless they are those of a predecessor.
    let earlier = read_toml::<Genesis>(&home.join("genesis.toml"), Limit::GENESIS);
    if earlier.is_ok_and(|genesis| genesis.check().is_ok() && genesis.cluster_id() == chain.cluster_id()) {
        chain = hand_offs::read(&chain, &file).map_err(|error| InvalidFile::new(&file, error))?;
    }
    hand_offs::write(&chain, &file).map_err(|error| PathError::new("write", &file, error))?;
    // A gateway adds the seals that it sees to the volume's file, and must not forget them.
    if secret.join(SEALS_FILE).exists() && !home.join(SEALS_FILE).exists() {
        copy_file(FILE, &secret.join(SEALS_FILE), &home.join(SEALS_FILE))?;
    }
    let mut names =
        ["genesis.toml", "config.toml", ClusterFile::FILE, "gateway.secret"].into_iter().filter(|name| secret.join(name).exists());
    Ok(names.try_for_each(|name| copy_file(FILE, &secret.join(name), &home.join(name)))?)
}

fn claim_journal(keyring: &dyn Keyring, home: &Path) -> Result<(), VolumeError> {
    let key = keyring.key(home)?;
    let (volume, journal) = waiting_journal(home, key.public)?;
    let Ok(grant) = read_text(&home.join(GRANT_FILE), Limit::KEY) else {
        return Err(VolumeError::NotGranted { volume, key: key.public });
    };
    if grant.trim() != grant_text(keyring, home, key, &volume)? {
        return Err(VolumeError::GrantedElsewhere);
    }
    Ok(rename(&journal, &home.join("data"))?)
}

/// The volume's id and the path of its unused journal, which are created at the first call for a key.
fn waiting_journal(home: &Path, owner: PublicKey) -> Result<(String, PathBuf), VolumeError> {
    let prefix = format!("{WAITING_PREFIX}{}-", owner.short());
    let mut entries = home.read_dir().map_err(|error| PathError::new("list", home, error))?.flatten();
    if let Some(found) =
        entries.find_map(|entry| Some((entry.file_name().to_str()?.strip_prefix(&prefix)?.to_owned(), entry.path())))
    {
        return Ok(found);
    }
    let volume = with_checksum(random_key()?.public().to_string().split_at(ID_DIGITS).0);
    let (unfinished, journal) = (temporary_directory(home)?, home.join(format!("{prefix}{volume}")));
    create_journal(unfinished.path(), owner)?;
    Ok(rename(&unfinished.path().join("data"), &journal).map(|()| (volume, journal))?)
}

/// Gives up a new replica's unused journal in favour of one volume, and returns the file of the grant.
pub fn grant(keyring: &dyn Keyring, home: &Path, VolumeId(volume): &VolumeId) -> Result<PathBuf, VolumeError> {
    let key = keyring.key(home)?;
    let moved = home.join(format!("{MOVED_PREFIX}{volume}"));
    if !moved.exists() {
        give_up_journal(home, key, &moved)?;
    }
    let file = home.join(GRANT_FILE);
    write_file(FILE, &file, grant_text(keyring, home, key, volume)? + "\n")?;
    Ok(file)
}

fn give_up_journal(home: &Path, key: HomeKey, moved: &Path) -> Result<(), VolumeError> {
    let data = home.join("data");
    if !data.exists() {
        return Err(VolumeError::NoJournal(home.to_owned()));
    }
    if key.is_open_ssh {
        check_pairing(home, transport_key(home)?).map_err(VolumeError::Pairing)?;
    }
    let locked = FileDisk::open_to_read(&data).map_err(|error| match error {
        LockError::Locked { directory } => VolumeError::Locked(DataInUse(directory)),
        error => VolumeError::Data(error),
    })?;
    let journal = Journal::read(locked.share(), |_, _| {}).map_err(VolumeError::Journal)?;
    if journal.records > 0 || journal.identity != (Identity { cluster: Digest::ZERO, owner: key.public }) {
        return Err(VolumeError::UsedJournal(home.to_owned()));
    }
    Ok(rename(&data, moved)?)
}
