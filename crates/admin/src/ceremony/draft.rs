//! Builds a genesis step by step from the participants' public keys, without cards.

pub use crate::ceremony::draft_text::finalised;

use crate::ceremony::card::{PublicKeys, Role};
use crate::ceremony::codes::{CONFIGURATION, USAGE};
use crate::ceremony::document::InvalidFile;
use crate::ceremony::draft_text;
use crate::ceremony::genesis_checks::{ImpossibleAccounts, check_accounts, is_open, warnings};
use crate::ceremony::keys::development_keys;
use crate::ceremony::service_options::{ServiceOptions, UnusedQuota};
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{Genesis, GenesisError, Hazard};
use pbft_os::paths::{PathError, write_file};
use pbft_os::{CodedError, ExitCode, Kind, parent_directory, read_text};
use pbft_text::{Limit, ReadError, parse_toml};
use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};

/// An existing draft is parsed before it is replaced, so its kind is known.
const DRAFT: Kind = Kind { name: "a draft", private: false, replaces: Some(|_| true) };
const GENESIS: Kind = Kind { name: "a genesis", private: false, replaces: None };

/// Development keys can be recognised from their public half only by generating them, so only the first numbers are tried.
const DEVELOPMENT_NUMBERS: u32 = 256;

/// The reason why a draft was not changed or finalised.
#[derive(Debug, thiserror::Error)]
pub enum DraftError {
    /// The draft has a mistake.
    #[error(transparent)]
    Invalid(#[from] InvalidFile<DraftMistake>),
    /// A new member's keys are unsuitable.
    #[error(transparent)]
    Keys(#[from] UnsuitableKeys),
    /// A cluster may depend on this file.
    #[error(
        "{} is a complete genesis and not a draft, so a change would make it another cluster's. To add a client to its cluster, use \
         pbft client add. For a new cluster, add to a copy named draft.toml without the opening comment",
        .0.display()
    )]
    Finalised(PathBuf),
    /// The store would start without accounts, and that was not asked for.
    #[error(
        "without accounts, any one client could read and erase every key: give --accounts, or --open if all participants trust each \
         other. pbft ceremony gives each founder an account instead"
    )]
    Open,
    /// The service has no quota.
    #[error(transparent)]
    Quota(#[from] UnusedQuota),
    /// A value cannot be expressed in TOML.
    #[error(transparent)]
    Encode(#[from] toml::ser::Error),
    /// An operation on a file has failed.
    #[error(transparent)]
    Path(#[from] PathError),
}

impl CodedError for DraftError {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::Invalid(InvalidFile { error: DraftMistake::DevelopmentKey(_), .. }) => {
                (ExitCode::Configuration, "DevelopmentKey")
            }
            Self::Invalid(_) | Self::Keys(_) | Self::Encode(_) => CONFIGURATION,
            Self::Finalised(_) => (ExitCode::Configuration, "Finalised"),
            Self::Open | Self::Quota(_) => USAGE,
            Self::Path(error) => error.codes(),
        }
    }
}

