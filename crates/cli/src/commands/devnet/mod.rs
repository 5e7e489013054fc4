//! `pbft devnet`: runs a local cluster in the foreground.

mod display;
mod events;
mod ports;
mod restart;

use super::gateway::{self, DEFAULT_ADDRESS};
use super::strategies::{liars, parse_liar, strategies};
use crate::cluster::{Cluster, QUERY_TIMEOUT, free_ports, keep_logs};
use crate::failure::Failure;
use crate::link_options::{LinkOptions, start_links};
use crate::output::{Format, FormatOption, print_json, print_text};
use crate::profile::Profile;
use crate::signals::exit_signal;
use crate::testnet::Service;
use crate::web::control::{MAX_REPLICAS, Spare, Testbed};
use crate::web::server::Server;
use crate::web::trace::Collector;
use display::StatusDisplay;
use events::{Event, Rates};
use pbft_byzantine::Lie;
use pbft_client::Client;
use pbft_gateway::{Gateway, GatewayConfig};
use pbft_localnet::{ClusterStatus, Link, Links};
use pbft_message::{Chain, ReplicaId};
use pbft_node::{ExitCode, escape};
use ports::consecutive_ports;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Time allowed for the replicas to start and connect to each other.
const START_TIMEOUT: Duration = Duration::from_secs(20);
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// The defaults for a new network.
const REPLICAS: u32 = 4;
const CLIENTS: u32 = 2;
const BASE_PORT: u16 = 7100;

/// Run a local cluster in the foreground, for experiments.
///
/// Each replica is a separate process and logs to replica.log in its home. Ctrl-C, SIGTERM or SIGHUP stops them all.
/// Given the same --home again, it restarts that network with its keys, ports, settings and data.
#[derive(clap::Args)]
#[command(after_help = after_help())]
pub struct Devnet {
    /// Number of replicas, at least 4. A cluster of n replicas tolerates (n - 1) / 3 faulty ones. [default: 4]
    #[arg(long, value_name = "N")]
    replicas: Option<u32>,
    /// Number of clients to create keys and a home for. [default: 2]
    #[arg(long, value_name = "C", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    clients: Option<u32>,
    /// Make a replica Byzantine, for example 0=equivocate or 3=intermittent:mute. Can be repeated.
    #[arg(long, value_name = "ID=STRATEGY", value_parser = parse_liar)]
    byzantine: Vec<(ReplicaId, Lie)>,
    /// Directory for the homes: missing, empty, or holding a network to restart. The default is a temporary directory.
    #[arg(long, value_name = "DIR")]
    home: Option<PathBuf>,
    /// Replica i listens on local port P + i, for both QUIC (UDP) and HTTP monitoring (TCP). 0 picks free ports.
    /// [default: 7100]
    #[arg(long, value_name = "P")]
    base_port: Option<u16>,
    /// The network between the replicas, which sets the timers and the minimum bandwidth. [default: lan]
    #[arg(long, value_enum)]
    profile: Option<Profile>,
    /// Also serve the etcd API on a loopback address, as the network's last client. [default: 127.0.0.1:2379]
    #[arg(long, value_name = "ADDRESS", num_args = 0..=1, default_missing_value = DEFAULT_ADDRESS)]
    etcd: Option<SocketAddr>,
    /// Also serve the live view: a page that shows the messages and injects faults. For 4 to 10 replicas.
    #[arg(long)]
    web: bool,
    /// The live view's IP address and TCP port. Port 0 picks a free port. [default: 127.0.0.1:7080, or a free port]
    #[arg(long, value_name = "ADDRESS", requires = "web")]
    web_listen: Option<SocketAddr>,
    #[command(flatten)]
    links: LinkOptions,
    #[command(flatten)]
    format: FormatOption,
}

