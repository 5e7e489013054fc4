//! Creates an organisation's homes with their keys, and the card that introduces them.

use crate::ceremony::caller_error::CallerError;
use crate::ceremony::card::{Card, CardError, Role, parse_name};
use crate::ceremony::codes::{CONFIGURATION, EXISTS, USAGE};
use crate::ceremony::keyring::{Keyring, public_keys};
use crate::ceremony::keys::{
    KeyError, agent_key, create_journal_for, key_files, random_key, set_replica_aside, write_key, write_keys,
};
use pbft_crypto::{PublicKey, SecretKey};
use pbft_os::paths::{PathError, copy_file, make_folder, rename, temporary_directory};
use pbft_os::{CodedError, ExitCode, Kind};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const KEY: Kind = Kind { name: "a key", private: true, replaces: None };

/// The reason why an organisation's card was not made.
#[derive(Debug, thiserror::Error)]
pub enum OrganisationError {
    /// The roles include a replica, but there is no address.
    #[error("give the replica's --address, or choose --roles without replica")]
    NoAddress,
    /// There is an address, but no replica.
    #[error("--address is for a replica: add replica to --roles")]
    NoReplica,
    /// There is an operator's key, but no operator.
    #[error("--operator-key is for an operator: add operator to --roles")]
    NoOperator,
    /// An earlier card lists the keys of a home that is gone.
    #[error(
        "{} is missing, but {} lists its keys: leave {role} out of --roles, or {} to create new keys",
        home.display(),
        card.display(),
        way_to_new_keys(*role)
    )]
    MissingHome {
        /// The home.
        home: PathBuf,
        /// The earlier card.
        card: PathBuf,
        /// The home's role.
        role: Role,
    },
    /// This operator's home has another key than the given one.
    #[error("{} has another key, and keys are never overwritten: choose another --output", .0.display())]
    OtherOperatorKey(PathBuf),
    /// This replica's home has another key than the given one.
    #[error("{} has another key, and keys are never overwritten: see pbft key rotate", .0.display())]
    OtherReplicaKey(PathBuf),
    /// The card is invalid, or cannot be written.
    #[error(transparent)]
    Card(#[from] CardError),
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

impl CodedError for OrganisationError {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::NoAddress | Self::NoReplica | Self::NoOperator => USAGE,
            Self::MissingHome { .. } => CONFIGURATION,
            Self::OtherOperatorKey(_) | Self::OtherReplicaKey(_) => EXISTS,
            Self::Card(error) => error.codes(),
            Self::Key(error) => error.codes(),
            Self::Path(error) => error.codes(),
            Self::Caller(error) => error.codes(),
        }
    }
}

fn way_to_new_keys(role: Role) -> &'static str {
    if role == Role::Replica { "run pbft member restore, or pass --new-replica" } else { "delete that card" }
}

/// An organisation that takes part in a ceremony.
#[derive(Clone, Debug, Default)]
pub struct Organisation {
    /// A name that [`parse_name`] accepts.
    pub name: String,
    /// The directory that gets the card, and a home for each role.
    pub directory: PathBuf,
    /// The organisation's roles.
    pub roles: Vec<Role>,
    /// The address at which the others reach the replica.
    pub address: Option<String>,
    /// The address at which clients reach it, if that differs.
    pub client_address: Option<String>,
    /// A key file that a new operator's home gets in place of a new signing key.
    pub operator_key: Option<PathBuf>,
    /// The file that names the replica's signing key, if ssh-agent holds it.
    pub replica_key: Option<PathBuf>,
    /// Whether to rename the replica's home, and give the replica new keys.
    pub new_replica: bool,
}

/// The files that [`Organisation::make_card`] has left.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct MadeCard {
    /// The card.
    pub card: PathBuf,
    /// The homes that got new keys.
    pub created: Vec<PathBuf>,
    /// The homes that already had keys.
    pub kept: Vec<PathBuf>,
}

