//! Creates the home of a restored replica, in the place of what is left of its old one.

use super::mounted::{self, ADMISSION_FILE};
use crate::commands::join::print_set_aside;
use pbft_backup::STAGING_DIRECTORY;
use pbft_ceremony::ClusterFile;
use pbft_ceremony::draft::finalised;
use pbft_ceremony::join::HomeFiles;
use pbft_ceremony::keys::{KeyError, create_journal_for, set_replica_aside, write_keys};
use pbft_ceremony::settings::{listen_settings, settings};
use pbft_ceremony::volume::is_unused_journal;
use pbft_changes::{Error, Proposal, Subject};
use pbft_command::client_home::{known_chain, read_toml};
use pbft_command::failure::Failure;
use pbft_command::output::print_warning;
use pbft_command::signing_key::SigningKey;
use pbft_command::signing_key::random_key;
use pbft_crypto::{Digest, SecretKey};
use pbft_files::paths::make_folder;
use pbft_files::paths::{PathError, rename, temporary_directory};
use pbft_files::{Limit, parent_directory};
use pbft_message::{Address, Amendment, Chain, Change, ChangeError, ReplicaEntry, ReplicaId};
use pbft_process::ExitCode;
use pbft_replica::{INITIAL_STATE_FILE, read_hand_offs};
use pbft_storage::FileDisk;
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
    Chain::FILE,
    ADMISSION_FILE,
    INITIAL_STATE_FILE,
    STAGING_DIRECTORY,
];

pub struct NewHome<'a> {
    pub path: &'a Path,
    pub file: &'a ClusterFile,
    pub replica: ReplicaId,
    /// `None` if the replica keeps its address.
    pub address: Option<Address>,
}

/// The change for which a home was created, if the home has never run. A first start binds the journal to the cluster.
pub fn earlier_proposal(home: &Path, chain: &Chain) -> Option<Change> {
    let Subject::Change(change) = Proposal::read(&home.join(ADMISSION_FILE)).ok()?.subject else { return None };
    let (journal, _) = read_hand_offs(FileDisk::open_unlocked_to_read(&home.join("data")).ok()?).ok()?;
    // A copy of a home that was admitted long ago has probably run.
    let is_old = chain.head().previous().is_some_and(|previous| previous.has_listed(journal.owner));
    (journal.cluster == Digest::ZERO && change.cluster == chain.cluster_id() && !is_old).then_some(change)
}

impl NewHome<'_> {
    /// Returns the amendment that admits the home. Unless it has a disk of its own, it appears whole or not at all.
    pub fn create(&self, signing: SecretKey) -> Result<Amendment, Failure> {
        let old_settings = self.old_settings();
        self.check_remains(old_settings.as_ref())?;
        let files = self.files(old_settings)?;
        if files.chain.head().has_listed(signing.public()) {
            return Err(KeyError::UsedBefore(signing.public()).into());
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
            mounted::replace_contents(self.path, unfinished.path(), [&signing, &transport])?;
            return Ok(amendment);
        }
        create_journal_for(unfinished.path(), [&signing, &transport])?;
        if let Some(old) = set_replica_aside(self.path)? {
            print_set_aside(&old);
        }
        rename(unfinished.path(), self.path)?;
        Ok(amendment)
    }

    pub fn not_its_home(&self) -> Failure {
        self.occupied(&format!("is not the home of replica {}: choose another --output", self.replica))
    }

    fn occupied(&self, problem: &str) -> Failure {
        Failure::new(ExitCode::Io, "Exists", format!("{} {problem}. Nothing was changed", self.path.display()))
    }

    fn old_settings(&self) -> Option<Table> {
        let path = self.path.join("config.toml");
        match read_toml::<Table>(&path, Limit::CONFIG) {
            Ok(config) => Some(config).filter(|config| !config.is_empty()),
            Err(failure) => {
                if path.exists() {
                    print_warning(&format!("the new home cannot take over the old settings: {}", failure.message));
                }
                None
            }
        }
    }

    fn files(&self, old_settings: Option<Table>) -> Result<HomeFiles, Failure> {
        let Self { file, replica, .. } = *self;
        let old = file.chain.head().amended().replica(replica).ok_or(Error::Refused(ChangeError::UnknownReplica(replica)))?;
        let mut config = old_settings.unwrap_or_else(|| {
            let mut config = settings(file, Some(old.signing_key));
            config.extend(file.addresses_of(old.signing_key).map(listen_settings).unwrap_or_default());
            config
        });
        if let Some(Address::Announced { replicas, clients }) = &self.address {
            config.remove("listen_clients");
            config.extend(listen_settings([replicas, clients]));
        }
        Ok(HomeFiles {
            genesis: finalised(file.genesis()).map_err(Failure::configuration)?.into(),
            config,
            chain: file.chain.clone(),
            cluster_file: Some(file.text()?),
        })
    }

    /// Refuses to rename anything but the remains of this replica's home.
    fn check_remains(&self, old_settings: Option<&Table>) -> Result<(), Failure> {
        let entries = match self.path.read_dir() {
            Ok(entries) => entries,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            Err(_) if self.path.is_file() => return Err(self.not_its_home()),
            Err(error) => return Err(PathError::new("list", self.path, error).into()),
        };
        let data = self.path.join("data");
        if data.is_symlink() && !data.exists() {
            return Err(self.occupied("links to a data directory that is missing: mount its disk, and create the directory"));
        }
        let is_replicas = match old_settings {
            Some(config) => config.contains_key("listen") && config.contains_key("replicas"),
            None => entries.flatten().all(|entry| belongs_in_home(&entry.file_name())),
        };
        let chain = &self.file.chain;
        let is_foreign = known_chain(None, Some(self.path)).is_ok_and(|its| its.cluster_id() != chain.cluster_id());
        let key = SigningKey::of_home(self.path).ok().map(|key| key.public());
        let is_member = self.file.members().any(|(_, keys)| Some(keys.signing_key) == key);
        let is_anothers = is_member && key.and_then(|key| chain.head().replica_with(key)) != Some(self.replica);
        if is_replicas && !is_foreign && !is_anothers { Ok(()) } else { Err(self.not_its_home()) }
    }
}

fn belongs_in_home(name: &OsStr) -> bool {
    CONTENTS.iter().any(|known| name == *known) || mounted::is_ignored(name) || is_unused_journal(name)
}
