//! A cluster whose replicas are child processes. The demo, the devnet, the benchmarks and all process tests run on it.

use crate::links::Links;
use crate::process::{Process, Signal};
use crate::wait::{ClusterStatus, wait_until};
use pbft_admin::ceremony::home::Keys;
use pbft_client::{Client, ClientConfig};
use pbft_message::{Genesis, ReplicaId};
use pbft_os::read_secret_key;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The timeout of a status query. A running replica responds within a few milliseconds.
pub const QUERY_TIMEOUT: Duration = Duration::from_millis(300);
/// The number of lines at the end of a log that are searched for the message with which a replica stopped.
const LATE_LINES: usize = 20;

/// A network's homes and its replicas' processes. Dropping it kills the processes.
#[derive(Debug)]
pub struct Cluster {
    /// The genesis, of which every home has a copy.
    pub genesis: Arc<Genesis>,
    /// The replicas' homes. Here a replica ID is an index into this list, whatever ID the replica has in a later epoch.
    pub homes: Vec<PathBuf>,
    /// The homes of the genesis clients.
    pub client_homes: Vec<PathBuf>,
    /// The addresses at which clients reach the replicas.
    pub addresses: Vec<SocketAddr>,
    /// The emulated links, if the homes route their traffic through any.
    pub links: Option<Links>,
    /// The `pbft` program that [`start`](Self::start) runs. By default it is the current program.
    pub program: PathBuf,
    /// The socket of a devnet's collector, to which replicas connect when they start.
    pub tap_socket: Option<PathBuf>,
    /// The processes that were started and not stopped. One may have exited by itself.
    running: BTreeMap<ReplicaId, Process>,
    /// The processes that were killed, kept for their logs.
    killed: BTreeMap<ReplicaId, Process>,
}

impl Cluster {
    /// A cluster whose homes are `replica-N` and `client-N` in `folder`, as `pbft testnet` names them. Starts no replica.
    pub fn new(folder: &Path, genesis: Genesis, addresses: Vec<SocketAddr>, links: Option<Links>) -> io::Result<Self> {
        let homes = |role: &str, count: usize| (0..count).map(|id| folder.join(format!("{role}-{id}"))).collect();
        Ok(Self {
            homes: homes("replica", genesis.replica_count()),
            client_homes: homes("client", genesis.clients.len()),
            genesis: Arc::new(genesis),
            addresses,
            links,
            program: std::env::current_exe()?,
            tap_socket: None,
            running: BTreeMap::new(),
            killed: BTreeMap::new(),
        })
    }

    /// The IDs of the genesis replicas, running or not.
    pub fn replicas(&self) -> impl Iterator<Item = ReplicaId> + use<> {
        self.genesis.replica_ids()
    }

    /// A replica's home directory.
    pub fn home(&self, replica: ReplicaId) -> PathBuf {
        self.homes.get(replica.0 as usize).cloned().unwrap_or_default()
    }

    /// The file to which [`start`](Self::start) appends a replica's log, as JSON lines.
    pub fn log_path(&self, replica: ReplicaId) -> PathBuf {
        self.home(replica).join("replica.log")
    }

    /// Starts an honest replica on its existing home. It cannot outlive this process.
    pub fn start(&mut self, replica: ReplicaId) -> io::Result<()> {
        match self.tap_socket {
            None => self.start_supervised(replica, &["replica"]),
            // A tap can make a replica lie, so `pbft replica` has none.
            Some(_) => self.start_supervised(replica, &["byzantine", "--wait-for-strategy"]),
        }
    }

    /// Starts a Byzantine replica on its existing home. It cannot outlive this process.
    pub fn start_byzantine(&mut self, replica: ReplicaId, strategy: &str) -> io::Result<()> {
        self.start_supervised(replica, &["byzantine", "--strategy", strategy])
    }

    fn start_supervised(&mut self, replica: ReplicaId, arguments: &[&str]) -> io::Result<()> {
        let (mut command, home) = (Command::new(&self.program), self.home(replica));
        command.args(arguments).arg("--home").arg(&home).args(["--log-format", "json"]);
        if let Some(socket) = &self.tap_socket {
            command.arg("--tap-socket").arg(socket);
        }
        let process = Process::spawn_supervised(&mut command, self.log_path(replica));
        let process =
            process.map_err(|error| io::Error::other(format!("cannot start a replica in {}: {error}", home.display())))?;
        self.adopt(replica, process);
        Ok(())
    }

    /// Takes over a process that the caller has started on the replica's home. Kills the replica's earlier process.
    pub fn adopt(&mut self, replica: ReplicaId, process: Process) {
        self.killed.remove(&replica);
        self.running.insert(replica, process);
    }

    /// The replica's most recent process, unless it was stopped cleanly.
    pub fn process(&mut self, replica: ReplicaId) -> Option<&mut Process> {
        self.running.get_mut(&replica).or(self.killed.get_mut(&replica))
    }

    /// The log of the process that [`process`](Self::process) returns.
    pub fn log(&self, replica: ReplicaId) -> String {
        self.running.get(&replica).or(self.killed.get(&replica)).map(Process::log).unwrap_or_default()
    }

    /// The process ID of a replica that has been started and not stopped.
    pub fn pid(&self, replica: ReplicaId) -> Option<u32> {
        self.running.get(&replica).map(Process::pid)
    }

    /// Sends a signal to a replica. Returns `None` if it is not running.
    pub fn signal(&mut self, replica: ReplicaId, signal: Signal) -> Option<()> {
        self.running.get_mut(&replica)?.signal(signal).ok()
    }

