//! Creates the home of a restored replica, in the place of what is left of its old one.

use super::error::RestoreError;
use super::mounted::{self, ADMISSION_FILE};
use super::notice::Notice;
use crate::ceremony::draft::finalised;
use crate::ceremony::home::STAGING_DIRECTORY;
use crate::ceremony::join::HomeFiles;
use crate::ceremony::keyring::Keyring;
use crate::ceremony::keys::{KeyError, create_journal_for, random_key, set_replica_aside, write_keys};
use crate::ceremony::rotation::NextSigningKey;
use crate::ceremony::settings::{listen_settings, settings};
use crate::ceremony::volume::is_unused_journal;
use crate::ceremony::{ClusterFile, InheritedRoutes, InvalidFile};
use crate::changes::amend::repeat::Intent;
use crate::changes::error::Error;
use crate::changes::proposal::format::{Proposal, Subject};
use pbft_crypto::{Digest, SecretKey};
use pbft_message::{Address, Amendment, Chain, Change, ChangeError, ReplicaEntry, ReplicaId};
use pbft_os::paths::{PathError, make_folder, rename, temporary_directory};
use pbft_os::{hand_offs, parent_directory, read_toml};
use pbft_replica::{INITIAL_STATE_FILE, read_hand_offs};
use pbft_storage::FileDisk;
use pbft_text::Limit;
use std::ffi::OsStr;
use std::io::ErrorKind;
use std::path::Path;
use toml::Table;

/// The names in a replica's home.
const CONTENTS: [&str; 10] = [
    "data",
    "keys",
    "config.toml",
    "genesis.toml",
    "replica.log",
    ClusterFile::FILE,
    hand_offs::FILE,
    ADMISSION_FILE,
    INITIAL_STATE_FILE,
    STAGING_DIRECTORY,
];

/// The home that a restored replica is to get.
pub struct NewHome<'a> {
    /// Its directory, which may hold the remains of the old home.
    pub path: &'a Path,
    /// The home from which the cluster is asked. Its routes are known to work, and replace those that are lost.
    pub operator_home: &'a Path,
    /// The cluster that those remains belong to, or `None` if they do not tell. The home of another cluster is never replaced.
    pub old_cluster: Option<Digest>,
    /// The cluster file, with the newest hand-offs.
    pub file: &'a ClusterFile,
    /// The replica's present id.
    pub replica: ReplicaId,
    /// `None` if the replica keeps its address.
    pub address: Option<Address>,
    /// Reads the signing key in the remains.
    pub keyring: &'a dyn Keyring,
    /// Receives the notices as they arise.
    pub notify: &'a dyn Fn(Notice),
}

/// The change for which a home was created, if the home has never run. A first start binds the journal to the cluster.
fn earlier_proposal(home: &Path, chain: &Chain) -> Option<Change> {
    let Subject::Change(change) = Proposal::read(&home.join(ADMISSION_FILE)).ok()?.subject else { return None };
    let (journal, _) = read_hand_offs(FileDisk::open_unlocked_to_read(&home.join("data")).ok()?).ok()?;
    // A copy of a home that was admitted long ago has probably run.
    let is_old = chain.head().previous().is_some_and(|previous| previous.has_listed(journal.owner));
    (journal.cluster == Digest::ZERO && change.cluster == chain.cluster_id() && !is_old).then_some(change)
}

