//! Loads a client's home directory, connects to its cluster, and maps client errors to exit codes and messages.

use crate::failure::Failure;
use crate::output::Format;
use crate::testnet::ClientConfig;
use pbft_client::{Client, ClientError};
use pbft_crypto::{SecretKey, read_secret_key};
use pbft_message::{Genesis, Timestamp};
use pbft_node::{ExitCode, is_development_key, malformed_address, toml_mistake};
use serde::de::DeserializeOwned;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// File name of a client's transport key in `keys/`.
const TRANSPORT_KEY: &str = "transport.key";

/// Time allowed for closing the connections cleanly when a command finishes.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);

/// Options shared by all commands that connect to a cluster.
#[derive(Clone, Debug, clap::Args)]
pub struct ClientOptions {
    /// The client's home directory, containing config.toml, genesis.toml and keys/.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    pub home: PathBuf,
    /// How long to wait for a reply, for example 500ms, 10s or 2m.
    #[arg(long, env = "PBFT_TIMEOUT", value_name = "TIME", default_value = "10s", value_parser = parse_time)]
    pub timeout: Duration,
    /// Output format.
    #[arg(short = 'o', long = "format", value_enum, default_value_t)]
    pub format: Format,
}

/// The validated contents of a client's home directory.
#[derive(Debug)]
pub struct ClientHome {
    /// The cluster's genesis.
    pub genesis: Arc<Genesis>,
    /// Replica addresses (`host:port`), indexed by replica id.
    pub addresses: Vec<String>,
    signing_key: SecretKey,
    transport_key: SecretKey,
}

/// A command's handle to a cluster. The connections may not be established yet.
pub struct Cluster {
    /// The cluster's genesis.
    pub genesis: Arc<Genesis>,
    /// The client that sends the command's requests.
    pub client: Client,
    /// The value of `--timeout`.
    pub timeout: Duration,
}

/// Parses a non-zero duration such as `300ms` or `10m`.
pub fn parse_time(text: &str) -> Result<Duration, String> {
    let time = humantime_serde::re::humantime::parse_duration(text).map_err(|error| error.to_string())?;
    if time.is_zero() { Err("it must be longer than 0".to_owned()) } else { Ok(time) }
}

impl ClientOptions {
    /// Connects, runs `work`, and closes the connections. Ctrl-C cancels it.
    pub fn run<T, F>(&self, work: impl FnOnce(Cluster) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        self.run_with(TRANSPORT_KEY, work)
    }

    /// Like [`Self::run`], but reads the transport key from the given file in `keys/`.
    pub fn run_with<T, F>(&self, transport_key: &str, work: impl FnOnce(Cluster) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let home = ClientHome::load_with(&self.home, transport_key)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::io)?;
        let result = runtime.block_on(async {
            tokio::select! {
                result = home.work(self.timeout, work) => result,
                _ = tokio::signal::ctrl_c() => Err(interrupted()),
            }
        });
        runtime.shutdown_background(); // do not wait for pending DNS lookups
        result
    }
}

impl ClientHome {
    /// Reads and validates a client's home directory.
    pub fn load(path: &Path) -> Result<Self, Failure> {
        Self::load_with(path, TRANSPORT_KEY)
    }

    fn load_with(path: &Path, transport_key: &str) -> Result<Self, Failure> {
        let genesis_path = path.join("genesis.toml");
        let genesis = read_genesis(&genesis_path).map_err(|mut failure| {
            if !genesis_path.exists() {
                failure.message.push_str("; a client's home must contain config.toml, genesis.toml and keys/");
            }
            failure
        })?;
        let config_path = path.join("config.toml");
        if read_toml::<toml::Table>(&config_path)?.contains_key("listen") {
            let path = path.display();
            return Err(Failure::configuration(format!("{path} is a replica's home: pass a client's home instead")));
        }
        let config: ClientConfig = read_toml(&config_path)?;
        if let Some(problem) = address_problem(&config.replicas, &genesis) {
            return Err(Failure::configuration(format!("{}: {problem}", config_path.display())));
        }
        let signing_key = read_key(path, "signing.key", &genesis)?;
        let transport_key = read_key(path, transport_key, &genesis)?;
        Ok(Self { genesis: Arc::new(genesis), addresses: config.replicas, signing_key, transport_key })
    }

    async fn work<T, F>(self, time: Duration, work: impl FnOnce(Cluster) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let client = self.connect(time)?;
        let result = work(Cluster { genesis: self.genesis, client: client.clone(), timeout: time }).await;
        let _ = timeout(CLOSE_TIMEOUT, client.close()).await;
        result
    }

    /// Starts connecting to the replicas, with `time` as the request timeout. Must be called inside a Tokio runtime.
    pub fn connect(&self, time: Duration) -> Result<Client, Failure> {
        let keys = (self.signing_key.clone(), self.transport_key.clone());
        let mut config = pbft_client::ClientConfig::new(self.genesis.clone(), keys.0, keys.1, &self.addresses);
        config.timeout = time;
        Client::connect(config).map_err(|error| failure(&error))
    }
}

impl Cluster {
    /// Converts a client error to a failure, with advice on what to do next.
    pub fn failure(&self, error: &ClientError) -> Failure {
        let mut failure = failure(error);
        if let Some(timestamp) = timestamp_if_possibly_sent(error) {
            failure.message.push_str(&format!(": check with `pbft request status {} {timestamp}`", self.client.id()));
        }
        if matches!(error, ClientError::NoQuorum { .. } | ClientError::OutcomeUnknown { .. }) && failure.exit == ExitCode::Unknown {
            failure.message.push_str("; run `pbft doctor` to find the cause");
        }
        failure
    }
}