/// A mistake in a draft.
#[derive(Debug, thiserror::Error)]
pub enum DraftMistake {
    /// The text is unreadable or malformed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The genesis is invalid.
    #[error(transparent)]
    Genesis(#[from] GenesisError),
    /// Nobody could create the accounts.
    #[error(transparent)]
    Accounts(#[from] ImpossibleAccounts),
    /// A parameter is outside its safe range.
    #[error("{0}")]
    Hazard(Hazard),
    /// This list is written in a way that cannot be extended.
    #[error("write the {0} as [[{0}]] tables")]
    Layout(&'static str),
    /// The service's name differs from a built-in one only in case or spaces.
    #[error("there is no service {written:?}: write name = {meant:?}")]
    MisspeltService {
        /// The name in the draft.
        written: String,
        /// The name of the built-in service.
        meant: String,
    },
    /// Anyone can generate this key, and the cluster is not a test network.
    #[error("{0} is a public development key, which only test networks accept: use pbft keygen")]
    DevelopmentKey(PublicKey),
}

/// The reason why a member's keys cannot be added to a draft.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnsuitableKeys {
    /// The two keys are the same.
    #[error("the signing key and the transport key must differ")]
    Equal,
    /// No signature could be verified with this key.
    #[error("{0} is not a valid public key")]
    Invalid(PublicKey),
    /// Another member has one of the keys.
    #[error("the key {key} is already in {}", draft.display())]
    Listed {
        /// The key.
        key: PublicKey,
        /// The draft.
        draft: PathBuf,
    },
}

/// The choices that turn a draft into a genesis.
#[derive(Clone, Copy, Debug, Default)]
pub struct Finalisation {
    /// Whether clients have no rights until the operators have signed accounts for them.
    pub accounts: bool,
    /// Whether the store may start without accounts.
    pub open: bool,
    /// The quota and the protocol version.
    pub service_options: ServiceOptions,
}

/// A genesis that was written from a draft.
#[derive(Debug)]
pub struct Finalised {
    /// The genesis.
    pub genesis: Genesis,
    /// The id of another cluster, if the draft was a valid genesis of that one and not marked as a draft.
    pub former_id: Option<Digest>,
    /// The reasons to think twice before founding the cluster.
    pub warnings: Vec<String>,
}

/// Adds a member to a draft, which is created if it does not exist. Returns the member's index, which for a replica is its id.
pub fn add_member(draft: &Path, role: Role, keys: PublicKeys) -> Result<usize, DraftError> {
    // Concurrent additions would overwrite each other. Not every file system has locks.
    let _lock = File::open(parent_directory(draft)).and_then(|directory| directory.lock().map(|()| directory));
    let text = if draft.exists() { read_draft(draft)? } else { String::new() };
    let text = if text.is_empty() { draft_text::empty()? } else { text };
    let genesis: Genesis = parse_toml(&text).map_err(|error| mistake(draft, error))?;
    if draft_text::is_finalised(draft, &text, &genesis) {
        return Err(DraftError::Finalised(draft.to_owned()));
    }
    check_keys(keys, draft, &genesis)?;
    let (list, number) = match role {
        Role::Replica => ("replicas", genesis.replicas.len()),
        Role::Client => ("clients", genesis.clients.len()),
        Role::Operator => ("operators", genesis.operators.len()),
    };
    let edited = draft_text::with_member(&text, list, keys).filter(|edited| parse_toml::<Genesis>(edited).is_ok());
    let edited = edited.ok_or_else(|| mistake(draft, DraftMistake::Layout(list)))?;
    write_file(DRAFT, draft, edited)?;
    Ok(number)
}

fn check_keys(keys: PublicKeys, draft: &Path, genesis: &Genesis) -> Result<(), UnsuitableKeys> {
    if keys.signing_key == keys.transport_key {
        return Err(UnsuitableKeys::Equal);
    }
    for key in [keys.signing_key, keys.transport_key] {
        key.check().map_err(|_| UnsuitableKeys::Invalid(key))?;
        if all_keys(genesis).any(|other| other == key) {
            return Err(UnsuitableKeys::Listed { key, draft: draft.to_owned() });
        }
    }
    Ok(())
}

impl Finalisation {
    /// Validates a draft, and writes the genesis to the new file `output`. `built_in_services` names the services that `pbftd` runs.
    pub fn finalise(self, draft: &Path, output: &Path, built_in_services: &[&str]) -> Result<Finalised, DraftError> {
        let text = read_draft(draft)?;
        let mut genesis: Genesis = parse_toml(&text).map_err(|error| mistake(draft, error))?;
        check_startable(&genesis, built_in_services).map_err(|error| mistake(draft, error))?;
        let former_id = draft_text::may_be_finalised(&text, &genesis).then(|| genesis.cluster_id());
        self.service_options.apply(&mut genesis)?;
        if self.accounts {
            genesis.require_accounts();
        }
        // A cluster that depends on this file can change its parameters, but not its genesis.
        let is_unchanged = former_id == Some(genesis.cluster_id());
        if let Some(hazard) = genesis.hazards().into_iter().next().filter(|_| !is_unchanged) {
            return Err(mistake(draft, DraftMistake::Hazard(hazard)));
        }
        // The protocol version affects the size of the largest message.
        genesis.check().map_err(|error| mistake(draft, error))?;
        check_accounts(&genesis).map_err(|error| mistake(draft, error))?;
        if is_open(&genesis) && !self.open {
            return Err(DraftError::Open);
        }
        write_finalised(output, &genesis)?;
        let warnings = warnings(&genesis, built_in_services);
        Ok(Finalised { genesis, former_id: former_id.filter(|_| !is_unchanged), warnings })
    }
}

/// Refuses a genesis with which a member could not start.
fn check_startable(genesis: &Genesis, built_in_services: &[&str]) -> Result<(), DraftMistake> {
    genesis.check()?;
    let service = &genesis.service.name;
    if let Some(&meant) = built_in_services.iter().find(|name| *name != service && name.eq_ignore_ascii_case(service.trim())) {
        return Err(DraftMistake::MisspeltService { written: service.clone(), meant: meant.to_owned() });
    }
    let development: BTreeSet<PublicKey> = (0..DEVELOPMENT_NUMBERS).flat_map(development_keys).map(|key| key.public()).collect();
    if let Some(key) = all_keys(genesis).find(|key| development.contains(key) && !genesis.test_network) {
        return Err(DraftMistake::DevelopmentKey(key));
    }
    Ok(())
}

/// Writes a finalised genesis to a new file.
pub fn write_finalised(path: &Path, genesis: &Genesis) -> Result<(), DraftError> {
    Ok(write_file(GENESIS, path, finalised(genesis)?)?)
}

fn read_draft(draft: &Path) -> Result<String, DraftError> {
    read_text(draft, Limit::GENESIS).map_err(|error| mistake(draft, error))
}

fn mistake(draft: &Path, mistake: impl Into<DraftMistake>) -> DraftError {
    DraftError::Invalid(InvalidFile::new(draft, mistake.into()))
}

fn all_keys(genesis: &Genesis) -> impl Iterator<Item = PublicKey> {
    let replicas = genesis.replicas.iter().flat_map(|entry| [entry.signing_key, entry.transport_key]);
    let clients = genesis.clients.iter().chain(&genesis.operators).flat_map(|entry| [entry.signing_key.0, entry.transport_key]);
    replicas.chain(clients)
}
