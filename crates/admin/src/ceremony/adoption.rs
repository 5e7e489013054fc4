//! Checks that one home may adopt a cluster file, and writes the home's files.

use crate::ceremony::caller_error::CallerError;
use crate::ceremony::card::{Card, Role};
use crate::ceremony::cluster_file::{ClusterFile, ClusterFileError};
use crate::ceremony::codes::CONFIGURATION;
use crate::ceremony::document::{InvalidFile, read_config};
use crate::ceremony::draft_text::finalised;
use crate::ceremony::inherited_routes::InheritedRoutes;
use crate::ceremony::names::Names;
use crate::ceremony::settings::{apply_changes, settings};
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{Chain, ChainError, Genesis};
use pbft_os::paths::{PathError, copy_file, rename, write_file};
use pbft_os::{CodedError, ExitCode, Kind, ServiceConfig, hand_offs};
use pbft_replica::INITIAL_STATE_FILE;
use pbft_text::ReadError;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use toml::{Table, Value};

/// The checks have shown that the home's files may be replaced.
const HOME_FILE: Kind = Kind { name: "a home's file", private: false, replaces: Some(|_| true) };
const STATE_FILE: Kind = Kind { private: true, ..HOME_FILE };
/// A route may hold a proxy's password, now or later.
const CONFIG_FILE: Kind = STATE_FILE;