impl NewHome<'_> {
    /// Creates the home unless an earlier call has, and returns the change that admits it.
    pub fn prepare(&self, choice: NextSigningKey<'_>) -> Result<Intent, RestoreError> {
        let chain = &self.file.chain;
        let given_key = choice.given()?;
        if let Some(Change { epoch, amendment: Amendment::ReplaceReplica { replica: then, keys, address }, .. }) =
            earlier_proposal(self.path, chain)
        {
            let meant = chain.head().replica_with(keys.signing_key).or_else(|| chain.head().current_id(epoch, then));
            if meant.is_some_and(|meant| meant != self.replica) {
                return Err(self.not_its_home());
            }
            let has_same_key = given_key.as_ref().is_none_or(|key| key.public() == keys.signing_key);
            if meant.is_some() && has_same_key && (self.address.is_none() || self.address == address) {
                return Ok(Intent::of(Amendment::ReplaceReplica { replica: self.replica, keys, address }, chain));
            }
        }
        choice.check_protection(self.path)?;
        self.create(given_key.map_or_else(random_key, Ok)?).map(Intent::Make)
    }

    /// Returns the amendment that admits the home. Unless it has a disk of its own, it appears whole or not at all.
    fn create(&self, signing: SecretKey) -> Result<Amendment, RestoreError> {
        let old_settings = self.old_settings();
        self.check_remains(old_settings.as_ref())?;
        let files = self.files(old_settings)?;
        if files.chain.head().has_listed(signing.public()) {
            return Err(KeyError::UsedBefore(signing.public()).into());
        }
        if let Some(notice) = files.program_notice() {
            (self.notify)(Notice::Settings(notice));
        }
        let transport = random_key()?;
        let keys = ReplicaEntry { signing_key: signing.public(), transport_key: transport.public() };
        let amendment = Amendment::ReplaceReplica { replica: self.replica, keys, address: self.address.clone() };
        let proposal = Proposal::new(Subject::Change(files.chain.head().propose(amendment.clone())), &files.chain);

        make_folder(parent_directory(self.path))?;
        let stays_in_place = mounted::has_own_disk(self.path);
        let unfinished = temporary_directory(if stays_in_place { self.path } else { parent_directory(self.path) })?;
        make_folder(&unfinished.path().join("keys"))?;
        write_keys(unfinished.path(), [&signing, &transport])?;
        files.write(unfinished.path())?;
        proposal.create(&unfinished.path().join(ADMISSION_FILE))?;
        if stays_in_place {
            mounted::replace_contents(self.path, unfinished.path(), [&signing, &transport], self.notify)?;
            return Ok(amendment);
        }
        create_journal_for(unfinished.path(), [&signing, &transport])?;
        if let Some(old) = set_replica_aside(self.path)? {
            (self.notify)(Notice::HomeSetAside(old));
        }
        rename(unfinished.path(), self.path)?;
        Ok(amendment)
    }

    fn not_its_home(&self) -> RestoreError {
        RestoreError::NotItsHome(self.path.to_owned(), self.replica)
    }

    fn old_settings(&self) -> Option<Table> {
        let path = self.path.join("config.toml");
        match read_toml::<Table>(&path, Limit::CONFIG) {
            Ok(config) => Some(config).filter(|config| !config.is_empty()),
            Err(error) => {
                if path.exists() {
                    (self.notify)(Notice::SettingsLost(InvalidFile::new(&path, error)));
                }
                None
            }
        }
    }

    fn files(&self, old_settings: Option<Table>) -> Result<HomeFiles, RestoreError> {
        let Self { file, replica, .. } = *self;
        let old = file.chain.head().amended().replica(replica).ok_or(Error::Refused(ChangeError::UnknownReplica(replica)))?;
        let mut config = old_settings.unwrap_or_else(|| {
            let mut config = settings(file, Some(old.signing_key));
            config.extend(file.addresses_of(old.signing_key).map(listen_settings).unwrap_or_default());
            if let Some(routes) = InheritedRoutes::for_lost_home(self.path, self.operator_home) {
                config.extend(routes.settings.clone());
                (self.notify)(Notice::RoutesInherited(routes));
            }
            config
        });
        if let Some(Address::Announced { replicas, clients }) = &self.address {
            config.remove("listen_clients");
            config.extend(listen_settings([replicas, clients]));
        }
        Ok(HomeFiles {
            genesis: finalised(file.genesis())?.into(),
            config,
            chain: file.chain.clone(),
            cluster_file: Some(file.text()?),
        })
    }

    /// Refuses to rename anything but the remains of this replica's home.
    fn check_remains(&self, old_settings: Option<&Table>) -> Result<(), RestoreError> {
        let entries = match self.path.read_dir() {
            Ok(entries) => entries,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            Err(_) if self.path.is_file() => return Err(self.not_its_home()),
            Err(error) => return Err(PathError::new("list", self.path, error).into()),
        };
        let data = self.path.join("data");
        if data.is_symlink() && !data.exists() {
            return Err(RestoreError::MissingDisk(self.path.to_owned()));
        }
        let is_replicas = match old_settings {
            Some(config) => config.contains_key("listen") && config.contains_key("replicas"),
            None => entries.flatten().all(|entry| belongs_in_home(&entry.file_name())),
        };
        let chain = &self.file.chain;
        let is_foreign = self.old_cluster.is_some_and(|its| its != chain.cluster_id());
        let key = self.keyring.key(self.path).ok().map(|key| key.public);
        let is_member = self.file.members().any(|(_, keys)| Some(keys.signing_key) == key);
        let is_anothers = is_member && key.and_then(|key| chain.head().replica_with(key)) != Some(self.replica);
        if is_replicas && !is_foreign && !is_anothers { Ok(()) } else { Err(self.not_its_home()) }
    }
}

fn belongs_in_home(name: &OsStr) -> bool {
    CONTENTS.iter().any(|known| name == *known) || mounted::is_ignored(name) || is_unused_journal(name)
}
