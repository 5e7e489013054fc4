//! `pbft devnet`: runs a local cluster in the foreground.

mod display;
mod events;
mod lie;
mod options;
mod ports;
mod program_output;
mod restart;
mod watch;

pub use options::Devnet;

use crate::bench::strategies::liars;
use crate::control::socket::Socket;
use crate::control::{MAX_REPLICAS, Testbed};
use crate::live_view::server::Server;
use crate::testnet::cluster::{configured_client, free_ports, keep_logs, make_cluster, start_all};
use crate::trace::Collector;
use crate::{Cluster, Link};
use events::Event;
use options::{BASE_PORT, CLIENTS, REPLICAS};
use pbft_admin::ceremony::service_options::ServiceOptions;
use pbft_byzantine::Lie;
use pbft_gateway::program::bind as bind_gateway;
use pbft_gateway::{Gateway, GatewayConfig};
use pbft_kv::state_file::FirstState;
use pbft_message::{Chain, Genesis, ROTATION_PROTOCOL, ReplicaId, ServiceParameters};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{Format, print_json, print_text};
use pbft_os::command::signals::exit_signal;
use pbft_services::kv;
use pbft_text::escape;
use ports::consecutive_ports;
use program_output::ProgramOutput;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use watch::watch;

/// Time allowed for the replicas to start and connect to each other.
const START_TIMEOUT: Duration = Duration::from_secs(20);

impl Devnet {
    /// Runs the devnet until it is stopped, or sends a command to a running one.
    pub fn run(self) -> ExitCode {
        if let Some(command) = &self.command {
            return command.run();
        }
        let format = self.format.format;
        let temporary = match &self.home {
            Some(_) => None,
            None => match tempfile::Builder::new().prefix(lie::TEMPORARY_PREFIX).tempdir() {
                Ok(folder) => Some(folder),
                Err(error) => return format.fail(&Failure::io(format!("cannot create a temporary directory: {error}"))),
            },
        };
        let home = self.home.clone().or_else(|| Some(temporary.as_ref()?.path().join(lie::TEMPORARY_HOME))).unwrap_or_default();
        match self.run_in(&home) {
            Ok(code) => code,
            Err(failure) => format.fail(&keep_logs(temporary, failure)),
        }
    }

    fn create(&self, home: &Path, replicas: u32, state: Option<&FirstState>) -> Result<Cluster, Failure> {
        // Check the ports before creating any files.
        let link = self.links.link().or_else(|| self.web.then(Link::default));
        let ports = if link.is_some() { replicas.saturating_mul(2) } else { replicas };
        let mut addresses = match self.base_port.unwrap_or(BASE_PORT) {
            0 => free_ports(ports)?,
            base => consecutive_ports(base, ports)?,
        };
        let proxies = addresses.split_off(replicas as usize);
        let links = link.map(|link| self.start_links(&addresses, &proxies, link)).transpose()?;
        let tuning = self.profile.unwrap_or_default().tuning();
        let service = self.service.as_deref().unwrap_or(kv::NAME);
        let options = ServiceOptions {
            quota_bytes: self.quota,
            protocol_version: None,
            first_state: state.map(|state| (state.digest, state.version)),
        };
        make_cluster(home, addresses, links, self.clients.unwrap_or(CLIENTS), service, options, tuning)
    }

    fn run_in(&self, home: &Path) -> Result<ExitCode, Failure> {
        let existing = restart::reopen(home, self)?;
        let replicas = existing.as_ref().map_or(self.replicas.unwrap_or(REPLICAS), |cluster| cluster.addresses.len() as u32);
        if self.web && replicas > MAX_REPLICAS {
            let message = format!("--web shows at most {MAX_REPLICAS} replicas, not {replicas}: use fewer, or run pbft web");
            return Err(Failure::new(ExitCode::Usage, "Usage", message));
        }
        let liars = liars(&self.byzantine, replicas)?;
        let state = self.state.as_deref().map(|path| self.read_state(path)).transpose()?;
        let runtime = tokio::runtime::Runtime::new().map_err(Failure::io)?;
        runtime.block_on(async {
            let signalled = exit_signal()?;
            let bind = |address| bind_gateway(gateway_config(home, address), "--etcd", "run `pbft gateway` for such an address");
            let gateway = self.etcd.map(bind).transpose()?;
            let server = self.web.then(|| Server::bind(self.web_listen, "--web-listen", self.allow_unencrypted)).transpose()?;
            let mut cluster = existing.map_or_else(|| self.create(home, replicas, state.as_ref()), Ok)?;
            let socket = self.etcd.and_then(|address| bind_socket(home, address));
            let ended = tokio::select! {
                failed = self.start_and_watch(&mut cluster, &liars, state, gateway, socket, server) => failed,
                code = signalled => Ok(code),
            };
            cluster.stop_all().await;
            ended
        })
    }