/// The reason why a home does not adopt a cluster file.
#[derive(Debug, thiserror::Error)]
pub enum AdoptionError {
    /// This directory is not a home, and contains none.
    #[error("{} holds no keys: give the directory that pbft ceremony card created", .0.display())]
    NoHomes(PathBuf),
    /// No card has the keys of this new home.
    #[error("the cluster file has no card with the keys in {}: have your newest card combined", .0.display())]
    NoCard(PathBuf),
    /// A present or former member would lose its name.
    #[error("the cluster file drops or renames a {role} of {name}: combine the cards with --join and your own home")]
    Renamed {
        /// The member's organisation.
        name: String,
        /// The member's role.
        role: Role,
    },
    /// The file's hand-offs conflict with the home's.
    #[error("the cluster file contradicts {}: {error}", home.display())]
    Conflict {
        /// The home.
        home: PathBuf,
        /// The conflict.
        error: ChainError,
    },
    /// The home belongs to another cluster, and cannot move.
    #[error(
        "{} belongs to another cluster ({}). If that cluster never ran, delete genesis.toml from each home and adopt again. For a \
         successor, a replica needs new keys: see pbft ceremony card --new-replica",
        home.display(),
        cluster.short()
    )]
    Foreign {
        /// The home.
        home: PathBuf,
        /// The id of its cluster.
        cluster: Digest,
    },
    /// In this proposal, the operators have chosen another successor than the file's cluster.
    #[error("{} names another successor: use the files of one recovery", .0.display())]
    OtherSuccessor(PathBuf),
    /// A file is unreadable or malformed.
    #[error(transparent)]
    Read(#[from] InvalidFile<ReadError>),
    /// The home's cluster file is invalid.
    #[error(transparent)]
    Adopted(#[from] InvalidFile<ClusterFileError>),
    /// The cluster file is invalid, or cannot be written.
    #[error(transparent)]
    ClusterFile(#[from] ClusterFileError),
    /// A value cannot be expressed in TOML.
    #[error(transparent)]
    Encode(#[from] toml::ser::Error),
    /// An operation on a file has failed.
    #[error(transparent)]
    Path(#[from] PathError),
    /// The caller's code has failed.
    #[error(transparent)]
    Caller(#[from] CallerError),
}

impl CodedError for AdoptionError {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::NoCard(_) | Self::Renamed { .. } => (ExitCode::Configuration, "NoCard"),
            Self::Foreign { .. } => (ExitCode::Configuration, "Foreign"),
            Self::ClusterFile(error) => error.codes(),
            Self::Path(error) => error.codes(),
            Self::Caller(error) => error.codes(),
            _ => CONFIGURATION,
        }
    }
}

/// A home before the adoption.
pub struct Adopter<'a> {
    /// The home's directory.
    pub home: &'a Path,
    /// Its signing key.
    pub key: PublicKey,
    /// The longest chain that its files prove, or `None` if it has no genesis yet.
    pub chain: Option<Chain>,
}

/// The successor that a lost cluster's operators have signed for.
pub struct ApprovedSuccessor {
    /// The file with their signatures.
    pub proposal: PathBuf,
    /// The successor's genesis.
    pub genesis: Genesis,
}

/// The homes in an organisation's directory, including the directory itself if it is one.
pub fn homes_in(directory: &Path) -> Result<Vec<PathBuf>, AdoptionError> {
    let inner = Role::ALL.iter().map(|role| directory.join(role.to_string()));
    let homes: Vec<PathBuf> = inner.chain([directory.to_owned()]).filter(|home| home.join("keys").is_dir()).collect();
    if homes.is_empty() { Err(AdoptionError::NoHomes(directory.to_owned())) } else { Ok(homes) }
}

/// The warnings that only the owner of these homes can work out, in addition to those of the file's summary.
pub fn owner_warnings(file: &ClusterFile, adoptions: &[Adoption<'_>]) -> Vec<String> {
    let mut warnings = namesakes(file, adoptions);
    warnings.extend(adoptions.iter().flat_map(Adoption::moves).collect::<BTreeSet<_>>());
    warnings.extend(adoptions.iter().flat_map(Adoption::renames).collect::<BTreeSet<_>>());
    warnings.extend(adoptions.iter().filter_map(Adoption::missing_command));
    warnings.extend(adoptions.iter().filter_map(|adoption| adoption.routes.as_ref()).map(InheritedRoutes::warning));
    warnings
}

/// Warnings for the new cards that use this organisation's name with none of its keys. Only their supposed owner can expose them.
fn namesakes(file: &ClusterFile, adoptions: &[Adoption<'_>]) -> Vec<String> {
    let is_known = |card: &Card| adoptions.iter().any(|adoption| adoption.knows(card));
    let has_own_name = |card: &Card| adoptions.iter().any(|adoption| adoption.name() == Some(&card.name));
    let keys = file.cards.iter().filter(|card| has_own_name(card) && !is_known(card)).flat_map(|card| &card.keys);
    keys.map(|(role, keys)| {
        format!("another card with your name has the {role} {}: stop unless it is or was yours", keys.signing_key)
    })
    .collect()
}

/// A home that may adopt a cluster file.
pub struct Adoption<'a> {
    home: &'a Path,
    file: &'a ClusterFile,
    key: PublicKey,
    is_replica: bool,
    origin: Origin,
    /// The home's `config.toml`, which is empty if there is none.
    config: Table,
    /// The cluster file that the home adopted before.
    earlier: Option<ClusterFile>,
    /// The state to copy, for a replica that founds a successor.
    initial_state: Option<PathBuf>,
    /// The `[service]` table to write, which only the home's owner may choose.
    service: Option<ServiceConfig>,
    /// The routes for a replica that has no settings yet.
    routes: Option<InheritedRoutes>,
}

/// The cluster that a home belongs to before the adoption.
enum Origin {
    None,
    /// With the hand-offs of both the home and the file.
    Same(Chain),
    Predecessor(Chain),
}

impl<'a> Adoption<'a> {
    /// Checks that a home may adopt a file, and changes nothing. `source` is the directory of the cluster file.
    ///
    /// A home of another cluster moves only to the successor that its operators have chosen (R22). In that case,
    /// `approved_successor` gets the home's chain, and must verify their signatures against it.
    pub fn check(
        adopter: Adopter<'a>,
        file: &'a ClusterFile,
        source: &Path,
        approved_successor: impl FnOnce(&Chain) -> Result<ApprovedSuccessor, CallerError>,
    ) -> Result<Self, AdoptionError> {
        let Adopter { home, key, chain } = adopter;
        let config = if home.join("config.toml").exists() { read_config(home)? } else { Table::new() };
        let role = file.card_with(key).and_then(|card| card.role_of(key));
        let is_replica = role == Some(Role::Replica) || config.contains_key("listen");
        let origin = match chain {
            None if role.is_none() => return Err(AdoptionError::NoCard(home.to_owned())),
            None => Origin::None,
            Some(known) if known.cluster_id() == file.chain.cluster_id() => {
                let conflict = |error| AdoptionError::Conflict { home: home.to_owned(), error };
                Origin::Same(known.extend(file.chain.hand_offs()).map_err(conflict)?)
            }
            Some(known) if is_replica || file.genesis().initial_state().is_none() => {
                return Err(AdoptionError::Foreign { home: home.to_owned(), cluster: known.cluster_id() });
            }
            Some(known) => {
                let approved = approved_successor(&known)?;
                if approved.genesis != *file.genesis() {
                    return Err(AdoptionError::OtherSuccessor(approved.proposal));
                }
                Origin::Predecessor(known)
            }
        };
        let founds_successor = file.genesis().initial_state().is_some() && file.founder_with(key).is_some();
        let initial_state = (founds_successor && matches!(origin, Origin::None)).then(|| source.join(INITIAL_STATE_FILE));
        if let Some(path) = &initial_state {
            path.metadata().map_err(|error| PathError::new("find the successor's state", path, error))?;
        }
        let earlier = ClusterFile::of_home(home)?;
        if let (Some(earlier), Origin::Same(chain)) = (&earlier, &origin) {
            check_names(earlier, file, chain)?;
        }
        let routes = if is_replica && config.is_empty() { InheritedRoutes::for_new_card(home) } else { None };
        Ok(Self { home, file, key, is_replica, origin, config, earlier, initial_state, service: None, routes })
    }

    /// Makes a replica's home start this program. Other homes ignore it.
    pub fn set_program(&mut self, service: &ServiceConfig) {
        self.service = self.is_replica.then(|| service.clone());
    }

    /// A line for a replica that will not start, because it does not know its program.
    fn missing_command(&self) -> Option<String> {
        let has_command = self.service.is_some() || self.config.get("service").is_some_and(|table| table.get("command").is_some());
        let advice = "give --service COMMAND, or set command under [service] in its config.toml";
        let is_missing = self.is_replica && self.file.genesis().service.program && !has_command;
        is_missing.then(|| format!("{} needs the command of the service's program: {advice}", self.home.display()))
    }

    /// The name of the home's organisation.
    fn name(&self) -> Option<&String> {
        self.earlier.iter().chain([self.file]).find_map(|file| file.card_with(self.key)).map(|card| &card.name)
    }

    /// Whether the home has signed this card, or adopted it before.
    fn knows(&self, card: &Card) -> bool {
        card.role_of(self.key).is_some() || self.earlier.as_ref().is_some_and(|earlier| earlier.cards.contains(card))
    }

    /// A line for each address that differs from the file that the home adopted before.
    fn moves(&self) -> Vec<String> {
        let all = |file: &ClusterFile| [file.addresses.for_replicas.clone(), file.addresses.for_clients.clone()].concat();
        let before = self.earlier.iter().filter(|_| matches!(self.origin, Origin::Same(_))).flat_map(all);
        before
            .zip(all(self.file))
            .filter(|(old, new)| old != new)
            .map(|(old, new)| format!("the address {old} changes to {new}"))
            .collect()
    }

    /// A line for each replica that has inherited one name, and gets another from a card. A liar could so escape its evidence.
    fn renames(&self) -> Vec<String> {
        let (Some(earlier), Origin::Same(chain)) = (&self.earlier, &self.origin) else { return Vec::new() };
        let names = Names::of_file(earlier).following(chain);
        let renamed = |card: &Card| {
            let old = names.of_key(card.member(Role::Replica)?.signing_key).filter(|old| *old != card.name)?;
            Some(format!("a replica for which {old} has vouched gets the name {}: stop unless it has changed hands", card.name))
        };
        self.file.cards.iter().filter_map(renamed).collect()
    }

    /// Writes the home's files. The genesis comes last, so that an interrupted adoption can be repeated.
    pub fn write(&self) -> Result<(), AdoptionError> {
        self.write_config()?;
        if let Origin::Predecessor(lost) = &self.origin {
            self.set_aside(lost)?;
        }
        if let Some(path) = &self.initial_state {
            copy_file(STATE_FILE, path, &self.home.join(INITIAL_STATE_FILE))?;
        }
        self.file.write(&self.home.join(ClusterFile::FILE))?;
        let chain = if let Origin::Same(longest) = &self.origin { longest } else { &self.file.chain };
        if !chain.hand_offs().is_empty() {
            let path = self.home.join(hand_offs::FILE);
            hand_offs::write(chain, &path).map_err(|error| PathError::write(&path, error))?;
        }
        match self.origin {
            Origin::Same(_) => Ok(()),
            _ => Ok(write_file(HOME_FILE, &self.home.join("genesis.toml"), finalised(self.file.genesis())?)?),
        }
    }

    /// Changes only the settings in which the two cluster files differ, so that the owner's own settings stay.
    fn write_config(&self) -> Result<(), AdoptionError> {
        let settings_of = |file| settings(file, self.is_replica.then_some(self.key));
        let before = match (&self.earlier, &self.origin) {
            _ if self.config.is_empty() => Some(Table::new()),
            (None, Origin::Same(_)) => None,
            (earlier, _) => Some(earlier.as_ref().map(settings_of).unwrap_or_default()),
        };
        let mut config = self.config.clone();
        if let Some(before) = before {
            apply_changes(&mut config, &before, settings_of(self.file));
        }
        if let Some(routes) = &self.routes {
            config.extend(routes.settings.clone());
        }
        if let Some(service) = &self.service {
            config.insert("service".to_owned(), Value::try_from(service)?);
        }
        if config == self.config {
            return Ok(());
        }
        Ok(write_file(CONFIG_FILE, &self.home.join("config.toml"), toml::to_string_pretty(&config)?)?)
    }

    /// Keeps the lost cluster's genesis and hand-offs, which still verify its backups, receipts and evidence.
    fn set_aside(&self, lost: &Chain) -> Result<(), AdoptionError> {
        let id = lost.cluster_id().short();
        copy_file(HOME_FILE, &self.home.join("genesis.toml"), &self.home.join(format!("genesis-{id}.toml")))?;
        let directories = ["."].into_iter().chain(self.config.get("state_directory").and_then(Value::as_str));
        let mut files = directories.map(|directory| self.home.join(directory).join(hand_offs::FILE)).filter(|path| path.exists());
        Ok(files.try_for_each(|path| rename(&path, &path.with_file_name(format!("{}-{id}", hand_offs::FILE))))?)
    }
}

/// Checks that every present or former member keeps its name. A liar could otherwise drop its name from the evidence against it.
fn check_names(earlier: &ClusterFile, file: &ClusterFile, chain: &Chain) -> Result<(), AdoptionError> {
    for Card { name, keys, .. } in &earlier.cards {
        let mut listed = keys.iter().filter(|(_, keys)| chain.head().has_listed(keys.signing_key));
        if let Some((role, _)) = listed.find(|(_, keys)| file.card_with(keys.signing_key).is_none_or(|card| card.name != *name)) {
            return Err(AdoptionError::Renamed { name: name.clone(), role: *role });
        }
    }
    Ok(())
}