fn after_help() -> String {
    let examples = "Examples:\n  pbft devnet\n  pbft devnet --web\n  pbft devnet --replicas 7 --byzantine 0=equivocate --byzantine 3=mute\n  \
                    pbft devnet --home net --base-port 9000 -o json\n  \
                    pbft devnet --etcd --byzantine 0=equivocate\n  \
                    pbft devnet --profile wan --latency 150ms --loss 0.5 --bandwidth 100Mbit\n\n\
                    Emulated links use N more UDP ports, after those of the replicas. --web needs them to cut links.\n\n\
                    To kill a replica and restart it from its journal: kill -9 PID; pbft replica --home DIR/replica-N\n\
                    With --web, restart it on the page instead.\n\n\
                    Exits 0 after SIGTERM or SIGHUP, 130 after Ctrl-C.";
    format!("{}\n\n{examples}", strategies())
}

impl Devnet {
    pub fn run(self) -> ExitCode {
        let format = self.format.format;
        let temporary = match &self.home {
            Some(_) => None,
            None => match tempfile::Builder::new().prefix("pbft-devnet-").tempdir() {
                Ok(folder) => Some(folder),
                Err(error) => return format.fail(&Failure::io(format!("cannot create a temporary directory: {error}"))),
            },
        };
        let home = self.home.clone().or_else(|| Some(temporary.as_ref()?.path().join("network"))).unwrap_or_default();
        match self.run_in(&home) {
            Ok(code) => code,
            Err(failure) => format.fail(&keep_logs(temporary, failure)),
        }
    }

    fn create(&self, home: &Path, replicas: u32) -> Result<Cluster, Failure> {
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
        Cluster::make(home, addresses, links, self.clients.unwrap_or(CLIENTS), Service::Kv, tuning)
    }

    fn run_in(&self, home: &Path) -> Result<ExitCode, Failure> {
        let existing = restart::reopen(home, self)?;
        let replicas = existing.as_ref().map_or(self.replicas.unwrap_or(REPLICAS), |cluster| cluster.addresses.len() as u32);
        if self.web && replicas > MAX_REPLICAS {
            let message = format!("--web shows at most {MAX_REPLICAS} replicas, not {replicas}: use fewer, or run pbft web");
            return Err(Failure::new(ExitCode::Usage, "Usage", message));
        }
        let liars = liars(&self.byzantine, replicas)?;
        let runtime = tokio::runtime::Runtime::new().map_err(Failure::io)?;
        runtime.block_on(async {
            let signalled = exit_signal()?;
            let bind = |address| gateway::bind(GatewayConfig::new(address), "--etcd", "run `pbft gateway` for such an address");
            let gateway = self.etcd.map(bind).transpose()?;
            let server = if self.web { Some(Server::bind(self.web_listen, "--web-listen").await?) } else { None };
            let mut cluster = existing.map_or_else(|| self.create(home, replicas), Ok)?;
            let ended = tokio::select! {
                failed = self.start_and_watch(&mut cluster, &liars, gateway, server) => failed,
                code = signalled => Ok(code),
            };
            cluster.stop_all().await;
            ended
        })
    }

    /// Starts the emulated links. With `--web`, they include those of the replicas that the page may add.
    fn start_links(&self, addresses: &[SocketAddr], proxies: &[SocketAddr], link: Link) -> Result<Links, Failure> {
        let spare = if self.web { Spare::reserve(addresses, proxies)? } else { Spare::default() };
        start_links(&[addresses, &spare.addresses].concat(), &[proxies, &spare.proxies].concat(), link)
    }

