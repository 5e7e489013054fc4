//! Loads a client's home directory.

use crate::clock::Clock;
use crate::config::Lifetime;
use crate::{Client, ClientConfig, ClientError, ExternalSigner, SaveError, hand_offs_file};
use pbft_crypto::SecretKey;
use pbft_message::{Chain, Genesis};
use pbft_network::{NetworkConfig, Routes};
use pbft_os::{KeyFileError, Overrides, hand_offs, key_path, read_secret_key, read_text, read_toml};
use pbft_text::{Limit, is_host_and_port, parse_toml};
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
    /// The `[[routes]]` of `config.toml`.
    pub routes: Routes,
    chain: Chain,
    signer: Option<ExternalSigner>,
    path: PathBuf,
    /// The directory of the files that the client writes.
    state_directory: PathBuf,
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
    #[error("{} is a public development key, which only test networks accept: create keys with pbft ceremony card", .0.display())]
    DevelopmentKey(PathBuf),
    /// The home is valid, but the client could not be started.
    #[error(transparent)]
    Connect(#[from] ClientError),
}

/// A client's `config.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConfigFile {
    /// The `host:port` of each replica of the genesis, indexed by replica ID. `[[routes]]` can override any member's address.
    pub replicas: Vec<String>,
    /// Where the client keeps `hand-offs`, `seals` and `timestamp-floor`, if not in its home. Set it for a read-only home. A
    /// relative path starts at the home.
    pub state_directory: Option<PathBuf>,
    #[serde(default)]
    network: NetworkConfig,
    #[serde(default)]
    routes: Routes,
}

impl Client {
    /// Loads a client's home directory and [connects](Self::connect) to its cluster. To change the timeout, use [`ClientHome`].
    pub fn open(home: impl AsRef<Path>) -> Result<Self, HomeError> {
        Ok(ClientHome::load(home)?.connect()?)
    }
}

impl ClientHome {
    /// Reads and validates a client's home directory.
    pub fn load(path: impl AsRef<Path>) -> Result<Self, HomeError> {
        Self::load_with_signer(path, None)
    }

    /// Like [`load`](Self::load). With a `signer`, `keys/signing.key` is not read, and `config.signing_key` is a random placeholder
    /// that [`connect`](Self::connect) ignores.
    pub fn load_with_signer(path: impl AsRef<Path>, signer: Option<ExternalSigner>) -> Result<Self, HomeError> {
        let path = path.as_ref();
        if !path.join("config.toml").exists() && path.join("client-0").is_dir() {
            let problem =
                format!("this folder holds a whole network: pass a client's home, such as {}", path.join("client-0").display());
            return Err(invalid(path, problem));
        }
        let genesis = read_genesis(&path.join("genesis.toml"))?;
        let ConfigFile { replicas, state_directory, network, routes } = read_config(path, &genesis)?;
        let signing_key = match signer {
            Some(_) => SecretKey::generate().map_err(|error| invalid(path, error))?,
            None => read_key(path, "signing.key", &genesis)?,
        };
        let transport_key = read_key(path, "transport.key", &genesis)?;
        let (genesis, state_directory) = (Arc::new(genesis), state_directory.map(|directory| path.join(directory)));
        let mut chain = Chain::new(genesis.clone());
        // The owner of a read-only home may have put a newer file there than the client has saved.
        for file in [Some(path), state_directory.as_deref()].into_iter().flatten().map(|directory| directory.join(hand_offs::FILE))
        {
            chain = hand_offs::read(&chain, &file).map_err(|error| invalid(&file, error))?;
        }
        Ok(Self {
            chain,
            signer,
            path: path.to_owned(),
            config: ClientConfig::new(genesis, signing_key, transport_key, replicas),
            network,
            routes,
            state_directory: state_directory.unwrap_or_else(|| path.to_owned()),
        })
    }

