//! Creates the files of a test network: a genesis, and a home for each replica, each client and one operator.

use crate::failure::Failure;
use clap::ValueEnum;
use pbft_crypto::SecretKey;
use pbft_localnet::{Keys, write_home, write_replica_home, write_toml};
use pbft_message::{Genesis, Parameters, ReplicaId, ServiceParameters};
use pbft_node::{ExitCode, LimitsConfig, ReplicaConfig, TimingConfig};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The settings of a test network. Address lists are indexed by replica ID.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The number of clients.
    pub clients: u32,
    /// The replicas' listen addresses. One replica is created for each.
    pub listen: Vec<SocketAddr>,
    /// The replicas' listen addresses for clients, if clients use separate ports.
    pub listen_clients: Option<Vec<SocketAddr>>,
    /// The `host:port` at which replicas connect to each replica.
    pub reach: Vec<String>,
    /// The `host:port` at which clients connect to each replica.
    pub reach_clients: Vec<String>,
    /// The replicated service.
    pub service: Service,
    /// The replicas' timeouts.
    pub timing: TimingConfig,
}

/// A built-in service that a network can replicate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Service {
    /// The key-value store.
    #[default]
    Kv,
    /// A service that does nothing, for benchmarks.
    Null,
}

impl Service {
    /// The service's name in the genesis.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Kv => "kv",
            Self::Null => "null",
        }
    }
}

/// A network whose files have been created.
#[derive(Clone, Debug)]
pub struct Network {
    /// The genesis, of which every home has a copy.
    pub genesis: Genesis,
    /// The replicas' homes, indexed by replica ID.
    pub replicas: Vec<PathBuf>,
    /// The clients' homes.
    pub clients: Vec<PathBuf>,
}

/// A client's `config.toml`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientConfig {
    /// The `host:port` of each replica, indexed by replica ID.
    pub replicas: Vec<String>,
}

/// Generates a secret key.
pub fn random_key() -> Result<SecretKey, Failure> {
    SecretKey::generate().map_err(|error| Failure::io(format!("cannot generate a key: {error}")))
}

/// Creates a network's files in `output`, which must be missing or empty.
pub fn make(output: &Path, plan: &Plan) -> Result<Network, Failure> {
    let keys = |count| (0..count).map(|_| Keys::generate()).collect::<io::Result<Vec<_>>>().map_err(Failure::io);
    let (replica_keys, client_keys) = (keys(plan.listen.len())?, keys(plan.clients as usize)?);
    let operator_keys = Keys::generate().map_err(Failure::io)?;
    let genesis = Genesis {
        name: "testnet".to_owned(),
        test_network: true,
        parameters: Parameters::default(),
        service: ServiceParameters { name: plan.service.name().to_owned(), ..ServiceParameters::default() },
        replicas: replica_keys.iter().map(Keys::replica_entry).collect(),
        operators: vec![operator_keys.client_entry()],
        clients: client_keys.iter().map(Keys::client_entry).collect(),
    };
    genesis.check().map_err(Failure::configuration)?;
    make_empty_folder(output)?;
    write_toml(&output.join("genesis.toml"), &genesis).map_err(Failure::io)?;
    let (mut replicas, mut clients) = (Vec::new(), Vec::new());
    for ((number, keys), listen) in (0..).zip(&replica_keys).zip(&plan.listen) {
        let home = output.join(format!("replica-{number}"));
        let config = ReplicaConfig {
            replica: ReplicaId(number),
            listen: *listen,
            listen_clients: plan.listen_clients.as_ref().and_then(|listen| listen.get(number as usize).copied()),
            http: None,
            replicas: plan.reach.clone(),
            timing: plan.timing.clone(),
            limits: LimitsConfig::default(),
        };
        write_replica_home(&home, keys, &config, &genesis).map_err(Failure::io)?;
        replicas.push(home);
    }
    let config = ClientConfig { replicas: plan.reach_clients.clone() };
    for (number, keys) in client_keys.iter().enumerate() {
        let home = output.join(format!("client-{number}"));
        write_home(&home, keys, &config, &genesis).map_err(Failure::io)?;
        clients.push(home);
    }
    write_home(&output.join("operator"), &operator_keys, &config, &genesis).map_err(Failure::io)?;
    Ok(Network { genesis, replicas, clients })
}

fn make_empty_folder(path: &Path) -> Result<(), Failure> {
    let occupied = fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some());
    if occupied || path.is_file() {
        let path = path.display();
        let message = format!(
            "{path} exists and is not empty: keys are never overwritten; choose another directory. If it holds a network, \
             start its replicas: pbft replica --home {path}/replica-0, and so on"
        );
        return Err(Failure::new(ExitCode::Io, "Exists", message));
    }
    make_folder(path)
}

/// Creates a directory and its parents, if they are missing.
pub fn make_folder(path: &Path) -> Result<(), Failure> {
    fs::create_dir_all(path).map_err(|error| Failure::io(format!("cannot create {}: {error}", path.display())))
}
