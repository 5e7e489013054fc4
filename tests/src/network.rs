//! A [`Cluster`] for a test: its files come from a [`Plan`], and its replicas run `pbftd` in the ways that tests need.

use crate::{Links, MAX_WAIT, Plan, free_port, pbft, pbftd, pbftd_with_fail_points, write_toml};
use pbft_client::Client;
use pbft_localnet::{Cluster, Keys, Process, Signal, free_ports, write_home, write_replica_home};
use pbft_message::{Genesis, ReplicaId, ServiceParameters, ServiceSettings};
use pbft_node::ReplicaConfig;
use serde::Serialize;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The number of clients in the genesis.
const CLIENTS: usize = 5;

/// A cluster of real processes, with its files in a temporary directory. Dropping it kills the processes.
#[derive(Debug)]
pub struct Network {
    cluster: Cluster,
    /// The number of processes started so far, for naming their logs.
    starts: u32,
    replica_keys: Vec<Keys>,
    client_keys: Vec<Keys>,
    operator_keys: Keys,
    folder: TempDir,
}

impl Deref for Network {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl DerefMut for Network {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }
}

impl Network {
    /// Writes the files and starts the proxies, but not the replicas.
    pub async fn new(plan: &Plan) -> Self {
        let folder = tempfile::Builder::new().prefix("pbft-test-").tempdir().unwrap();
        let keys = |count: usize| (0..count).map(|_| Keys::generate().unwrap()).collect::<Vec<_>>();
        let (replica_keys, client_keys) = (keys(plan.replicas as usize), keys(CLIENTS));
        let operator_keys = Keys::generate().unwrap();
        // Monitoring must show these characters escaped.
        let name = "test\u{1b}\u{202e}\n";
        let mut genesis = Genesis::new(name, ServiceParameters::default(), replica_keys.iter().map(Keys::replica_entry).collect());
        genesis.test_network = plan.test_network;
        genesis.parameters = plan.parameters.clone();
        genesis.operators = vec![operator_keys.client_entry()];
        genesis.clients = client_keys.iter().map(Keys::client_entry).collect();
        genesis.set_protocol_version(plan.protocol_version);
        genesis.set_service_settings(ServiceSettings { version: plan.store_version, ..ServiceSettings::default() });
        let addresses: Vec<SocketAddr> = replica_keys.iter().map(|_| free_port()).collect();
        let links = plan.links.map(|seed| Links::start(&addresses, &free_ports(plan.replicas).unwrap(), seed).unwrap());
        let network = Self {
            cluster: Cluster::new(folder.path(), genesis, addresses, links).unwrap(),
            starts: 0,
            replica_keys,
            client_keys,
            operator_keys,
            folder,
        };
        let routes = network.links.as_ref().map_or(&network.addresses[..], Links::proxies);
        for id in network.ids() {
            let mut config = ReplicaConfig::new(id, network.address(id), routes.iter().map(SocketAddr::to_string).collect());
            config.timing = plan.timing.clone();
            config.limits = plan.limits.clone();
            write_replica_home(&network.home(id), network.replica_keys(id), &config, &network.genesis).unwrap();
        }
        network
    }

    /// Writes the files, starts all replicas, and waits until they are connected to each other.
    pub async fn started(plan: &Plan) -> Self {
        let mut network = Self::new(plan).await;
        network.start_all();
        network.wait_for_connections().await;
        network
    }

    /// Waits until the started replicas are all connected to each other.
    pub async fn wait_for_connections(&mut self) {
        let operator = self.client_with(self.operator_keys.clone());
        self.wait_until_connected(&operator, MAX_WAIT).await.unwrap();
        operator.close().await;
    }

    /// The IDs of all replicas.
    pub fn ids(&self) -> Vec<ReplicaId> {
        self.genesis.replica_ids().collect()
    }

    /// The IDs of all replicas except `id`.
    pub fn others(&self, id: ReplicaId) -> Vec<ReplicaId> {
        self.genesis.replica_ids().filter(|other| *other != id).collect()
    }

    /// Starts all replicas.
    pub fn start_all(&mut self) {
        self.ids().into_iter().for_each(|id| self.start(id));
    }

    /// Runs `command` with `--home` set to the replica's home. Each process gets a new log file.
    pub fn spawn(&mut self, id: ReplicaId, command: &mut Command) {
        assert!(!self.is_running(id), "replica {id} is already running");
        self.starts += 1;
        let home = self.home(id);
        let process = Process::spawn(command.arg("--home").arg(&home), home.join(format!("log-{}", self.starts)));
        self.adopt(id, process.expect("cannot start the replica"));
    }

    /// Starts `pbftd`.
    pub fn start(&mut self, id: ReplicaId) {
        self.start_with(id, &[]);
    }

    /// Starts `pbftd` with these environment variables.
    pub fn start_with(&mut self, id: ReplicaId, variables: &[(&str, &str)]) {
        self.spawn(id, pbftd().envs(variables.iter().copied()).arg("start"));
    }

    /// Starts `pbftd` at the lowest priority, so that it takes no CPU time from the others, as if it had its own machine.
    pub fn start_low_priority(&mut self, id: ReplicaId) {
        self.spawn(id, Command::new("nice").args(["-n", "19"]).arg(pbftd().get_program()).arg("start"));
    }

