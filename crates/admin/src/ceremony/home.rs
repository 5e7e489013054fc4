//! Writes the home directories of replicas and clients.

use pbft_crypto::SecretKey;
use pbft_message::{ClientEntry, ClientId, Genesis, ReplicaEntry};
use pbft_node::initialise_data;
use pbft_os::{Kind, create_directory, write_secret_key};
use serde::Serialize;
use std::io;
use std::path::Path;

pub use pbft_node::STAGING_DIRECTORY;

/// Settings in a home that this module created, which callers may rewrite.
const SETTINGS: Kind = Kind { name: "a TOML file", private: false, replaces: Some(|_| true) };

/// The secret keys of a replica or client.
#[derive(Clone, Debug)]
pub struct Keys {
    /// Signs votes or requests.
    pub signing: SecretKey,
    /// Authenticates connections.
    pub transport: SecretKey,
}

impl Keys {
    /// Generates random keys.
    pub fn generate() -> io::Result<Self> {
        Ok(Self { signing: SecretKey::generate()?, transport: SecretKey::generate()? })
    }

    /// The genesis entry of a replica with these keys.
    pub fn replica_entry(&self) -> ReplicaEntry {
        ReplicaEntry { signing_key: self.signing.public(), transport_key: self.transport.public() }
    }

    /// The genesis entry of a client or operator with these keys.
    pub fn client_entry(&self) -> ClientEntry {
        ClientEntry { signing_key: ClientId(self.signing.public()), transport_key: self.transport.public() }
    }
}

/// Writes the files that every home has: `keys/`, `config.toml` and `genesis.toml`.
pub fn write_home(home: &Path, keys: &Keys, config: &impl Serialize, genesis: &Genesis) -> io::Result<()> {
    let folder = home.join("keys");
    create_directory(&folder).map_err(|error| io::Error::other(format!("cannot create {}: {error}", folder.display())))?;
    write_secret_key(&folder.join("signing.key"), &keys.signing).map_err(io::Error::other)?;
    write_secret_key(&folder.join("transport.key"), &keys.transport).map_err(io::Error::other)?;
    write_toml(&home.join("config.toml"), config)?;
    write_toml(&home.join("genesis.toml"), genesis)
}

/// Writes a replica's home, including a data directory with an empty journal.
pub fn write_replica_home(home: &Path, keys: &Keys, config: &impl Serialize, genesis: &Genesis) -> io::Result<()> {
    write_home(home, keys, config, genesis)?;
    initialise_data(home, genesis.cluster_id(), keys.signing.public()).map_err(io::Error::other)
}

/// Durably writes `value` to `path` as TOML, replacing any file there.
pub fn write_toml(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let text = toml::to_string_pretty(value).map_err(io::Error::other)?;
    SETTINGS.write(path, text.as_bytes()).map_err(|error| io::Error::other(format!("cannot write {}: {error}", path.display())))
}
