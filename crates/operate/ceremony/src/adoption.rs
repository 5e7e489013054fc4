//! Checks that one home may adopt a cluster file, and writes the home's files.

use super::settings::{apply_changes, settings};
use crate::commands::genesis::finalised;
use pbft_ceremony::{Card, ClusterFile, Names, Role};
use pbft_changes::Proposal;
use pbft_command::client_home::{local_chain, read_toml};
use pbft_command::failure::Failure;
use pbft_command::output::print_warning;
use pbft_command::signing_key::SigningKey;
use pbft_crypto::PublicKey;
use pbft_files::paths::{PathError, copy_file, rename, write_file};
use pbft_files::{Kind, Limit};
use pbft_message::Chain;
use pbft_process::ExitCode;
use pbft_replica::INITIAL_STATE_FILE;
use std::path::{Path, PathBuf};
use toml::{Table, Value};

/// The checks have shown that the home's files may be replaced.
const HOME_FILE: Kind = Kind { name: "a home's file", private: false, replaces: Some(|_| true) };
const STATE_FILE: Kind = Kind { private: true, ..HOME_FILE };
/// A route may hold a proxy's password, now or later.
const CONFIG_FILE: Kind = STATE_FILE;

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
}

/// The cluster that a home belongs to before the adoption.
enum Origin {
    None,
    /// With the hand-offs of both the home and the file.
    Same(Chain),
    Predecessor(Chain),
}

impl<'a> Adoption<'a> {
    /// Changes nothing. `source` is the directory of the cluster file.
    pub fn check(home: &'a Path, file: &'a ClusterFile, source: &Path) -> Result<Self, Failure> {
        let (key, config) = (SigningKey::of_home(home)?.public(), home.join("config.toml"));
        let config: Table = if config.exists() { read_toml(&config, Limit::CONFIG)? } else { Table::new() };
        let role = file.card_with(key).and_then(|card| card.role_of(key));
        let is_replica = role == Some(Role::Replica) || config.contains_key("listen");
        let origin = match home.join("genesis.toml").exists().then(|| local_chain(home)).transpose()? {
            None if role.is_none() => {
                let message =
                    format!("the cluster file has no card with the keys in {}: have your newest card combined", home.display());
                return Err(Failure::new(ExitCode::Configuration, "NoCard", message));
            }
            None => Origin::None,
            Some(known) if known.cluster_id() == file.chain.cluster_id() => {
                let conflict = |error| Failure::configuration(format!("the cluster file contradicts {}: {error}", home.display()));
                Origin::Same(known.extend(file.chain.hand_offs()).map_err(conflict)?)
            }
            Some(known) if is_replica || file.genesis().initial_state().is_none() => return Err(foreign(home, &known)),
            Some(known) => check_succession(&known, file, source).map(|()| Origin::Predecessor(known))?,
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
        Ok(Self { home, file, key, is_replica, origin, config, earlier, initial_state })
    }

    /// The name of the home's organisation.
    pub fn name(&self) -> Option<&String> {
        self.earlier.iter().chain([self.file]).find_map(|file| file.card_with(self.key)).map(|card| &card.name)
    }

    /// Whether the home has signed this card, or adopted it before.
    pub fn knows(&self, card: &Card) -> bool {
        card.role_of(self.key).is_some() || self.earlier.as_ref().is_some_and(|earlier| earlier.cards.contains(card))
    }

    /// A line for each address that differs from the file that the home adopted before.
    pub fn moves(&self) -> Vec<String> {
        let all = |file: &ClusterFile| [file.addresses.for_replicas.clone(), file.addresses.for_clients.clone()].concat();
        let before = self.earlier.iter().filter(|_| matches!(self.origin, Origin::Same(_))).flat_map(all);
        before
            .zip(all(self.file))
            .filter(|(old, new)| old != new)
            .map(|(old, new)| format!("the address {old} changes to {new}"))
            .collect()
    }

    /// A line for each replica that has inherited one name, and gets another from a card. A liar could so escape its evidence.
    pub fn renames(&self) -> Vec<String> {
        let (Some(earlier), Origin::Same(chain)) = (&self.earlier, &self.origin) else { return Vec::new() };
        let names = Names::of_file(earlier).following(chain);
        let renamed = |card: &Card| {
            let old = names.of_key(card.member(Role::Replica)?.signing_key).filter(|old| *old != card.name)?;
            Some(format!("a replica for which {old} has vouched gets the name {}: stop unless it has changed hands", card.name))
        };
        self.file.cards.iter().filter_map(renamed).collect()
    }

    /// The genesis comes last, so that an interrupted adoption can be repeated.
    pub fn write(&self) -> Result<(), Failure> {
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
            let path = self.home.join(Chain::FILE);
            chain.write_file(&path).map_err(|error| PathError::write(&path, error))?;
        }
        match self.origin {
            Origin::Same(_) => Ok(()),
            _ => Ok(write_file(HOME_FILE, &self.home.join("genesis.toml"), finalised(self.file.genesis())?)?),
        }
    }

