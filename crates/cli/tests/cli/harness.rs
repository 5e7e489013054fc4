//! Runs `pbft` commands, and starts a cluster the way a user does: with `pbft testnet` and `pbft replica`.

use pbft_client::Client;
use pbft_localnet::{Cluster, free_ports, wait_until};
use pbft_message::{Genesis, ReplicaId, ServiceSettings};
use pbft_node::{ReplicaConfig, initialise_data};
use serde_json::Value;
use std::ffi::OsString;
use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// The limit for every wait. Only a hung test should reach it.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// Reserves ports for `--base-port` until the tests end.
pub fn consecutive_ports(count: u16) -> Vec<SocketAddr> {
    let mut candidates = std::iter::repeat_with(|| free_ports(count.into()).unwrap());
    candidates.find(|ports| ports[0].port() + count - 1 == ports.last().unwrap().port()).unwrap()
}

/// Gives an unused test network an earlier version of the store, and the protocol version that came with it.
pub fn set_store_version(testnet: &Path, version: u32) {
    edit_genesis(testnet, |genesis| {
        genesis.set_service_settings(ServiceSettings { version, ..genesis.service_settings() });
        genesis.set_protocol_version(if version < 3 { 1 } else { 2 });
    });
}

/// Changes the genesis of an unused test network.
pub fn edit_genesis(testnet: &Path, edit: impl FnOnce(&mut Genesis)) {
    let mut genesis: Genesis = toml::from_str(&fs::read_to_string(testnet.join("genesis.toml")).unwrap()).unwrap();
    edit(&mut genesis);
    let homes = fs::read_dir(testnet).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_dir());
    for folder in homes.chain([testnet.to_owned()]) {
        fs::write(folder.join("genesis.toml"), toml::to_string(&genesis).unwrap()).unwrap();
    }
    // A journal names its cluster, whose ID has changed.
    for (id, replica) in genesis.replicas.iter().enumerate() {
        let home = testnet.join(format!("replica-{id}"));
        fs::remove_dir_all(home.join("data")).unwrap();
        initialise_data(&home, genesis.cluster_id(), replica.signing_key).unwrap();
    }
}

/// The exit code and output of a command.
#[derive(Debug)]
pub struct Outcome {
    pub code: i32,
    pub stdout: Vec<u8>,
    pub stderr: String,
}

impl Outcome {
    /// Parses standard output, which must be exactly one JSON document.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.stdout).unwrap_or_else(|error| panic!("not one JSON document: {error}: {self:?}"))
    }

    pub fn text(&self) -> &str {
        str::from_utf8(&self.stdout).unwrap()
    }
}

impl From<Output> for Outcome {
    fn from(output: Output) -> Self {
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        Self { code: output.status.code().expect("killed by a signal"), stdout: output.stdout, stderr }
    }
}

/// A `pbft` command that ignores the caller's `PBFT_HOME`, `PBFT_TIMEOUT` and SSH agent.
pub fn command() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pbft"));
    command.env_remove("PBFT_HOME").env_remove("PBFT_TIMEOUT").env_remove("SSH_AUTH_SOCK").stdin(Stdio::null());
    command
}

/// Runs `pbft`.
pub fn pbft(arguments: &[&str]) -> Outcome {
    command().args(arguments).output().unwrap().into()
}

/// Runs `pbft` with `-o json`, and returns the exit code and the document.
pub fn pbft_json(arguments: &[&str]) -> (i32, Value) {
    let outcome = pbft(&[arguments, &["-o", "json"]].concat());
    (outcome.code, outcome.json())
}

/// Asserts that a command failed with this exit code and error code.
#[track_caller]
pub fn assert_error((code, document): (i32, Value), exit_code: i32, error: &str) {
    assert_eq!((code, document["error"]["code"].as_str()), (exit_code, Some(error)), "{document}");
}