    /// Starts `pbftd --rejoin`, for a replica that has lost its journal.
    pub fn rejoin(&mut self, id: ReplicaId) {
        self.spawn(id, pbftd().args(["start", "--rejoin"]));
    }

    /// Starts the fail-point build with no fail point set. It stands in for a newer release, because it knows one more message.
    pub fn start_other_build(&mut self, id: ReplicaId) {
        self.spawn(id, pbftd_with_fail_points().arg("start"));
    }

    /// Starts a `pbftd` that kills itself at the fail point `OPERATION SUBJECT VISIT`. With ` error` appended, the disk operation
    /// fails instead.
    pub fn start_with_fail_point(&mut self, id: ReplicaId, fail_point: &str) {
        self.spawn(id, pbftd_with_fail_points().env("PBFT_FAIL_POINT", fail_point).arg("start"));
    }

    /// Starts a Byzantine replica with this strategy.
    pub fn start_byzantine(&mut self, id: ReplicaId, strategy: &str) {
        self.spawn(id, pbft().args(["byzantine", "--strategy", strategy]));
    }

    /// Sends SIGTERM and returns the exit code.
    pub fn stop(&mut self, id: ReplicaId) -> Option<i32> {
        self.signal(id, Signal::TERM).unwrap();
        self.process(id).unwrap().wait().unwrap().code()
    }

    /// Runs `pbft drain` and returns the replica's exit code.
    pub fn drain(&mut self, id: ReplicaId) -> Option<i32> {
        let drained = pbft().args(["drain", "--home"]).arg(self.home(id)).status().expect("cannot run pbft");
        assert!(drained.success(), "pbft drain: {drained}");
        self.process(id).unwrap().wait().unwrap().code()
    }

    /// Sends SIGSTOP.
    pub fn pause(&mut self, id: ReplicaId) {
        self.signal(id, Signal::STOP).unwrap();
    }

    /// Sends SIGCONT.
    pub fn resume(&mut self, id: ReplicaId) {
        self.signal(id, Signal::CONT).unwrap();
    }

    /// The exit code of a replica that has exited, or `None` if a signal killed it.
    pub fn exit_code(&mut self, id: ReplicaId) -> Option<i32> {
        self.process(id).unwrap().exit_status().unwrap_or_else(|| panic!("replica {id} is still running")).code()
    }

    /// Whether the replica's process is running.
    pub fn is_running(&mut self, id: ReplicaId) -> bool {
        self.process(id).is_some_and(|process| process.exit_status().is_none())
    }

    /// A replica's listen address, for both QUIC and HTTP.
    pub fn address(&self, id: ReplicaId) -> SocketAddr {
        self.addresses[id.0 as usize]
    }

    /// A replica's keys.
    pub fn replica_keys(&self, id: ReplicaId) -> &Keys {
        &self.replica_keys[id.0 as usize]
    }

    /// A client's keys.
    pub fn client_keys(&self, number: usize) -> &Keys {
        &self.client_keys[number]
    }

    /// Connects one of the genesis clients.
    pub fn client(&self, number: usize) -> Client {
        self.client_with(self.client_keys[number].clone())
    }

    /// Connects a client with the given keys.
    pub fn client_with(&self, keys: Keys) -> Client {
        self.connect(keys, MAX_WAIT).expect("cannot create a client")
    }

    /// Writes the home of a genesis client, for use with `pbft` commands.
    pub fn client_home(&self, number: usize) -> PathBuf {
        let home = self.client_homes[number].clone();
        write_home(&home, &self.client_keys[number], &client_config(&self.addresses), &self.genesis).unwrap();
        home
    }

    /// Writes the operator's home and returns its path.
    pub fn operator_home(&self) -> PathBuf {
        let home = self.folder.path().join("operator");
        write_home(&home, &self.operator_keys, &client_config(&self.addresses), &self.genesis).unwrap();
        home
    }

    /// Replaces the replica addresses in a client's home.
    pub fn write_addresses(&self, home: &Path, addresses: &[SocketAddr]) {
        write_toml(&home.join("config.toml"), &client_config(addresses));
    }

    /// The ID of the replica's most recent process.
    pub fn process_id(&self, id: ReplicaId) -> u32 {
        self.pid(id).expect("the replica is not running")
    }

    /// The resident memory of a running replica, in bytes.
    pub fn memory(&self, id: ReplicaId) -> u64 {
        resident_kib(self.process_id(id)) << 10
    }
}

fn client_config(addresses: &[SocketAddr]) -> impl Serialize {
    BTreeMap::from([("replicas", addresses.iter().map(SocketAddr::to_string).collect::<Vec<_>>())])
}

#[cfg(target_os = "linux")]
fn resident_kib(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let size = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("the process is not running");
    size.trim().trim_end_matches(" kB").parse().unwrap()
}

#[cfg(not(target_os = "linux"))]
fn resident_kib(pid: u32) -> u64 {
    let output = Command::new("ps").args(["-o", "rss=", "-p", &pid.to_string()]).output().expect("cannot run ps");
    String::from_utf8_lossy(&output.stdout).trim().parse().expect("the process is not running")
}
