//! Loads a client's home directory, connects to its cluster, and maps client errors to exit codes and messages.

use crate::command::signing_key::OpenSshKey;
use crate::{Client, ClientError, ClientErrorKind, ClientHome, HomeError};
use pbft_message::{Chain, Genesis, Timestamp};
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{Format, print_warning};
use pbft_os::{ExitCode, hand_offs, key_path, listen_for, read_secret_key};
use pbft_replica::read_hand_offs;
use pbft_storage::FileDisk;
use pbft_text::duration::parse_time;
use pbft_text::{Limit, address_mistake};
use serde::de::DeserializeOwned;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::SignalKind;
use tokio::time::timeout;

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

/// A command's handle to a cluster. The connections may not be established yet.
pub struct Cluster {
    /// The cluster's genesis. [`Self::current_chain`] gives the current members.
    pub genesis: Arc<Genesis>,
    /// The addresses (`host:port`) of the genesis's replicas, indexed by replica id.
    pub addresses: Vec<String>,
    /// The client that sends the command's requests.
    pub client: Client,
    /// The value of `--timeout`.
    pub timeout: Duration,
}

impl ClientOptions {
    /// Connects, runs `work`, and closes the connections. Ctrl-C cancels it.
    pub fn run<T, F>(&self, work: impl FnOnce(Cluster) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        self.run_in(load_client_home(&self.home)?, work)
    }

    /// The addresses in the home's `config.toml`.
    pub fn addresses(&self) -> Result<Vec<String>, Failure> {
        read_client_home(&self.home).map(|home| home.config.addresses)
    }

    /// Like [`Self::run`], but reads the transport key from the given file in `keys/`.
    pub fn run_with<T, F>(&self, transport_key: &str, work: impl FnOnce(Cluster) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let mut home = load_client_home(&self.home)?;
        home.config.transport_key = read_secret_key(&self.home.join("keys").join(transport_key)).map_err(Failure::configuration)?;
        self.run_in(home, work)
    }

    fn run_in<T, F>(&self, mut home: ClientHome, work: impl FnOnce(Cluster) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        home.config.timeout = self.timeout;
        run_until_interrupted(async {
            let client = home.connect_briefly().map_err(|error| failure(&error, false))?;
            let (genesis, addresses) = (home.config.genesis.clone(), home.config.addresses.clone());
            let result = work(Cluster { genesis, addresses, client: client.clone(), timeout: self.timeout }).await;
            home.save_hand_offs(&client).unwrap_or_else(|error| print_warning(&error.to_string()));
            let _ = timeout(CLOSE_TIMEOUT, client.close()).await;
            result
        })
    }
}

/// Runs `work` on a new single-threaded runtime. Ctrl-C cancels it.
pub fn run_until_interrupted<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::io)?;
    let result = runtime.block_on(async {
        tokio::select! {
            result = work => result,
            _ = async { listen_for(SignalKind::interrupt()).ok()?.recv().await } => Err(interrupted()),
        }
    });
    runtime.shutdown_background(); // do not wait for pending DNS lookups
    result
}

/// Reads and validates a client's home directory. It does not ask for a passphrase.
pub fn read_client_home(path: &Path) -> Result<ClientHome, Failure> {
    let signer = OpenSshKey::read(&key_path(path, "signing.key"))?.map(Into::into);
    ClientHome::load_with_signer(path, signer).map_err(|error| match error {
        HomeError::DevelopmentKey(_) => Failure::new(ExitCode::Configuration, "DevelopmentKey", error),
        _ => Failure::configuration(error),
    })
}

/// Reads a client's home in order to connect, and warns of addresses that cannot be reached.
pub fn load_client_home(path: &Path) -> Result<ClientHome, Failure> {
    let home = read_client_home(path)?;
    // Typing the passphrase later would use up a request's timeout.
    OpenSshKey::read(&key_path(path, "signing.key"))?.iter().try_for_each(OpenSshKey::unlock)?;
    for mistake in home.config.addresses.iter().filter_map(|address| address_mistake(address)) {
        print_warning(&format!("{}: replicas: {mistake}", path.join("config.toml").display()));
    }
    Ok(home)
}

/// Starts connecting to the replicas, with `time` as the request timeout. Must be called inside a Tokio runtime.
pub fn connect(home: &ClientHome, time: Duration) -> Result<Client, Failure> {
    let mut home = home.clone();
    home.config.timeout = time;
    home.connect().map_err(|error| failure(&error, false))
}

impl Cluster {
    /// Waits for a quorum, and returns the hand-offs up to the cluster's current epoch.
    pub async fn current_chain(&self) -> Result<Chain, Failure> {
        self.client.wait_for_quorum(self.timeout).await.map_err(|error| self.failure(&error))?;
        Ok(self.client.refresh_chain(self.timeout).await)
    }

    /// Converts a client error to a failure, with its cause and advice on what to do next.
    pub fn failure(&self, error: &ClientError) -> Failure {
        client_failure(&self.client, error)
    }
}

/// Converts an error of `client` to a failure, with its cause and advice on what to do next.
pub fn client_failure(client: &Client, error: &ClientError) -> Failure {
    let mut failure = failure(error, client.is_locked_out());
    if let Some(timestamp) = timestamp_if_possibly_sent(error) {
        failure.message.push_str(&format!(": check with `pbft request status {} {timestamp}`", client.id()));
    }
    if let Some(cause) = client.explain(error) {
        failure.message.push_str(&format!("; {cause}"));
    }
    if matches!(error, ClientError::NoQuorum { .. } | ClientError::OutcomeUnknown { .. }) && failure.exit == ExitCode::Unknown {
        failure.message.push_str("; run `pbft doctor` for a diagnosis");
    }
    failure
}