    /// Changes only the settings in which the two cluster files differ, so that the owner's own settings stay.
    fn write_config(&self) -> Result<(), Failure> {
        let settings_of = |file| settings(file, self.is_replica.then_some(self.key));
        let before = match (&self.earlier, &self.origin) {
            _ if self.config.is_empty() => Table::new(),
            (None, Origin::Same(_)) => return Ok(()),
            (earlier, _) => earlier.as_ref().map(settings_of).unwrap_or_default(),
        };
        let mut config = self.config.clone();
        apply_changes(&mut config, &before, settings_of(self.file));
        if config == self.config {
            return Ok(());
        }
        Ok(write_file(
            CONFIG_FILE,
            &self.home.join("config.toml"),
            toml::to_string_pretty(&config).map_err(Failure::configuration)?,
        )?)
    }

    /// Keeps the lost cluster's genesis and hand-offs, which still verify its backups, receipts and evidence.
    fn set_aside(&self, lost: &Chain) -> Result<(), Failure> {
        let id = lost.cluster_id().short();
        copy_file(HOME_FILE, &self.home.join("genesis.toml"), &self.home.join(format!("genesis-{id}.toml")))?;
        let directories = ["."].into_iter().chain(self.config.get("state_directory").and_then(Value::as_str));
        let mut files = directories.map(|directory| self.home.join(directory).join(Chain::FILE)).filter(|path| path.exists());
        Ok(files.try_for_each(|path| rename(&path, &path.with_file_name(format!("{}-{id}", Chain::FILE))))?)
    }
}

/// Checks that every present or former member keeps its name. A liar could otherwise drop its name from the evidence against it.
fn check_names(earlier: &ClusterFile, file: &ClusterFile, chain: &Chain) -> Result<(), Failure> {
    for Card { name, keys, .. } in &earlier.cards {
        let mut listed = keys.iter().filter(|(_, keys)| chain.head().has_listed(keys.signing_key));
        if let Some((role, _)) = listed.find(|(_, keys)| file.card_with(keys.signing_key).is_none_or(|card| card.name != *name)) {
            let message =
                format!("the cluster file drops or renames a {role} of {name}: combine the cards with --join and your own home");
            return Err(Failure::new(ExitCode::Configuration, "NoCard", message));
        }
    }
    Ok(())
}

/// Checks that the operators of the `known` cluster have chosen the file's cluster as its successor (R22).
fn check_succession(known: &Chain, file: &ClusterFile, source: &Path) -> Result<(), Failure> {
    let path = source.join(Proposal::SUCCESSOR_FILE);
    let proposal = Proposal::read(&path)?;
    if proposal.approved_successor(proposal.chain(known, &print_warning)?.head())? != file.genesis() {
        return Err(Failure::configuration(format!("{} names another successor: use the files of one recovery", path.display())));
    }
    Ok(())
}

fn foreign(home: &Path, known: &Chain) -> Failure {
    let message = format!(
        "{} belongs to another cluster ({}). If that cluster never ran, delete genesis.toml from each home and adopt again. For a \
         successor, a replica needs new keys: see pbft ceremony card --new-replica",
        home.display(),
        known.cluster_id().short()
    );
    Failure::new(ExitCode::Configuration, "Foreign", message)
}