    /// Like [`Client::connect`]. If the client's clock turns out to be behind its earlier requests, the client records this in
    /// the file `timestamp-floor`, so that later processes are not refused. It keeps the changes of membership that it has
    /// followed in the file `hand-offs`. Both are in the home, or in the `state_directory` of `config.toml`. A failure to write
    /// them is logged as a warning.
    pub fn connect(&self) -> Result<Client, ClientError> {
        self.start(Lifetime::Long)
    }

    /// Like [`connect`](Self::connect), for a process that makes a few calls and exits.
    #[doc(hidden)]
    pub fn connect_briefly(&self) -> Result<Client, ClientError> {
        self.start(Lifetime::Short)
    }

    fn start(&self, lifetime: Lifetime) -> Result<Client, ClientError> {
        let clock = Clock::new(Some(self.state_directory.join("timestamp-floor")));
        let is_own = Arc::ptr_eq(&self.config.genesis, self.chain.head().genesis());
        let stored = is_own.then(|| (self.chain.clone(), Some(self.hand_offs_file())));
        let mut client =
            Client::start(self.config.clone(), self.signer.clone(), self.network, self.routes.clone(), clock, stored, lifetime)?;
        client.home = Some(self.path.as_path().into());
        client.state_directory = Some(self.state_directory.as_path().into());
        Ok(client)
    }

    /// The verified hand-offs in the `hand-offs` files of the home and the state directory, when the home was loaded.
    pub const fn chain(&self) -> &Chain {
        &self.chain
    }

    /// The directory of the files that a home's client writes. It reads no keys.
    #[doc(hidden)]
    pub fn state_directory_of(path: &Path) -> Result<PathBuf, HomeError> {
        let config = read_config(path, &read_genesis(&path.join("genesis.toml"))?)?;
        Ok(path.join(config.state_directory.unwrap_or_default()))
    }

    /// Checks that the client will be able to save hand-offs. Call it when a long-running program starts.
    pub fn check_writable(&self) -> Result<(), SaveError> {
        hand_offs_file::check(&self.hand_offs_file())
    }

    /// Saves the hand-offs that `client` has followed since the home was loaded. A client tries that by itself, once for each
    /// change. Call this to try again, or to learn whether it failed. Nothing is saved in a home that has adopted another
    /// cluster meanwhile, because it could not be loaded again.
    pub fn save_hand_offs(&self, client: &Client) -> Result<(), SaveError> {
        let chain = client.chain();
        let is_new = chain.cluster_id() == self.chain.cluster_id() && chain.epoch() > self.chain.epoch();
        let has_moved =
            || read_genesis(&self.path.join("genesis.toml")).is_ok_and(|genesis| genesis.cluster_id() != chain.cluster_id());
        if is_new && !has_moved() { hand_offs_file::save(&self.hand_offs_file(), &chain) } else { Ok(()) }
    }

    fn hand_offs_file(&self) -> PathBuf {
        self.state_directory.join(hand_offs::FILE)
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
    let overrides = Overrides::from_environment("PBFT_CLIENT_CONFIG_");
    let config: ConfigFile = overrides.parse(&text).map_err(|error| invalid(&path, error))?;
    let refused = |problem: String| invalid(&path, overrides.mention_in(problem));
    let (found, expected) = (config.replicas.len(), genesis.replica_count());
    if found != expected {
        return Err(refused(format!("replicas lists {found} addresses, the genesis has {expected} replicas")));
    }
    if let Some(address) = config.replicas.iter().find(|address| !is_host_and_port(address)) {
        // Whatever precedes an `@` may be a password.
        let address = address.rsplit('@').next().unwrap_or_default();
        return Err(refused(format!("{address:?} in replicas is not host:port, such as \"alpha.example.org:7100\"")));
    }
    Ok(config)
}

fn read_key(home: &Path, name: &str, genesis: &Genesis) -> Result<SecretKey, HomeError> {
    let path = key_path(home, name);
    let key = read_secret_key(&path)?;
    if key.is_development() && !genesis.test_network {
        return Err(HomeError::DevelopmentKey(path));
    }
    Ok(key)
}
