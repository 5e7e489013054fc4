//! Loads a client's home directory.

use crate::clock::Clock;
use crate::{Client, ClientConfig, ClientError};
use pbft_crypto::{KeyFileError, SecretKey, key_path, read_secret_key};
use pbft_files::{Limit, is_host_and_port, parse_toml, read_text, read_toml};
use pbft_message::{Chain, Genesis};
use pbft_network::NetworkConfig;
use serde::Deserialize;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A client's validated home directory: `config.toml`, `genesis.toml`, `keys/signing.key` and `keys/transport.key`.
///
/// A key that is missing from `keys/` is read from systemd's `$CREDENTIALS_DIRECTORY`.
#[derive(Clone, Debug)]
pub struct ClientHome {
    /// The configuration that the files describe. It may be changed before [`connect`](Self::connect).
    pub config: ClientConfig,
    /// The `[network]` table of `config.toml`.
    pub network: NetworkConfig,
    chain: Chain,
    path: PathBuf,
}

/// An error from opening a client's home directory.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HomeError {
    /// A file is missing, malformed or contradicts the genesis.
    #[error("{}: {problem}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The problem and its position.
        problem: String,
    },
    /// The directory belongs to a replica.
    #[error("{} is a replica's home: pass a client's home instead", .0.display())]
    ReplicaHome(PathBuf),
    /// A key file is unusable.
    #[error(transparent)]
    Key(#[from] KeyFileError),
    /// A published development key is used outside a test network.
    #[error("{} is a public development key, which only test networks accept: create keys with pbft keygen", .0.display())]
    DevelopmentKey(PathBuf),
    /// The home is valid, but the client could not be started.
    #[error(transparent)]
    Connect(#[from] ClientError),
}

/// A client's `config.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ConfigFile {
    replicas: Vec<String>,
    #[serde(default)]
    network: NetworkConfig,
}

impl ClientHome {
    /// Reads and validates a client's home directory.
    pub fn load(path: impl AsRef<Path>) -> Result<Self, HomeError> {
        let path = path.as_ref();
        if !path.join("config.toml").exists() && path.join("client-0").is_dir() {
            let problem =
                format!("this folder holds a whole network: pass a client's home, such as {}", path.join("client-0").display());
            return Err(invalid(path, problem));
        }
        let genesis = read_genesis(&path.join("genesis.toml"))?;
        let ConfigFile { replicas, network } = read_config(path, &genesis)?;
        let (signing_key, transport_key) = (read_key(path, "signing.key", &genesis)?, read_key(path, "transport.key", &genesis)?);
        let (genesis, file) = (Arc::new(genesis), path.join(Chain::FILE));
        Ok(Self {
            chain: Chain::new(genesis.clone()).extend_from_file(&file).map_err(|error| invalid(&file, error))?,
            config: ClientConfig::new(genesis, signing_key, transport_key, replicas),
            network,
            path: path.to_owned(),
        })
    }

    /// Like [`Client::connect`]. If the client's clock turns out to be behind its earlier requests, the client records this in
    /// the file `timestamp-floor` in the home, so that later processes are not refused. It keeps the changes of
    /// membership that it has followed in the file `hand-offs`.
    pub fn connect(&self) -> Result<Client, ClientError> {
        let clock = Clock::new(Some(self.path.join("timestamp-floor")));
        let is_own = Arc::ptr_eq(&self.config.genesis, self.chain.head().genesis());
        let stored = is_own.then(|| (self.chain.clone(), Some(self.path.join(Chain::FILE))));
        Client::start(self.config.clone(), self.network, clock, stored)
    }

    /// The verified hand-offs in the home's `hand-offs` file.
    pub const fn chain(&self) -> &Chain {
        &self.chain
    }
}

fn invalid(path: &Path, problem: impl ToString) -> HomeError {
    HomeError::File { path: path.to_owned(), problem: problem.to_string() }
}

fn read_genesis(path: &Path) -> Result<Genesis, HomeError> {
    let hint = if path.exists() { "" } else { "; a client's home must contain config.toml, genesis.toml and keys/" };
    let genesis: Genesis = read_toml(path, Limit::GENESIS).map_err(|error| invalid(path, format!("{error}{hint}")))?;
    genesis.check().map_err(|error| invalid(path, error))?;
    Ok(genesis)
}

fn read_config(home: &Path, genesis: &Genesis) -> Result<ConfigFile, HomeError> {
    let path = home.join("config.toml");
    let text = read_text(&path, Limit::CONFIG).map_err(|error| invalid(&path, error))?;
    if parse_toml::<toml::Table>(&text).is_ok_and(|settings| settings.contains_key("listen")) {
        return Err(HomeError::ReplicaHome(home.to_owned()));
    }
    let ConfigFile { replicas, network } = parse_toml(&text).map_err(|error| invalid(&path, error))?;
    let (found, expected) = (replicas.len(), genesis.replica_count());
    if found != expected {
        return Err(invalid(&path, format!("replicas lists {found} addresses, the genesis has {expected} replicas")));
    }
    if let Some(address) = replicas.iter().find(|address| !is_host_and_port(address)) {
        return Err(invalid(&path, format!("{address:?} in replicas is not host:port, such as \"alpha.example.org:7100\"")));
    }
    Ok(ConfigFile { replicas, network })
}

fn read_key(home: &Path, name: &str, genesis: &Genesis) -> Result<SecretKey, HomeError> {
    let path = key_path(home, name);
    let key = read_secret_key(&path)?;
    if key.is_development() && !genesis.test_network {
        return Err(HomeError::DevelopmentKey(path));
    }
    Ok(key)
}
