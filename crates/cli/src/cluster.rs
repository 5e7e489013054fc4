//! A local cluster for `pbft demo`, `pbft devnet` and `pbft bench`. Each replica is a child process running this program.

use crate::client_home::{connect, load_client_home};
use crate::failure::Failure;
use crate::profile::Tuning;
use crate::service_options::ServiceOptions;
use crate::signals::exit_signal;
use crate::testnet::{self, Network, Plan, Service};
use pbft_byzantine::Lie;
use pbft_client::{Client, ClientConfig};
use pbft_crypto::{SecretKey, read_secret_key};
use pbft_localnet::{ClusterStatus, Links, Process, Signal, wait_until};
use pbft_message::ReplicaId;
use pbft_node::ExitCode;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// The request timeout of the cluster's clients.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of a status query. A running replica responds within a few milliseconds.
pub const QUERY_TIMEOUT: Duration = Duration::from_millis(300);

/// Reserves `count` free loopback ports.
pub fn free_ports(count: u32) -> Result<Vec<SocketAddr>, Failure> {
    pbft_localnet::free_ports(count).map_err(Failure::io)
}

/// Keeps the temporary directory of a failed cluster, and adds its path to the error message.
pub fn keep_logs(folder: Option<TempDir>, mut failure: Failure) -> Failure {
    if let Some(folder) = folder.filter(|folder| folder.path().read_dir().is_ok_and(|mut inside| inside.next().is_some())) {
        let kept = folder.keep();
        failure.message.push_str(&format!("; the homes and logs of the replicas are kept in {}", kept.display()));
    }
    failure
}

/// Runs `work` on a new runtime. SIGTERM, SIGHUP or Ctrl-C drops it, which kills any replicas that it started.
pub fn run_until_signal<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let interrupted =
        || Failure::new(ExitCode::Interrupted, "Interrupted", "interrupted: everything this command started is stopped");
    tokio::runtime::Runtime::new().map_err(Failure::io)?.block_on(async {
        let signalled = exit_signal()?;
        tokio::select! {
            result = work => result,
            _ = signalled => Err(interrupted()),
        }
    })
}

/// A network's files and its running replicas. Dropping it kills the replicas.
pub struct Cluster {
    /// The genesis and the homes.
    pub network: Network,
    /// The replicas' listen addresses, indexed by replica ID.
    pub addresses: Vec<SocketAddr>,
    /// The emulated links, if the homes route their traffic through any.
    pub links: Option<Links>,
    /// The socket of the live view's collector, to which replicas connect when they start.
    pub tap_socket: Option<PathBuf>,
    running: BTreeMap<ReplicaId, Process>,
}

impl Cluster {
    /// Creates a network's files in `output`, which must be missing or empty. Does not start the replicas.
    pub fn make(
        output: &Path,
        addresses: Vec<SocketAddr>,
        links: Option<Links>,
        clients: u32,
        service: Service,
        tuning: Tuning,
    ) -> Result<Self, Failure> {
        let reach = links.as_ref().map_or(&addresses[..], Links::proxies);
        let reach: Vec<String> = reach.iter().take(addresses.len()).map(SocketAddr::to_string).collect();
        let plan = Plan {
            clients,
            listen: addresses.clone(),
            listen_clients: None,
            reach: reach.clone(),
            reach_clients: reach,
            service,
            service_options: ServiceOptions::default(),
            tuning,
        };
        Ok(Self::new(testnet::make(output, &plan)?, addresses, links))
    }

    /// A cluster for a network whose files exist. Does not start the replicas.
    pub const fn new(network: Network, addresses: Vec<SocketAddr>, links: Option<Links>) -> Self {
        Self { network, addresses, links, tap_socket: None, running: BTreeMap::new() }
    }

    /// The IDs of all replicas, running or not.
    pub fn replicas(&self) -> impl Iterator<Item = ReplicaId> + use<> {
        self.network.genesis.replica_ids()
    }

    /// A replica's home directory.
    pub fn home(&self, replica: ReplicaId) -> PathBuf {
        self.network.replicas.get(replica.0 as usize).cloned().unwrap_or_default()
    }

    /// A replica's log file.
    pub fn log(&self, replica: ReplicaId) -> PathBuf {
        self.home(replica).join("replica.log")
    }

    /// Starts a replica on its existing home; a Byzantine one if `lie` is given. It logs JSON lines to `replica.log` in the home.
    pub fn start(&mut self, replica: ReplicaId, lie: Option<Lie>) -> Result<(), Failure> {
        let home = self.home(replica);
        let failed = |error| Failure::io(format!("cannot start a replica in {}: {error}", home.display()));
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        match lie {
            None => command.arg("replica"),
            Some(lie) => command.args(["byzantine", "--strategy", &lie.to_string()]),
        };
        command.arg("--home").arg(&home).args(["--log-format", "json"]);
        if let Some(socket) = &self.tap_socket {
            command.arg("--tap-socket").arg(socket);
        }
        self.running.insert(replica, Process::spawn_supervised(&mut command, self.log(replica)).map_err(failed)?);
        Ok(())
    }