/// The timestamp of a request that may have taken effect, or still may.
pub fn timestamp_if_possibly_sent(error: &ClientError) -> Option<Timestamp> {
    match error {
        ClientError::OutcomeUnknown { timestamp } => Some(*timestamp),
        ClientError::NoQuorum { timestamp, .. } => *timestamp,
        _ => None,
    }
}

fn failure(error: &ClientError, is_locked_out: bool) -> Failure {
    let exit = match error.kind(is_locked_out) {
        ClientErrorKind::Configuration => ExitCode::Configuration,
        ClientErrorKind::Io => ExitCode::Io,
        ClientErrorKind::LockedOut => return not_accepted(),
        ClientErrorKind::Refused => ExitCode::Refused,
        ClientErrorKind::Unconfirmed => ExitCode::Unknown,
    };
    // The error can only guess why replicas refuse the client. The caller adds the true cause.
    match *error {
        ClientError::NoQuorum { timestamp, connected, quorum, .. } => {
            Failure::new(exit, error.name(), ClientError::NoQuorum { timestamp, connected, quorum, refused: 0 })
        }
        _ => Failure::new(exit, error.name(), error),
    }
}

/// The failure when a quorum refuses the connection before anything was sent. Retrying cannot help.
fn not_accepted() -> Failure {
    Failure::new(ExitCode::Refused, "ConnectionRefused", "this client cannot connect to the cluster, so nothing was sent")
}

fn interrupted() -> Failure {
    Failure::new(ExitCode::Interrupted, "Interrupted", "interrupted: a request that was already sent may still take effect")
}

/// Reads and validates a genesis file.
pub fn read_genesis(path: &Path) -> Result<Genesis, Failure> {
    let genesis: Genesis = read_toml(path, Limit::GENESIS)?;
    genesis.check().map_err(|error| Failure::configuration(format!("{}: {error}", path.display())))?;
    Ok(genesis)
}

/// Reads the genesis from `file` if given, otherwise from `home`.
pub fn find_genesis(file: Option<&Path>, home: Option<&Path>) -> Result<Genesis, Failure> {
    let path = file.map(Path::to_owned).or_else(|| Some(home?.join("genesis.toml")));
    read_genesis(&path.ok_or_else(|| Failure::configuration("give a genesis file, or --home"))?)
}

/// Reads the genesis as [`find_genesis`] does, and the hand-offs that `home` has stored for it.
pub fn known_chain(file: Option<&Path>, home: Option<&Path>) -> Result<Chain, Failure> {
    // A client may keep its hand-offs outside its home.
    if let Some(Ok(client)) = home.filter(|_| file.is_none()).map(read_client_home) {
        return Ok(client.chain().clone());
    }
    let chain = Chain::new(Arc::new(find_genesis(file, home)?));
    let Some(path) = home.filter(|_| file.is_none()).map(|home| home.join(hand_offs::FILE)) else { return Ok(chain) };
    hand_offs::read(&chain, &path).map_err(|error| Failure::configuration(format!("{}: {error}", path.display())))
}

/// The longest chain that a home's files prove. A replica keeps its hand-offs in its journal, which adds none if it is unreadable.
pub fn local_chain(home: &Path) -> Result<Chain, Failure> {
    let known = known_chain(None, Some(home))?;
    let journal = FileDisk::open_unlocked_to_read(&home.join("data")).ok().and_then(|disk| read_hand_offs(disk).ok());
    Ok(journal.and_then(|(_, hand_offs)| known.extend(&hand_offs).ok()).unwrap_or(known))
}

/// Warns that a command went on with the hand-offs that it had, because `cause` kept it from checking for newer ones.
pub fn warn_of_stale_chain(chain: &Chain, cause: &str) {
    print_warning(&format!("this may be out of date: epoch {} is the last that this home knows of ({cause})", chain.epoch().0));
}

/// Reads a TOML file; the error names the line.
pub fn read_toml<T: DeserializeOwned>(path: &Path, limit: Limit) -> Result<T, Failure> {
    pbft_os::read_toml(path, limit).map_err(|error| Failure::configuration(format!("{}: {error}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_message::RequestRefusal;

    #[test]
    fn client_errors_map_to_exit_codes() {
        let no_quorum = |connected, refused| ClientError::NoQuorum { timestamp: None, connected, quorum: 3, refused };
        let exit = |error: ClientError| failure(&error, false).exit;
        assert_eq!(exit(ClientError::Refused(RequestRefusal::TooOld)), ExitCode::Refused);
        assert_eq!(exit(ClientError::OutcomeUnknown { timestamp: Timestamp(7) }), ExitCode::Unknown);
        assert_eq!(exit(no_quorum(0, 0)), ExitCode::Unknown);
        assert_eq!(exit(no_quorum(2, 1)), ExitCode::Unknown);
        assert_eq!(exit(no_quorum(0, 4)), ExitCode::Unknown, "a connection limit is temporary");
        assert_eq!(failure(&no_quorum(0, 3), true).exit, ExitCode::Refused);
        let may_have_left = ClientError::NoQuorum { timestamp: Some(Timestamp(7)), connected: 0, quorum: 3, refused: 4 };
        assert_eq!(
            failure(&may_have_left, true).exit,
            ExitCode::Unknown,
            "a replica that refuses now may have received the request earlier"
        );
        assert_eq!(exit(ClientError::AddressCount { found: 1, expected: 4 }), ExitCode::Configuration);
    }
}