    /// Starts the replicas, the gateway and the live view, and prints the status until it is cancelled. Returns only if they fail
    /// to start.
    async fn start_and_watch(
        &self,
        cluster: &mut Cluster,
        liars: &BTreeMap<ReplicaId, Lie>,
        gateway: Option<Gateway>,
        server: Option<Server>,
    ) -> Result<ExitCode, Failure> {
        let collector = server.as_ref().map(|_| attach_collector(cluster, liars)).transpose()?;
        let client = cluster.start_all(liars, 0, START_TIMEOUT).await?;
        let (format, etcd, web) = (self.format.format, gateway.as_ref().map(Gateway::url), server.as_ref().map(Server::url));
        if let Some(gateway) = gateway {
            // The example commands use the first client, and each user of an identity takes from its window of timestamps.
            let client = cluster.client(cluster.network.clients.len().saturating_sub(1))?;
            tokio::spawn(gateway.serve(client, std::future::pending()));
        }
        match format {
            Format::Json => print_json(&Event::ready(cluster, etcd, web)),
            Format::Table => print_introduction(cluster, liars, etcd.as_deref(), web.as_deref()),
        }
        let cluster = RefCell::new(cluster);
        let Some((server, collector)) = server.zip(collector) else {
            return watch(&cluster, &client, StatusDisplay::new(liars), format).await;
        };
        let testbed = Testbed::new(&cluster, client.clone(), collector, self.links.link().unwrap_or_default())?;
        // The page changes the strategies, so the status lines do not name them.
        tokio::join!(watch(&cluster, &client, StatusDisplay::new(&BTreeMap::new()), format), testbed.run(server)).0
    }
}

/// Opens the live view's collector, to which the cluster's replicas will connect.
fn attach_collector(cluster: &mut Cluster, liars: &BTreeMap<ReplicaId, Lie>) -> Result<Arc<Collector>, Failure> {
    let genesis = Arc::new(cluster.network.genesis.clone());
    let lies = liars.iter().filter_map(|(id, lie)| Some((genesis.replica(*id)?.signing_key, *lie))).collect();
    let collector = Collector::bind(Chain::new(genesis), lies)
        .map_err(|error| Failure::io(format!("cannot open the live view's socket in the temporary directory: {error}")))?;
    cluster.tap_socket = Some(collector.socket());
    Ok(collector)
}

async fn watch(
    cluster: &RefCell<&mut Cluster>,
    client: &Client,
    mut display: StatusDisplay,
    format: Format,
) -> Result<ExitCode, Failure> {
    let mut rates = Rates::default();
    let mut interval = tokio::time::interval(STATUS_INTERVAL);
    loop {
        interval.tick().await;
        while let Some((replica, reason)) = cluster.borrow_mut().take_exited() {
            match format {
                Format::Json => print_json(&Event::ReplicaExited { replica, reason }),
                Format::Table => display.print(&format!("replica {replica} {}", escape(&reason))),
            }
        }
        let status = ClusterStatus::query(client, QUERY_TIMEOUT).await;
        let chain = client.chain();
        let status = events::status(chain.head().amended(), &status, &mut rates);
        match format {
            Format::Json => print_json(&Event::Status { replicas: status }),
            Format::Table => display.show(&status, chain.head()),
        }
    }
}

fn print_introduction(cluster: &Cluster, liars: &BTreeMap<ReplicaId, Lie>, etcd: Option<&str>, web: Option<&str>) {
    let genesis = &cluster.network.genesis;
    let (n, f) = (genesis.replica_count(), genesis.max_faulty());
    print_text(&format!("A cluster of {n} replicas, of which {f} may fail in any way, is ready."));
    if liars.len() > f {
        print_text(&format!("{} of them are Byzantine: more than it tolerates, so nothing is guaranteed.", liars.len()));
    }
    print_text("\nIn another terminal:");
    for command in events::client_commands(cluster) {
        print_text(&format!("  {}", escape(&command)));
    }
    if let Some(url) = etcd {
        print_text(&format!("\nThe etcd API is at {url}:"));
        for command in ["put colour blue", "get colour", "watch colour"] {
            print_text(&format!("  etcdctl --endpoints {url} {command}"));
        }
    }
    if let Some(url) = web {
        print_text(&format!("\nThe live view is at {url}"));
    }
    print_text("\nPress Ctrl-C to stop.\n");
}