impl Organisation {
    /// Creates the homes that are missing, and writes the card. `on_set_aside` learns the new path of an old replica's home.
    pub fn make_card(&self, keyring: &dyn Keyring, on_set_aside: impl FnOnce(&Path)) -> Result<MadeCard, OrganisationError> {
        // The name becomes part of a path.
        parse_name(&self.name).map_err(CardError::Name)?;
        self.check_roles()?;
        let replica_key = self.replica_key.as_deref().map(agent_key).transpose()?;
        if let Some(key) = &replica_key {
            self.check_replica_key(keyring, key.public())?;
        }
        make_folder(&self.directory)?;
        if self.new_replica
            && let Some(old) = set_replica_aside(&self.home(Role::Replica))?
        {
            on_set_aside(&old);
        }
        let mut made = MadeCard { card: self.card_file(), created: Vec::new(), kept: Vec::new() };
        let mut keys = BTreeMap::new();
        for &role in &self.roles {
            let home = self.home(role);
            if home.exists() {
                made.kept.push(home.clone());
            } else {
                self.create_home(role, replica_key.as_ref())?;
                made.created.push(home.clone());
            }
            let [_, transport_key] = key_files(&home);
            keys.insert(role, public_keys(keyring, &home, &transport_key)?);
        }
        let addresses = [self.address.clone(), self.client_address.clone()];
        let card = Card::new(self.name.clone(), addresses, keys, |role, digest| {
            keyring.sign(&self.home(role), digest).map_err(OrganisationError::Caller)
        })?;
        card.write(&made.card)?;
        Ok(made)
    }

    /// The home for one of the organisation's roles.
    pub fn home(&self, role: Role) -> PathBuf {
        self.directory.join(role.to_string())
    }

    fn card_file(&self) -> PathBuf {
        self.directory.join(format!("{}.card", self.name))
    }

    /// Checks that the roles suit the other fields and an earlier card. [`Self::make_card`] does so too.
    pub fn check_roles(&self) -> Result<(), OrganisationError> {
        match (self.roles.contains(&Role::Replica), &self.address) {
            (true, None) => return Err(OrganisationError::NoAddress),
            (false, Some(_)) => return Err(OrganisationError::NoReplica),
            _ if self.operator_key.is_some() && !self.roles.contains(&Role::Operator) => return Err(OrganisationError::NoOperator),
            _ => {}
        }
        // A home that was moved to its server must not silently get a twin with other keys.
        let Ok(earlier) = Card::read(&self.card_file()) else { return Ok(()) };
        let mut kept = self.roles.iter().copied().filter(|role| *role != Role::Replica || !self.new_replica);
        let Some(role) = kept.find(|role| earlier.member(*role).is_some() && !self.home(*role).exists()) else { return Ok(()) };
        Err(OrganisationError::MissingHome { home: self.home(role), card: self.card_file(), role })
    }

    /// Refuses an operator's key that [`Self::make_card`] would ignore, because the operator's home has another.
    pub fn check_operator_key(&self, keyring: &dyn Keyring, key: PublicKey) -> Result<(), OrganisationError> {
        let home = self.home(Role::Operator);
        if home.exists() && keyring.key(&home)?.public != key {
            return Err(OrganisationError::OtherOperatorKey(home));
        }
        Ok(())
    }

    /// Refuses a key that would get a second journal, or that would be ignored.
    fn check_replica_key(&self, keyring: &dyn Keyring, key: PublicKey) -> Result<(), OrganisationError> {
        let home = self.home(Role::Replica);
        let is_in_home = keyring.key(&home).is_ok_and(|present| present.public == key);
        if home.exists() && !self.new_replica {
            return if is_in_home { Ok(()) } else { Err(OrganisationError::OtherReplicaKey(home)) };
        }
        let is_on_card = Card::read(&self.card_file()).is_ok_and(|card| card.role_of(key).is_some());
        if is_in_home || is_on_card { Err(KeyError::UsedBefore(key).into()) } else { Ok(()) }
    }

    /// The home appears whole or not at all, so a replica's key never lacks its journal.
    fn create_home(&self, role: Role, replica_key: Option<&SecretKey>) -> Result<(), KeyError> {
        let unfinished = temporary_directory(&self.directory)?;
        let home = unfinished.path();
        let signing = match replica_key {
            Some(key) if role == Role::Replica => key.clone(),
            _ => random_key()?,
        };
        let transport = random_key()?;
        make_folder(&home.join("keys"))?;
        if let (Role::Operator, Some(key)) = (role, &self.operator_key) {
            copy_file(KEY, key, &home.join("keys/signing.key"))?;
            write_key(&home.join("keys/transport.key"), &transport)?;
        } else {
            write_keys(home, [&signing, &transport])?;
        }
        if role == Role::Replica {
            create_journal_for(home, [&signing, &transport])?;
        }
        Ok(rename(home, &self.home(role))?)
    }
}
