//! Starts the cluster to be measured, or connects to an existing one.

use super::folder::Durability;
use super::impairment::Impairment;
use super::operations::Format;
use super::process::ResourceUsage;
use super::service::Service;
use crate::testnet::cluster::{REQUEST_TIMEOUT, configured_client, free_ports, make_cluster, start_all};
use crate::testnet::link_options::start_links;
use crate::{Cluster, Link, Links};
use pbft_admin::ceremony::profile::Profile;
use pbft_admin::ceremony::service_options::ServiceOptions;
use pbft_byzantine::Lie;
use pbft_client::Client;
use pbft_client::command::client_home::{client_failure, connect, load_client_home};
use pbft_message::{Genesis, ReplicaId, ReplicaReport};
use pbft_os::command::failure::Failure;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// A generous timeout for the replicas to start and connect.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout of a status query, long enough for a busy replica.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// The settings of a cluster that the benchmark starts itself.
#[derive(Clone, Debug)]
pub struct Plan {
    pub replicas: u32,
    pub clients: u32,
    /// The name of a built-in service, or the command of a program.
    pub service: String,
    /// `None` chooses the newest.
    pub protocol_version: Option<u16>,
    pub durability: Durability,
    pub profile: Profile,
    /// The link to emulate everywhere, if any.
    pub link: Option<Link>,
    /// The replicas' base timeout. `None` chooses one from the profile and the number of replicas per core.
    pub base_timeout: Option<Duration>,
    /// The Byzantine replicas and their strategies.
    pub liars: BTreeMap<ReplicaId, Lie>,
    /// The fault of the last replica.
    pub impairment: Option<Impairment>,
}

/// The cluster under measurement and its clients.
pub struct Target {
    pub genesis: Arc<Genesis>,
    pub service: Service,
    /// Known only for a cluster that the benchmark started.
    pub durability: Option<Durability>,
    /// Known only for a cluster that the benchmark started.
    pub base_timeout: Option<Duration>,
    /// Known only for a cluster that the benchmark started.
    pub profile: Option<Profile>,
    /// The emulated link, if any.
    pub link: Option<Link>,
    /// The clients that generate the load.
    pub clients: Vec<Client>,
    /// The Byzantine replicas and their strategies.
    pub liars: BTreeMap<ReplicaId, Lie>,
    /// The client that sends the status queries: the first one, or a connection of its own that bypasses emulated links.
    status_client: Client,
    /// The task that pauses a slow replica. It must end before that process does.
    pauses: JoinSet<()>,
    /// The replica processes, if the benchmark started them.
    own: Option<Cluster>,
}

impl Target {
    /// Starts a cluster with its files in `folder`, and connects the clients.
    pub async fn start(folder: &Path, plan: &Plan) -> Result<Self, Failure> {
        let timeout = plan.base_timeout.unwrap_or_else(|| plan.profile.tuning().timing.base_timeout);
        let addresses = free_ports(plan.replicas)?;
        let links = plan.link.map(|link| start_links(&addresses, &free_ports(plan.replicas)?, link)).transpose()?;
        let tuning = plan.profile.tuning().with_base_timeout(timeout);
        let options = ServiceOptions::with_protocol(plan.protocol_version);
        let mut cluster = make_cluster(folder, addresses, links, plan.clients, &plan.service, options, tuning)?;
        let direct = start_all(&mut cluster, &plan.liars, START_TIMEOUT).await?;
        let clients =
            (0..plan.clients as usize).map(|number| configured_client(&cluster, number)).collect::<Result<Vec<_>, _>>()?;
        let status_client = clients.first().filter(|_| plan.link.is_none()).cloned().unwrap_or(direct);
        wait_for_quorum(&clients).await?;
        let mut pauses: JoinSet<()> = JoinSet::new();
        if let Some((impairment, last)) = plan.impairment.zip(cluster.replicas().last()) {
            impairment.apply(&mut cluster, last, plan.link.unwrap_or_default(), &mut pauses);
        }
        Ok(Self {
            genesis: cluster.genesis.clone(),
            service: Service::named(&cluster.genesis.service.name),
            durability: Some(plan.durability),
            base_timeout: Some(timeout),
            profile: Some(plan.profile),
            link: plan.link,
            clients,
            liars: plan.liars.clone(),
            status_client,
            pauses,
            own: Some(cluster),
        })
    }