    /// Reads the first state, and checks it before any file is created.
    fn read_state(&self, path: &Path) -> Result<FirstState, Failure> {
        let mut genesis = Genesis::new("", ServiceParameters { name: String::new(), ..ServiceParameters::default() }, Vec::new());
        genesis.service.first_quota_bytes = self.quota;
        let state = FirstState::read(path, &genesis.service)?;
        state.check_fits(&genesis).map(|()| state)
    }

    /// Starts the replicas, the gateway and the live view, and prints the status until it is cancelled. Returns only if they fail
    /// to start.
    async fn start_and_watch(
        &self,
        cluster: &mut Cluster,
        liars: &BTreeMap<ReplicaId, Lie>,
        state: Option<FirstState>,
        gateway: Option<Gateway>,
        socket: Option<Gateway>,
        server: Option<Server>,
    ) -> Result<ExitCode, Failure> {
        let collector = attach_collector(cluster, liars)?;
        let output = ProgramOutput::from_now_on(cluster);
        let client = start_all(cluster, liars, START_TIMEOUT).await?;
        if let Some(state) = state {
            state.load(&client).await?;
        }
        let control = Socket::bind(&collector.socket().with_file_name("control"), cluster)?;
        let (format, etcd, web) = (self.format.format, gateway.as_ref().map(Gateway::url), server.as_ref().map(Server::url));
        let socket_url = socket.as_ref().map(Gateway::url);
        if let Some(gateway) = gateway {
            // The example commands use the first client, and each user of an identity takes from its window of timestamps.
            let client = configured_client(cluster, cluster.client_homes.len().saturating_sub(1))?;
            for gateway in [gateway].into_iter().chain(socket) {
                tokio::spawn(gateway.serve(client.clone(), std::future::pending()));
            }
        }
        match format {
            Format::Json => print_json(&Event::ready(cluster, etcd, web)),
            Format::Table => print_introduction(cluster, liars, etcd.as_deref(), socket_url.as_deref(), web.as_deref()),
        }
        let cluster = RefCell::new(cluster);
        let testbed = Testbed::new(&cluster, client.clone(), collector, self.links.link().unwrap_or_default(), server.is_some())?;
        tokio::join!(watch(&cluster, &client, &testbed, output, format), testbed.run(&control, server)).0
    }
}

/// Opens the collector, to which the cluster's replicas will connect.
fn attach_collector(cluster: &mut Cluster, liars: &BTreeMap<ReplicaId, Lie>) -> Result<Arc<Collector>, Failure> {
    let genesis = cluster.genesis.clone();
    let lies = liars.iter().filter_map(|(id, lie)| Some((genesis.replica(*id)?.signing_key, *lie))).collect();
    let collector = Collector::bind(Chain::new(genesis), lies)
        .map_err(|error| Failure::io(format!("cannot open the devnet's socket in the temporary directory: {error}")))?;
    cluster.tap_socket = Some(collector.socket());
    Ok(collector)
}

fn gateway_config(home: &Path, address: SocketAddr) -> GatewayConfig {
    let mut config = GatewayConfig::new(address);
    config.secret_file = Some(home.join("gateway.secret"));
    config
}

/// A gateway on a Unix socket, whose callers may read sealed values. There is none if the home's path is too long for a socket.
fn bind_socket(home: &Path, address: SocketAddr) -> Option<Gateway> {
    let socket = std::path::absolute(home.join("etcd.sock")).ok()?;
    let mut config = gateway_config(home, address);
    config.client_urls = vec![format!("unix://{}", socket.to_str()?).parse().ok()?];
    Gateway::bind(config).ok()
}

fn print_introduction(
    cluster: &Cluster,
    liars: &BTreeMap<ReplicaId, Lie>,
    etcd: Option<&str>,
    socket: Option<&str>,
    web: Option<&str>,
) {
    let genesis = &cluster.genesis;
    let (n, f) = (genesis.replica_count(), genesis.max_faulty());
    print_text(&format!("A cluster of {n} replicas, of which {f} may fail in any way, is ready."));
    if liars.len() > f {
        print_text(&format!("{} of them are Byzantine: more than it tolerates, so nothing is guaranteed.", liars.len()));
    }
    if genesis.protocol_version() >= ROTATION_PROTOCOL {
        print_text("While there are requests, the replicas take turns as the primary, so the view rises.");
    }
    print_text("\nIn another terminal:");
    for command in events::client_commands(cluster) {
        print_text(&format!("  {}", escape(&command)));
    }
    let is_store = kv::is_store(genesis);
    if let Some(url) = etcd.filter(|_| !is_store) {
        print_text(&format!("\nThe gateway takes calls at {url}/v1/call"));
    }
    if let Some(url) = etcd.filter(|_| is_store) {
        print_text(&format!("\nThe etcd API is at {url}:"));
        for command in ["put colour blue", "get colour", "watch colour"] {
            print_text(&format!("  etcdctl --endpoints {url} {command}"));
        }
    }
    if let Some(url) = socket.filter(|_| is_store) {
        print_text(&format!("To read sealed values, use --endpoints {}", escape(url)));
    }
    if let Some(url) = web {
        print_text(&format!("\nThe live view is at {url}"));
    }
    print_text("\nPress Ctrl-C to stop.\n");
}