/// The timestamp of a request that may have taken effect, or still may.
pub fn timestamp_if_possibly_sent(error: &ClientError) -> Option<Timestamp> {
    match error {
        ClientError::OutcomeUnknown { timestamp } => Some(*timestamp),
        ClientError::NoQuorum { timestamp, .. } => *timestamp,
        _ => None,
    }
}

fn failure(error: &ClientError) -> Failure {
    let exit = match error {
        ClientError::Genesis(_) | ClientError::AddressCount { .. } => ExitCode::Configuration,
        ClientError::Network(_) | ClientError::Closed => ExitCode::Io,
        ClientError::NoQuorum { timestamp: None, refused, quorum, .. } if refused >= quorum => return not_accepted(),
        ClientError::NotSent | ClientError::OutcomeUnknown { .. } | ClientError::NoQuorum { .. } | ClientError::NoAgreement => {
            ExitCode::Unknown
        }
        ClientError::Refused(_) | ClientError::ResultGone(_) | ClientError::AlreadyInFlight(_) | ClientError::NoTimestampLeft => {
            ExitCode::Refused
        }
    };
    Failure::new(exit, error.name(), error)
}

/// The failure when a quorum refuses the connection before anything was sent. Retrying cannot help.
fn not_accepted() -> Failure {
    let message = "the replicas refused this client's connection, so nothing was sent: either they do not know its transport \
        key, or its genesis is for another cluster; run `pbft doctor` to find out which";
    Failure::new(ExitCode::Refused, "ConnectionRefused", message)
}

fn interrupted() -> Failure {
    Failure::new(ExitCode::Interrupted, "Interrupted", "interrupted: a request that was already sent may still take effect")
}

/// Reads and validates a genesis file.
pub fn read_genesis(path: &Path) -> Result<Genesis, Failure> {
    let genesis: Genesis = read_toml(path)?;
    genesis.check().map_err(|error| Failure::configuration(format!("{}: {error}", path.display())))?;
    Ok(genesis)
}

/// Reads the genesis from `file` if given, otherwise from `home`.
pub fn find_genesis(file: Option<&Path>, home: Option<&Path>) -> Result<Genesis, Failure> {
    let path = file.map(Path::to_owned).or_else(|| Some(home?.join("genesis.toml")));
    read_genesis(&path.ok_or_else(|| Failure::configuration("give a genesis file, or --home"))?)
}

/// Reads a TOML file; the error names the line.
pub fn read_toml<T: DeserializeOwned>(path: &Path) -> Result<T, Failure> {
    let failure = |problem: String| Failure::configuration(format!("{}: {problem}", path.display()));
    let text = fs::read_to_string(path).map_err(|error| failure(format!("cannot be read: {error}")))?;
    toml::from_str(&text).map_err(|error| failure(toml_mistake(&text, &error)))
}

fn address_problem(addresses: &[String], genesis: &Genesis) -> Option<String> {
    if addresses.len() != genesis.replica_count() {
        let (found, expected) = (addresses.len(), genesis.replica_count());
        return Some(format!("replicas lists {found} addresses, the genesis has {expected} replicas"));
    }
    malformed_address(addresses).map(|wrong| format!("{wrong:?} in replicas is not host:port"))
}

fn read_key(home: &Path, name: &str, genesis: &Genesis) -> Result<SecretKey, Failure> {
    let path = home.join("keys").join(name);
    let key = read_secret_key(&path).map_err(Failure::configuration)?;
    if is_development_key(&key) && !genesis.test_network {
        let path = path.display();
        let message = format!("{path} is a public development key, which only test networks accept: create keys with pbft keygen");
        return Err(Failure::new(ExitCode::Configuration, "DevelopmentKey", message));
    }
    Ok(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_message::RequestRefusal;

    #[test]
    fn client_errors_map_to_exit_codes() {
        let no_quorum = |connected, refused| ClientError::NoQuorum { timestamp: None, connected, quorum: 3, refused };
        let exit = |error: ClientError| failure(&error).exit;
        assert_eq!(exit(ClientError::Refused(RequestRefusal::TooOld)), ExitCode::Refused);
        assert_eq!(exit(ClientError::OutcomeUnknown { timestamp: Timestamp(7) }), ExitCode::Unknown);
        assert_eq!(exit(no_quorum(0, 0)), ExitCode::Unknown);
        assert_eq!(exit(no_quorum(2, 1)), ExitCode::Unknown);
        assert_eq!(exit(no_quorum(0, 2)), ExitCode::Unknown, "two refusals are not a quorum");
        assert_eq!(exit(no_quorum(0, 3)), ExitCode::Refused);
        let may_have_left = ClientError::NoQuorum { timestamp: Some(Timestamp(7)), connected: 0, quorum: 3, refused: 4 };
        assert_eq!(exit(may_have_left), ExitCode::Unknown, "a replica that refuses now may have received the request earlier");
        assert_eq!(exit(ClientError::AddressCount { found: 1, expected: 4 }), ExitCode::Configuration);
    }

    #[test]
    fn durations_need_a_unit_and_must_not_be_zero() {
        assert_eq!(parse_time("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse_time("2m"), Ok(Duration::from_secs(120)));
        assert!(parse_time("0s").is_err() && parse_time("10").is_err() && parse_time("").is_err());
    }
}
