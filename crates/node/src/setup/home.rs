//! Loading, checking and initialising a replica's home directory.

use crate::setup::config::ReplicaConfig;
use crate::setup::home_error::{HomeError, read_error};
use crate::setup::keys::read_keys;
use crate::setup::pairing::check_pairing;
use pbft_crypto::{Digest, PublicKey, SecretKey};
use pbft_message::Genesis;
use pbft_os::{Overrides, ServiceConfig, create_directory, read_text, read_toml};
use pbft_storage::{END_FILE, FileDisk, Identity, Journal, SEGMENT_SIZE, is_segment, is_snapshot};
use pbft_text::{Limit, parse_toml};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

/// A replica's validated home directory: `config.toml`, `genesis.toml`, `keys/signing.key`, `keys/transport.key` and `data/`.
#[derive(Clone, Debug)]
pub struct Home {
    /// The path of the directory.
    pub path: PathBuf,
    /// The replica's local settings.
    pub config: ReplicaConfig,
    /// The definition of the cluster.
    pub genesis: Arc<Genesis>,
    /// Signs votes. If it is [external](SecretKey::is_external), a failure to sign ends the process.
    pub signing_key: SecretKey,
    /// Authenticates connections.
    pub transport_key: SecretKey,
}

impl Home {
    /// Reads and validates a home without modifying it. Keys that the genesis does not list are checked when the replica starts.
    pub fn load(path: &Path) -> Result<Self, HomeError> {
        let genesis_path = path.join("genesis.toml");
        let genesis: Genesis = read_toml(&genesis_path, Limit::GENESIS).map_err(|error| read_error(&genesis_path, error))?;
        genesis.check().map_err(|source| HomeError::Genesis { path: genesis_path, source })?;
        let config = Self::read_config(path)?;
        let keys = read_keys(path, &genesis, config.replica);
        let invalid = |reason| HomeError::Config { path: path.join("config.toml"), reason: overrides().mention_in(reason) };
        // A mistake in the settings may be the reason why the keys do not match.
        let [signing_key, transport_key] = keys.map_err(|error| config.problem(&genesis).map_or(error, invalid))?;
        let home = Self { path: path.to_owned(), config, genesis: Arc::new(genesis), signing_key, transport_key };
        home.config_problem().map_or(Ok(home), |reason| Err(invalid(reason)))
    }

    /// Reads only the `config.toml` of the home at `path`. Unlike [`load`](Self::load), it needs no access to the secret keys.
    pub fn read_config(path: &Path) -> Result<ReplicaConfig, HomeError> {
        let path = path.join("config.toml");
        let invalid = |error| read_error(&path, error);
        let text = read_text(&path, Limit::CONFIG).map_err(invalid)?;
        let settings: toml::Table = parse_toml(&text).map_err(invalid)?;
        if settings.keys().filter(|name| !matches!(name.as_str(), "network" | "routes")).eq(["replicas"]) {
            let reason = "it has no listen setting, so this may be a client's folder; pass the home of a replica".to_owned();
            return Err(HomeError::Config { path, reason });
        }
        overrides().parse(&text).map_err(invalid)
    }

    /// The `[service]` table of `config.toml`. The result always has a directory, which starts from the home.
    pub fn service(&self) -> ServiceConfig {
        let config = self.config.service.clone();
        let directory = config.directory.as_ref().map_or_else(|| self.path.clone(), |directory| self.path.join(directory));
        ServiceConfig { directory: Some(directory), ..config }
    }

    /// The directory that holds the journal and the snapshots.
    pub fn data(&self) -> PathBuf {
        self.path.join("data")
    }

    /// Checks that a journal exists and that this user can read and write the data files. The journal's identity and integrity
    /// are checked later, when it is opened.
    pub fn check_data(&self) -> Result<(), HomeError> {
        let path = self.data();
        let unreadable = |path: &Path, source| HomeError::Read { path: path.to_owned(), source };
        let entries = match fs::read_dir(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(HomeError::NoJournal { path }),
            entries => entries.map_err(|error| unreadable(&path, error))?,
        };
        let mut found = false;
        for entry in entries {
            let entry = entry.map_err(|error| unreadable(&path, error))?;
            let name = entry.file_name();
            let is_journal = is_segment(&name.to_string_lossy());
            found |= is_journal;
            if is_journal || name == END_FILE || is_snapshot(&name.to_string_lossy()) {
                let file = fs::OpenOptions::new().read(true).write(true).open(entry.path());
                file.map_err(|error| unreadable(&entry.path(), error))?;
            }
        }
        if found { check_pairing(&self.path, self.transport_key.public()) } else { Err(HomeError::NoJournal { path }) }
    }

    /// The cluster and the signing key.
    pub(crate) fn identity(&self) -> Identity {
        Identity { cluster: self.genesis.cluster_id(), owner: self.signing_key.public() }
    }
}

/// The environment variables that override `config.toml`.
fn overrides() -> Overrides {
    Overrides::from_environment("PBFT_CONFIG_")
}

/// Creates `data/` with an empty journal for a new replica.
///
/// Call it only together with creating the key: a key whose journal is lost must not vote again (R16). If the cluster is not
/// known yet, pass `Digest::ZERO`; the first start then binds the journal to its cluster.
pub fn initialise_data(home: &Path, cluster: Digest, owner: PublicKey) -> Result<(), HomeError> {
    let path = home.join("data");
    let io_error = |source| HomeError::CreateData { path: path.clone(), source };
    create_directory(&path).map_err(io_error)?;
    let secret = random_secret().map_err(io_error)?;
    let disk = FileDisk::open(&path)?;
    Journal::create(disk, &Identity { cluster, owner }, &secret, SEGMENT_SIZE)?;
    Ok(())
}

/// Generates the secret that marks a journal's frames.
pub(crate) fn random_secret() -> io::Result<[u8; 32]> {
    let mut secret = [0; 32];
    getrandom::fill(&mut secret).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(secret)
}

/// Returns `true` for the published development keys, which are derived from guessable seeds.
pub fn is_development_key(key: &SecretKey) -> bool {
    key.is_development()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_an_empty_or_missing_home_names_the_command_that_restores_it() {
        let disk = tempfile::tempdir().unwrap();
        for path in [disk.path(), &disk.path().join("replica")] {
            let message = Home::load(path).err().unwrap().to_string();
            assert!(message.ends_with("If the disk was lost, run pbft member restore"), "{message}");
        }
    }
}