    /// Starts all replicas and waits until they respond. Then waits up to `timeout` for the honest ones to connect to all their
    /// peers; it is not an error if they do not. Returns the connection of client number `client`, which made the queries.
    pub async fn start_all(
        &mut self,
        liars: &BTreeMap<ReplicaId, Lie>,
        client: usize,
        timeout: Duration,
    ) -> Result<Client, Failure> {
        for replica in self.replicas() {
            self.start(replica, liars.get(&replica).copied())?;
        }
        let client = self.client(client)?;
        self.wait_until_up(&client, timeout).await?;
        let peers = self.replicas().count().saturating_sub(1);
        let connected = async || {
            let reports = ClusterStatus::query(&client, QUERY_TIMEOUT).await.reports;
            let mut honest = reports.iter().filter(|(id, _)| !liars.contains_key(id));
            honest.all(|(_, report)| report.active && report.peers_up.len() >= peers).then_some(())
        };
        wait_until(timeout, connected).await;
        Ok(client)
    }

    /// Kills a replica with SIGKILL.
    pub fn kill(&mut self, replica: ReplicaId) {
        self.running.remove(&replica);
    }

    /// Sends a signal to a replica. Returns `None` if it is not running.
    pub fn signal(&mut self, replica: ReplicaId, signal: Signal) -> Option<()> {
        self.running.get_mut(&replica)?.signal(signal).ok()
    }

    /// Stops a replica cleanly and waits for it to exit.
    pub async fn stop(&mut self, replica: ReplicaId) {
        if let Some(process) = self.running.remove(&replica) {
            process.stop().await;
        }
    }

    /// Stops all replicas cleanly and waits for them to exit.
    pub async fn stop_all(&mut self) {
        let mut processes = std::mem::take(&mut self.running);
        for process in processes.values_mut() {
            process.request_stop();
            let _ = process.signal(Signal::CONT); // it may be paused
        }
        for process in processes.into_values() {
            process.stop().await;
        }
    }

    /// The process ID of a replica that has been started and not stopped.
    pub fn pid(&self, replica: ReplicaId) -> Option<u32> {
        self.running.get(&replica).map(Process::pid)
    }

    /// Removes a replica that exited unexpectedly, and returns its ID with a description of the exit.
    pub fn take_exited(&mut self) -> Option<(ReplicaId, String)> {
        let (replica, status) = self.running.iter_mut().find_map(|(id, process)| Some((*id, process.exit_status()?)))?;
        let process = self.running.remove(&replica)?;
        let log = process.log();
        if status.success() && log.contains("\"retired\"") {
            return Some((replica, "was removed by a change, and has stopped".to_owned()));
        }
        let last_line = log.lines().last().unwrap_or("no output");
        Some((replica, format!("exited unexpectedly, {status}: {last_line} (log: {})", process.log_path().display())))
    }

    /// Connects a client as its home prescribes: with its settings, and through the emulated links.
    pub fn configured_client(&self, number: usize) -> Result<Client, Failure> {
        connect(&load_client_home(self.client_home(number)?)?, REQUEST_TIMEOUT)
    }

    /// Connects a client with the keys in its home, bypassing the emulated links.
    pub fn client(&self, number: usize) -> Result<Client, Failure> {
        let [signing, transport] = self.client_keys(number)?;
        self.client_with(signing, transport)
    }

    /// Connects a client with the given keys.
    pub fn client_with(&self, signing: SecretKey, transport: SecretKey) -> Result<Client, Failure> {
        let genesis = Arc::new(self.network.genesis.clone());
        let mut config = ClientConfig::new(genesis, signing, transport, self.addresses.clone());
        config.timeout = REQUEST_TIMEOUT;
        Client::connect(config).map_err(Failure::io)
    }

    /// Reads a client's signing key and transport key.
    pub fn client_keys(&self, number: usize) -> Result<[SecretKey; 2], Failure> {
        let keys = self.client_home(number)?.join("keys");
        let key = |name| read_secret_key(&keys.join(name)).map_err(Failure::configuration);
        Ok([key("signing.key")?, key("transport.key")?])
    }

    fn client_home(&self, number: usize) -> Result<&Path, Failure> {
        let missing = || Failure::configuration(format!("the network has no client {number}"));
        self.network.clients.get(number).map(PathBuf::as_path).ok_or_else(missing)
    }

    /// Waits until every started replica responds from its current process. Fails if one exits or `timeout` passes.
    pub async fn wait_until_up(&mut self, client: &Client, timeout: Duration) -> Result<(), Failure> {
        let started = Instant::now();
        loop {
            if let Some((replica, why)) = self.take_exited() {
                return Err(Failure::io(format!("replica {replica} {why}")));
            }
            let reports = ClusterStatus::query(client, QUERY_TIMEOUT).await.reports;
            let is_up = |id, process: &Process| reports.get(id).is_some_and(|report| report.pid == process.pid());
            let down = self.running.iter().filter(|(id, process)| !is_up(*id, process));
            let down: Vec<String> = down.map(|(id, process)| format!("{id} (log: {})", process.log_path().display())).collect();
            if down.is_empty() {
                return Ok(());
            }
            if started.elapsed() >= timeout {
                return Err(Failure::io(format!("no response within {timeout:?} from replica {}", down.join(", replica "))));
            }
        }
    }
}