    /// Kills a replica with SIGKILL, if it is running.
    pub fn kill(&mut self, replica: ReplicaId) {
        if let Some(mut process) = self.running.remove(&replica) {
            process.kill();
            self.killed.insert(replica, process);
        }
    }

    /// Kills all replicas with SIGKILL.
    pub fn kill_all(&mut self) {
        self.running.values_mut().for_each(Process::kill);
        self.killed.append(&mut self.running);
    }

    /// Stops a replica that [`start`](Self::start) has started, and waits for it to exit.
    pub async fn stop(&mut self, replica: ReplicaId) {
        if let Some(process) = self.running.remove(&replica) {
            process.stop().await;
        }
    }

    /// Like [`stop`](Self::stop), for all replicas at once.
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

    /// Removes a replica that exited unexpectedly, and returns its ID with a description of the exit.
    pub fn take_exited(&mut self) -> Option<(ReplicaId, String)> {
        let (replica, status) = self.running.iter_mut().find_map(|(id, process)| Some((*id, process.exit_status()?)))?;
        let process = self.running.remove(&replica)?;
        let log = process.log();
        if status.success() && log.contains("\"retired\"") {
            return Some((replica, "was removed by a change, and has stopped".to_owned()));
        }
        // A service's program may write to the log after the replica's last message.
        let is_message = |line: &&str| status.code().is_some() && line.starts_with("pbft: ");
        let message = log.lines().rev().take(LATE_LINES).find(is_message);
        let last_line = message.or(log.lines().last()).unwrap_or("no output");
        Some((replica, format!("exited unexpectedly, {status}: {last_line} (log: {})", process.log_path().display())))
    }

    /// Waits until every started replica responds from its current process. Fails if one exits or `timeout` passes.
    pub async fn wait_until_up(&mut self, client: &Client, timeout: Duration) -> io::Result<()> {
        let started = Instant::now();
        loop {
            if let Some((replica, why)) = self.take_exited() {
                return Err(io::Error::other(format!("replica {replica} {why}")));
            }
            let reports = ClusterStatus::query(client, QUERY_TIMEOUT).await.reports;
            let is_up = |id, process: &Process| reports.get(id).is_some_and(|report| report.pid == process.pid());
            let down = self.running.iter().filter(|(id, process)| !is_up(*id, process));
            let down: Vec<String> = down.map(|(id, process)| format!("{id} (log: {})", process.log_path().display())).collect();
            if down.is_empty() {
                return Ok(());
            }
            if started.elapsed() >= timeout {
                return Err(io::Error::other(format!("no response within {timeout:?} from replica {}", down.join(", replica "))));
            }
        }
    }

    /// Waits until every started replica, honest or not, has loaded its state and is connected to all the other started ones. Fails
    /// if one exits or `timeout` passes.
    ///
    /// A quorum serves requests before that. A replica that connects later misses the first proposals, so a lie may go unseen.
    pub async fn wait_until_connected(&mut self, client: &Client, timeout: Duration) -> io::Result<()> {
        let mut missing = String::new();
        let outcome = wait_until(timeout, async || {
            if let Some((replica, why)) = self.take_exited() {
                return Some(Err(io::Error::other(format!("replica {replica} {why}"))));
            }
            let status = ClusterStatus::query(client, QUERY_TIMEOUT).await;
            let Some(problem) = self.missing_connection(&status) else { return Some(Ok(())) };
            missing = problem;
            None
        });
        let outcome = outcome.await;
        outcome.unwrap_or_else(|| Err(io::Error::new(io::ErrorKind::TimedOut, format!("after {timeout:?}, {missing}"))))
    }

    /// Describes the first thing that [`wait_until_connected`](Self::wait_until_connected) still waits for.
    fn missing_connection(&self, status: &ClusterStatus) -> Option<String> {
        let mut reports = Vec::new();
        for (replica, process) in &self.running {
            // A change of the members may have given the replica another ID.
            let Some(report) = status.reports.values().find(|report| report.pid == process.pid()) else {
                return Some(format!("replica {replica} does not respond"));
            };
            if matches!(&report.condition.unready, Some((reason, _)) if reason == "starting") {
                return Some(format!("replica {replica} is still starting"));
            }
            reports.push(report);
        }
        // Both ends must report a connection, because one may still count that to an earlier process.
        for report in &reports {
            for peer in &reports {
                if peer.replica != report.replica && !report.peers_up.contains(&peer.replica) {
                    return Some(format!("replica {} is not connected to replica {}", report.replica, peer.replica));
                }
            }
        }
        None
    }

    /// The home of a genesis client.
    pub fn client_home(&self, number: usize) -> io::Result<&Path> {
        let missing = || io::Error::other(format!("the network has no client {number}"));
        self.client_homes.get(number).map(PathBuf::as_path).ok_or_else(missing)
    }

    /// Reads the keys of a genesis client.
    pub fn client_keys(&self, number: usize) -> io::Result<Keys> {
        let folder = self.client_home(number)?.join("keys");
        let key = |name| read_secret_key(&folder.join(name)).map_err(io::Error::other);
        Ok(Keys { signing: key("signing.key")?, transport: key("transport.key")? })
    }

    /// Connects a client with these keys, bypassing the emulated links.
    pub fn connect(&self, keys: Keys, timeout: Duration) -> io::Result<Client> {
        let mut config = ClientConfig::new(self.genesis.clone(), keys.signing, keys.transport, self.addresses.clone());
        config.timeout = timeout;
        Client::connect(config).map_err(io::Error::other)
    }
}