pub fn path(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Runs command lines in a folder, with environment variables.
#[derive(Clone)]
pub struct Shell {
    folder: PathBuf,
    variables: Vec<(&'static str, OsString)>,
}

impl Shell {
    pub fn new(folder: &Path) -> Self {
        Self { folder: folder.to_owned(), variables: vec![("PBFT_TIMEOUT", "60s".into())] }
    }

    pub fn with(&self, name: &'static str, value: impl Into<OsString>) -> Self {
        Self { variables: [self.variables.clone(), vec![(name, value.into())]].concat(), ..self.clone() }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    pub fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        fs::write(self.path(name), contents).unwrap();
    }

    /// Runs `pbft`.
    pub fn line(&self, line: &str) -> Outcome {
        self.run(command().args(line.split(' ')))
    }

    /// Runs other programs with `sh`, and returns their output. They must succeed.
    #[track_caller]
    pub fn script(&self, script: &str) -> String {
        let outcome = self.run(Command::new("sh").args(["-ec", script]).env_remove("SSH_AUTH_SOCK"));
        assert_eq!(outcome.code, 0, "{script}: {}", outcome.stderr);
        outcome.text().trim().to_owned()
    }

    fn run(&self, command: &mut Command) -> Outcome {
        command.current_dir(&self.folder).envs(self.variables.clone()).output().unwrap().into()
    }

    /// Like [`Self::line`] with `-o json`. The command must succeed.
    #[track_caller]
    pub fn succeed(&self, line: &str) -> Value {
        let outcome = self.line(&format!("{line} -o json"));
        assert_eq!(outcome.code, 0, "pbft {line}: {} {}", outcome.text(), outcome.stderr);
        outcome.json()
    }

    /// The command must fail with this exit code and error code. Returns its standard error.
    #[track_caller]
    pub fn fail(&self, line: &str, exit_code: i32, error: &str) -> String {
        let outcome = self.line(&format!("{line} -o json"));
        assert_error((outcome.code, outcome.json()), exit_code, error);
        outcome.stderr
    }
}

#[track_caller]
pub fn assert_contains(text: impl AsRef<str>, part: &str) {
    assert!(text.as_ref().contains(part), "{part:?} is not in: {}", text.as_ref());
}

/// Whether a program is installed. A test that needs a missing one is skipped; `.ci/run` installs them all.
pub fn is_installed(program: &str) -> bool {
    let found = std::env::split_paths(&std::env::var_os("PATH").unwrap()).any(|folder| folder.join(program).exists());
    if !found {
        eprintln!("skipped: {program} is not installed");
    }
    found
}

fn id(replica: usize) -> ReplicaId {
    ReplicaId(replica as u32)
}

/// A [`Cluster`] of four running replicas, with homes for two clients and an operator. Dropping it kills the replicas.
pub struct Network {
    cluster: Cluster,
    folder: TempDir,
}

impl Network {
    /// Creates a network, starts its replicas and waits until they are connected. If `strategy` is given, replica 0 is Byzantine.
    pub fn start(strategy: Option<&str>) -> Self {
        Self::start_with(strategy, &[])
    }

    /// Like [`Self::start`], with further options for `pbft testnet`.
    pub fn start_with(strategy: Option<&str>, options: &[&str]) -> Self {
        Self::start_edited(strategy, options, |_| {})
    }

    /// Like [`Self::start`], for a cluster that was founded with an earlier version of the store.
    pub fn start_with_store(strategy: Option<&str>, version: u32) -> Self {
        Self::start_edited(strategy, &[], |testnet| set_store_version(testnet, version))
    }

    /// Like [`Self::start_with`], and lets `edit` change the network's folder before the start.
    pub fn start_edited(strategy: Option<&str>, options: &[&str], edit: impl FnOnce(&Path)) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let addresses = consecutive_ports(4);
        let (output, base_port) = (folder.path().join("net"), addresses[0].port().to_string());
        let testnet = ["testnet", "--replicas", "4", "--clients", "2", "--output", path(&output), "--base-port", &base_port];
        let made = pbft(&[&testnet, options].concat());
        assert_eq!(made.code, 0, "{made:?}");
        edit(&output);
        let genesis = toml::from_str(&fs::read_to_string(output.join("genesis.toml")).unwrap()).unwrap();
        let mut network = Self { cluster: Cluster::new(&output, genesis, addresses, None).unwrap(), folder };
        network.cluster.program = env!("CARGO_BIN_EXE_pbft").into();
        match strategy {
            Some(strategy) => {
                (0..4).for_each(|replica| network.raise_timeouts(replica));
                network.cluster.start_byzantine(id(0), strategy).unwrap();
            }
            None => network.restart(0),
        }
        (1..4).for_each(|replica| network.restart(replica));
        network.wait_for_connections();
        let stable = network.pbft(&["status", "--wait-stable", "--timeout", "60s"]);
        assert_eq!(stable.code, 0, "{stable:?}");
        network
    }

    /// Starts the replicas whose complete homes are in `folder`, and waits until they are connected. `client` is a client's home.
    pub fn of_homes(folder: TempDir, homes: &[String], client: &str, addresses: Vec<SocketAddr>) -> Self {
        let homes: Vec<PathBuf> = homes.iter().map(|home| folder.path().join(home)).collect();
        let genesis = toml::from_str(&fs::read_to_string(homes[0].join("genesis.toml")).unwrap()).unwrap();
        let mut network = Self { cluster: Cluster::new(folder.path(), genesis, addresses, None).unwrap(), folder };
        (network.cluster.program, network.cluster.homes) = (env!("CARGO_BIN_EXE_pbft").into(), homes);
        network.cluster.client_homes = vec![network.folder().join(client)];
        network.restart_all();
        network
    }

    /// Waits until the started replicas are all connected to each other. `status --wait-stable` waits only for a quorum.
    pub fn wait_for_connections(&mut self) {
        let wait = || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                let client = Client::open(self.cluster.client_home(0).unwrap()).unwrap();
                self.cluster.wait_until_connected(&client, MAX_WAIT).await.unwrap();
                client.close().await;
            });
        };
        // The caller may be an async test, whose thread cannot start another runtime.
        std::thread::scope(|scope| scope.spawn(wait).join().unwrap());
    }

    /// Keeps a slow machine from replacing the Byzantine primary before it has lied.
    fn raise_timeouts(&self, replica: usize) {
        self.configure(replica, |config| {
            config.timing.base_timeout = Duration::from_secs(3600);
            config.timing.max_timeout = config.timing.base_timeout;
        });
    }

    fn config(&self, replica: usize) -> ReplicaConfig {
        toml::from_str(&fs::read_to_string(self.home(replica).join("config.toml")).unwrap()).unwrap()
    }

    pub fn configure(&self, replica: usize, change: impl FnOnce(&mut ReplicaConfig)) {
        let mut config = self.config(replica);
        change(&mut config);
        // The routes are not written back.
        let file = self.home(replica).join("config.toml");
        let mut tables: toml::Table = fs::read_to_string(&file).unwrap().parse().unwrap();
        tables.extend(toml::Table::try_from(config).unwrap());
        fs::write(file, tables.to_string()).unwrap();
    }

    /// Restarts all replicas so that a few megabytes of writes cause a snapshot.
    pub fn restart_with_short_journals(&mut self) {
        self.kill_all();
        for replica in 0..4 {
            self.configure(replica, |config| config.limits.journal_bytes = 2 << 20);
        }
        self.restart_all();
    }

    /// A replica's `/metrics`. It is empty if the replica does not answer.
    pub fn metrics(&self, replica: usize) -> String {
        let mut page = String::new();
        if let Ok(mut stream) = TcpStream::connect(self.config(replica).http_address()) {
            let sent = stream.write_all(b"GET /metrics HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
            let _ = sent.and_then(|()| stream.read_to_string(&mut page));
        }
        page
    }

    /// Creates the keys of four new replicas, and returns the options that name them to `pbft recover`.
    pub fn successor_replicas(&self) -> &'static str {
        (0..4).for_each(|id| self.redirect(&format!("keygen --replica --output new-{id}"), &format!("new-{id}.toml")));
        "--replica new-0.toml --replica new-1.toml --replica new-2.toml --replica new-3.toml"
    }

    /// Starts those replicas, as numbers 4 to 7, with the files in the folder `successor`, and gives client 0 the new genesis.
    pub fn start_successor(&mut self) {
        let folder = self.folder().to_owned();
        let copy =
            |from: &str, home: &str, file: &str| fs::copy(folder.join(from).join(file), folder.join(home).join(file)).unwrap();
        for id in 0..4 {
            let home = format!("new-{id}");
            copy("successor", &home, "genesis.toml");
            copy("successor", &home, "initial-state");
            copy(&format!("net/replica-{id}"), &home, "config.toml");
            self.start_home(&home);
        }
        copy("successor", "net/client-0", "genesis.toml");
        // The client has this file only if the lost cluster has changed.
        let _ = fs::remove_file(self.client().join("hand-offs"));
        self.wait_for_connections();
    }

    /// Starts a replica in the folder `name`. Returns the number under which it can be killed.
    pub fn start_home(&mut self, name: &str) -> usize {
        let replica = self.cluster.homes.len();
        self.cluster.homes.push(self.folder.path().join(name));
        self.restart(replica);
        replica
    }

    pub fn log(&self, replica: usize) -> String {
        self.cluster.log(id(replica))
    }

    /// Waits for a replica to exit, and returns its exit code and its log.
    pub fn wait_for_exit(&mut self, replica: usize) -> (Option<i32>, String) {
        let status = eventually("the replica to exit", || self.cluster.process(id(replica))?.exit_status());
        (status.code(), self.log(replica))
    }

    /// Runs a command line in the network's folder, by default as client 0.
    pub fn line(&self, line: &str) -> Outcome {
        self.shell().line(line)
    }

    /// The shell of [`Self::line`].
    pub fn shell(&self) -> Shell {
        Shell::new(self.folder()).with("PBFT_HOME", self.client())
    }

    /// Like [`Self::line`] with `-o json`. The command must succeed.
    #[track_caller]
    pub fn succeed(&self, line: &str) -> Value {
        self.shell().succeed(line)
    }

    /// Like [`Self::line`]. The command must be refused with this error code.
    #[track_caller]
    pub fn refuse(&self, line: &str, error: &str) {
        self.shell().fail(line, 4, error);
    }

    /// Like [`Self::line`], with the standard output written to `file`. The command must succeed.
    #[track_caller]
    pub fn redirect(&self, line: &str, file: &str) {
        let outcome = self.line(line);
        assert_eq!(outcome.code, 0, "pbft {line}: {outcome:?}");
        fs::write(self.folder().join(file), outcome.stdout).unwrap();
    }

    /// Kills a replica with SIGKILL.
    pub fn kill(&mut self, replica: usize) {
        self.cluster.kill(id(replica));
    }

    /// Kills all replicas with SIGKILL.
    pub fn kill_all(&mut self) {
        self.cluster.kill_all();
    }

    /// Kills a replica if it is running, and starts it again.
    pub fn restart(&mut self, replica: usize) {
        self.kill(replica);
        self.cluster.start(id(replica)).unwrap();
    }

    /// Like [`Self::restart`], with the variables of a shell.
    pub fn restart_in(&mut self, shell: &Shell, replica: usize) {
        self.kill(replica);
        let mut command = command();
        command.args(["replica", "--home"]).arg(self.cluster.home(id(replica))).envs(shell.variables.clone());
        let log = tempfile::NamedTempFile::new_in(self.folder()).unwrap().keep().unwrap().1;
        self.cluster.adopt(id(replica), pbft_localnet::Process::spawn(&mut command, log).unwrap());
    }

    /// Restarts the four replicas of the genesis, and waits until they are connected.
    pub fn restart_all(&mut self) {
        (0..4).for_each(|replica| self.restart(replica));
        self.wait_for_connections();
    }

    /// Kills a replica, starts it again as a Byzantine one, and waits until it is connected.
    pub fn restart_as(&mut self, replica: usize, strategy: &str) {
        self.kill(replica);
        self.cluster.start_byzantine(id(replica), strategy).unwrap();
        self.wait_for_connections();
    }

    /// The home of client 0.
    pub fn client(&self) -> PathBuf {
        self.folder.path().join("net/client-0")
    }

    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub fn home(&self, replica: usize) -> PathBuf {
        self.cluster.home(id(replica))
    }

    pub fn genesis(&self) -> PathBuf {
        self.folder.path().join("net/genesis.toml")
    }

    /// Runs a command as client 0.
    pub fn pbft(&self, arguments: &[&str]) -> Outcome {
        command().args(arguments).env("PBFT_HOME", self.client()).env("PBFT_TIMEOUT", "60s").output().unwrap().into()
    }

    /// Runs a command as client 0 with `-o json`, and returns the exit code and the document.
    pub fn json(&self, arguments: &[&str]) -> (i32, Value) {
        let outcome = self.pbft(&[arguments, &["-o", "json"]].concat());
        (outcome.code, outcome.json())
    }

    /// Like [`Self::json`], with `input` on standard input.
    pub fn json_with_input(&self, arguments: &[&str], input: &[u8]) -> (i32, Value) {
        let mut command = command();
        command.args(arguments).args(["--home", path(&self.client()), "-o", "json"]).env("PBFT_TIMEOUT", "60s");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(input).unwrap();
        let outcome = Outcome::from(child.wait_with_output().unwrap());
        (outcome.code, outcome.json())
    }

    /// The output of `pbft evidence list`, if it includes an equivocation.
    fn evidence(&self) -> Option<Vec<Value>> {
        let (code, found) = self.json(&["evidence", "list"]);
        assert_eq!(code, 0, "{found}");
        Some(found.as_array().unwrap().clone()).filter(|items| items.iter().any(|item| item["kind"] == "two_pre_prepares"))
    }

    /// Waits for evidence of an equivocation, and returns all evidence.
    pub fn wait_for_evidence(&self) -> Vec<Value> {
        eventually("evidence of an equivocation", || self.evidence())
    }

    /// Waits until every honest replica reports all known evidence, including an equivocation. It is then in their journals.
    pub fn wait_until_all_hold_the_evidence(&self) {
        eventually("all honest replicas to hold the evidence", || {
            let (_, status) = self.json(&["status"]);
            let known = self.evidence()?.len() as u64;
            (1..4).all(|replica| status["replicas"][replica]["evidence"].as_u64() >= Some(known)).then_some(())
        });
    }
}

/// Calls `poll` until it returns a value, for at most a minute.
pub fn eventually<T>(condition: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let value = runtime.block_on(wait_until(MAX_WAIT, async || poll()));
    value.unwrap_or_else(|| panic!("timed out waiting for {condition}"))
}
