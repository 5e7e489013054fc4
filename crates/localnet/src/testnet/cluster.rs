//! Creates and starts the local [`Cluster`] of `pbft demo`, `pbft devnet` and `pbft bench`.

use crate::testnet::network::{self, Plan};
use crate::{Cluster, ClusterStatus, Links, QUERY_TIMEOUT, wait_until};
use pbft_admin::ceremony::profile::Tuning;
use pbft_admin::ceremony::service_options::ServiceOptions;
use pbft_client::Client;
use pbft_client::command::client_home::{connect, load_client_home};
use pbft_message::ReplicaId;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::print_warning;
use pbft_os::command::signals::exit_signal;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;

/// The request timeout of the cluster's clients.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Reserves `count` free loopback ports.
pub fn free_ports(count: u32) -> Result<Vec<SocketAddr>, Failure> {
    crate::free_ports(count).map_err(Failure::io)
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

/// Creates a network's files in `output`, which must be missing or empty. Does not start the replicas.
///
/// `service` is the name of a built-in service, or the command of a program.
pub fn make_cluster(
    output: &Path,
    addresses: Vec<SocketAddr>,
    links: Option<Links>,
    clients: u32,
    service: &str,
    service_options: ServiceOptions,
    tuning: Tuning,
) -> Result<Cluster, Failure> {
    let reach = links.as_ref().map_or(&addresses[..], Links::proxies);
    let reach: Vec<String> = reach.iter().take(addresses.len()).map(SocketAddr::to_string).collect();
    let plan = Plan {
        clients,
        listen: addresses.clone(),
        listen_clients: None,
        reach: reach.clone(),
        reach_clients: reach,
        service: service.to_owned(),
        service_options,
        tuning,
    };
    Cluster::new(output, network::make(output, &plan)?.genesis, addresses, links).map_err(Failure::io)
}

/// Starts a replica on its existing home; a Byzantine one if `lie` names a strategy.
pub fn start_replica(cluster: &mut Cluster, replica: ReplicaId, lie: Option<String>) -> Result<(), Failure> {
    let started = match lie {
        None => cluster.start(replica),
        Some(lie) => cluster.start_byzantine(replica, &lie),
    };
    started.map_err(Failure::io)
}

/// Starts all replicas and waits until they respond. Then waits up to `timeout` for all to connect to each other, and as long
/// for the honest ones to enter a view; it is not an error if they do not. Returns the connection of client 0, which made the
/// queries and bypasses the emulated links.
pub async fn start_all(
    cluster: &mut Cluster,
    liars: &BTreeMap<ReplicaId, impl ToString>,
    timeout: Duration,
) -> Result<Client, Failure> {
    for replica in cluster.replicas() {
        start_replica(cluster, replica, liars.get(&replica).map(ToString::to_string))?;
    }
    let client = direct_client(cluster, 0)?;
    cluster.wait_until_up(&client, timeout).await.map_err(Failure::io)?;
    match cluster.wait_until_connected(&client, timeout).await {
        Ok(()) => {}
        // Emulated links may be too poor for every handshake to succeed in time.
        Err(error) if error.kind() == ErrorKind::TimedOut => {
            print_warning(&error.to_string());
            return Ok(client);
        }
        Err(error) => return Err(Failure::io(error)),
    }
    let active = async || {
        let reports = ClusterStatus::query(&client, QUERY_TIMEOUT).await.reports;
        let mut honest = cluster.replicas().filter(|id| !liars.contains_key(id));
        honest.all(|id| reports.get(&id).is_some_and(|report| report.active)).then_some(())
    };
    wait_until(timeout, active).await;
    Ok(client)
}

/// Connects a client as its home prescribes: with its settings, and through the emulated links.
pub fn configured_client(cluster: &Cluster, number: usize) -> Result<Client, Failure> {
    connect(&load_client_home(cluster.client_home(number).map_err(Failure::configuration)?)?, REQUEST_TIMEOUT)
}

/// Connects a client with the keys in its home, bypassing the emulated links.
pub fn direct_client(cluster: &Cluster, number: usize) -> Result<Client, Failure> {
    cluster.connect(cluster.client_keys(number).map_err(Failure::configuration)?, REQUEST_TIMEOUT).map_err(Failure::io)
}