    /// Connects to an existing cluster, with one client per home directory.
    pub async fn connect(homes: &[PathBuf]) -> Result<Self, Failure> {
        let homes = homes.iter().map(|home| load_client_home(home)).collect::<Result<Vec<_>, _>>()?;
        let mut clients = Vec::new();
        for home in &homes {
            clients.push(connect(home, REQUEST_TIMEOUT)?);
        }
        let (Some(first), Some(status_client)) = (homes.first(), clients.first().cloned()) else {
            return Err(Failure::configuration("at least one client home directory is required"));
        };
        let genesis = first.config.genesis.clone();
        if homes.iter().any(|home| home.config.genesis != genesis) {
            return Err(Failure::configuration("the client home directories belong to different clusters"));
        }
        let service = Service::named(&genesis.service.name);
        wait_for_quorum(&clients).await?;
        // The store may have been upgraded since the home was last used.
        status_client.refresh_chain(STATUS_TIMEOUT).await;
        Ok(Self {
            genesis,
            service,
            durability: None,
            base_timeout: None,
            profile: None,
            link: None,
            clients,
            liars: BTreeMap::new(),
            status_client,
            pauses: JoinSet::new(),
            own: None,
        })
    }

    /// The format in which the cluster gets its operations.
    pub fn format(&self) -> Format {
        Format::of(self.service, self.status_client.chain().head().service_version())
    }

    /// Whether the benchmark started the replicas.
    pub const fn is_own(&self) -> bool {
        self.own.is_some()
    }

    /// The replicas that the benchmark started, and a client that bypasses their emulated links.
    pub fn own(&mut self) -> Option<(&mut Cluster, &Client)> {
        Some((self.own.as_mut()?, &self.status_client))
    }

    /// The bytes that the replicas have sent to each other, if their links are emulated.
    pub fn link_bytes(&self) -> Option<u64> {
        self.own.as_ref()?.links.as_ref().map(Links::bytes_between_replicas)
    }

    /// The replicas that run no Byzantine strategy.
    pub fn honest(&self) -> impl Iterator<Item = ReplicaId> {
        self.genesis.replica_ids().filter(|replica| !self.liars.contains_key(replica))
    }

    /// The resource usage of each replica so far, where known.
    pub fn resource_usage(&self) -> BTreeMap<ReplicaId, ResourceUsage> {
        let own = self.own.iter();
        own.flat_map(|cluster| cluster.replicas().filter_map(|id| Some((id, ResourceUsage::of(cluster.pid(id)?)?)))).collect()
    }

    /// The HTTP address of each replica that the benchmark started.
    pub fn metrics(&self) -> impl Iterator<Item = (ReplicaId, SocketAddr)> {
        self.own.iter().flat_map(|cluster| cluster.replicas().zip(cluster.addresses.iter().copied()))
    }

    /// The status reports of the honest replicas that answer.
    pub async fn reports(&self) -> BTreeMap<ReplicaId, ReplicaReport> {
        let reports = self.status_client.prompt_reports(STATUS_TIMEOUT).await;
        let honest = reports.into_iter().filter(|(replica, _)| !self.liars.contains_key(replica));
        honest.filter_map(|(replica, report)| Some((replica, report?))).collect()
    }

    /// Fails if a replica that the benchmark started has exited.
    pub fn check(&mut self) -> Result<(), Failure> {
        match self.own.as_mut().and_then(Cluster::take_exited) {
            Some((replica, why)) => Err(Failure::io(format!("replica {replica} {why}"))),
            None => Ok(()),
        }
    }

    /// Closes the clients and stops the replicas that the benchmark started.
    pub async fn stop(mut self) {
        self.pauses.shutdown().await;
        self.clients.into_iter().map(Client::close).collect::<JoinSet<()>>().join_all().await;
        if let Some(mut cluster) = self.own {
            cluster.stop_all().await;
        }
    }
}

async fn wait_for_quorum(clients: &[Client]) -> Result<(), Failure> {
    for client in clients {
        client.wait_for_quorum(START_TIMEOUT).await.map_err(|error| client_failure(client, &error))?;
    }
    Ok(())
}
