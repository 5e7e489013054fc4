//! `pbft devnet`: runs a local cluster in the foreground.

mod display;
mod events;
mod ports;

use super::strategies::{liars, parse_liar, strategies};
use crate::cluster::{Cluster, QUERY_TIMEOUT, free_ports, keep_logs};
use crate::failure::Failure;
use crate::output::{Format, FormatOption, print_json, print_text};
use crate::testnet::Service;
use display::StatusDisplay;
use events::{Event, Rates};
use pbft_byzantine::Lie;
use pbft_client::Client;
use pbft_localnet::ClusterStatus;
use pbft_message::ReplicaId;
use pbft_node::{ExitCode, TimingConfig};
use ports::consecutive_ports;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// Time allowed for the replicas to start and connect to each other.
const START_TIMEOUT: Duration = Duration::from_secs(20);
const STATUS_INTERVAL: Duration = Duration::from_secs(1);

/// Run a local cluster in the foreground, for experiments.
///
/// Each replica is a separate process and logs to replica.log in its home. Ctrl-C or SIGTERM stops them all.
#[derive(clap::Args)]
#[command(after_help = after_help())]
pub struct Devnet {
    /// Number of replicas, at least 4. A cluster of n replicas tolerates (n - 1) / 3 faulty ones.
    #[arg(long, value_name = "N", default_value_t = 4)]
    replicas: u32,
    /// Number of clients to create keys and a home for.
    #[arg(long, value_name = "C", default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    clients: u32,
    /// Make a replica Byzantine, for example 0=equivocate or 3=intermittent:mute. Can be repeated.
    #[arg(long, value_name = "ID=STRATEGY", value_parser = parse_liar)]
    byzantine: Vec<(ReplicaId, Lie)>,
    /// Directory for the homes; must be missing or empty. The default is a temporary directory.
    #[arg(long, value_name = "DIR")]
    home: Option<PathBuf>,
    /// Replica i listens on local port P + i, for both QUIC (UDP) and HTTP monitoring (TCP). 0 picks free ports.
    #[arg(long, value_name = "P", default_value_t = 7100)]
    base_port: u16,
    #[command(flatten)]
    format: FormatOption,
}

fn after_help() -> String {
    let examples = "Examples:\n  pbft devnet\n  pbft devnet --replicas 7 --byzantine 0=equivocate --byzantine 3=mute\n  \
                    pbft devnet --home net --base-port 9000 -o json\n\n\
                    To kill a replica and restart it from its journal: kill -9 PID; pbft replica --home DIR/replica-N\n\n\
                    Exits 0 after SIGTERM, 130 after Ctrl-C.";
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

    fn run_in(&self, home: &Path) -> Result<ExitCode, Failure> {
        let liars = liars(&self.byzantine, self.replicas)?;
        let runtime = tokio::runtime::Runtime::new().map_err(Failure::io)?;
        runtime.block_on(async {
            let on = |kind| signal(kind).map_err(Failure::io);
            let (mut terminate, mut interrupt) = (on(SignalKind::terminate())?, on(SignalKind::interrupt())?);
            // Check the ports before creating any files.
            let addresses = match self.base_port {
                0 => free_ports(self.replicas)?,
                base => consecutive_ports(base, self.replicas)?,
            };
            let mut cluster = Cluster::make(home, addresses, self.clients, Service::Kv, TimingConfig::default())?;
            let ended = tokio::select! {
                failed = start_and_watch(&mut cluster, &liars, self.format.format) => failed,
                _ = terminate.recv() => Ok(ExitCode::Yes),
                _ = interrupt.recv() => Ok(ExitCode::Interrupted),
            };
            cluster.stop_all().await;
            ended
        })
    }
}

/// Starts the replicas and prints their status until it is cancelled. Returns only if they fail to start.
async fn start_and_watch(cluster: &mut Cluster, liars: &BTreeMap<ReplicaId, Lie>, format: Format) -> Result<ExitCode, Failure> {
    let client = cluster.start_all(liars, 0, START_TIMEOUT).await?;
    match format {
        Format::Json => print_json(&Event::ready(cluster)),
        Format::Table => print_introduction(cluster, liars),
    }
    watch(cluster, &client, StatusDisplay::new(cluster.replicas().count(), liars), format).await
}

async fn watch(cluster: &mut Cluster, client: &Client, mut display: StatusDisplay, format: Format) -> Result<ExitCode, Failure> {
    let mut rates = Rates::default();
    let mut interval = tokio::time::interval(STATUS_INTERVAL);
    loop {
        interval.tick().await;
        while let Some((replica, reason)) = cluster.take_exited() {
            match format {
                Format::Json => print_json(&Event::ReplicaExited { replica, reason }),
                Format::Table => display.print(&format!("replica {replica} {reason}")),
            }
        }
        let status = ClusterStatus::query(client, QUERY_TIMEOUT).await;
        let status = events::status(cluster, &status, &mut rates);
        match format {
            Format::Json => print_json(&Event::Status { replicas: status }),
            Format::Table => display.show(&status),
        }
    }
}

fn print_introduction(cluster: &Cluster, liars: &BTreeMap<ReplicaId, Lie>) {
    let genesis = &cluster.network.genesis;
    let (n, f) = (genesis.replica_count(), genesis.max_faulty());
    print_text(&format!("A cluster of {n} replicas, of which {f} may fail in any way, is ready."));
    if liars.len() > f {
        print_text(&format!("{} of them are Byzantine: more than it tolerates, so nothing is guaranteed.", liars.len()));
    }
    print_text("\nIn another terminal:");
    for command in events::client_commands(cluster) {
        print_text(&format!("  {command}"));
    }
    print_text("\nPress Ctrl-C to stop.\n");
}
