use super::floor::cores;
use super::folder::Durability;
use super::process::Consumption;
use super::timers::{suitable_timeout, timers};
use crate::client_home::ClientHome;
use crate::cluster::{Cluster, REQUEST_TIMEOUT, free_ports};
use crate::failure::Failure;
use crate::testnet::Service;
use clap::ValueEnum;
use pbft_byzantine::Lie;
use pbft_client::Client;
use pbft_message::{Genesis, ReplicaId, ReplicaReport};
use pbft_node::ExitCode;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// Longer than the replicas take to start and to find each other, unless they hang.
const START: Duration = Duration::from_secs(30);
/// How long the replicas have to say where they stand while they are busy.
const ANSWER: Duration = Duration::from_secs(5);

/// A cluster that is to be started.
#[derive(Clone, Debug)]
pub struct Plan {
    /// How many replicas.
    pub replicas: u32,
    /// How many clients.
    pub clients: u32,
    /// What executes operations.
    pub service: Service,
    /// Where the replicas' homes are.
    pub durability: Durability,
    /// The replicas' time-out; `None`: one that suits so many on this machine.
    pub base_timeout: Option<Duration>,
    /// The replicas that lie, and how.
    pub liars: BTreeMap<ReplicaId, Lie>,
}

/// The cluster that is measured, and its clients.
pub struct Target {
    /// What it is.
    pub genesis: Arc<Genesis>,
    /// What executes operations.
    pub service: Service,
    /// Where the replicas' homes are, if they are ours.
    pub durability: Option<Durability>,
    /// Their time-out, if they are ours.
    pub base_timeout: Option<Duration>,
    /// Those that are at work.
    pub clients: Vec<Client>,
    /// The replicas that lie, and how.
    pub liars: BTreeMap<ReplicaId, Lie>,
    /// The one of the clients that asks the replicas where they stand.
    watcher: Client,
    /// The replicas' processes, if they are ours.
    own: Option<Cluster>,
}

impl Target {
    /// Starts a cluster, whose files are made below `folder`, and connects clients to it.
    pub async fn start(folder: &Path, plan: &Plan) -> Result<Self, Failure> {
        let timeout = plan.base_timeout.unwrap_or_else(|| suitable_timeout(plan.replicas, cores()));
        let mut cluster = Cluster::make(folder, free_ports(plan.replicas)?, plan.clients, plan.service, timers(timeout))?;
        let watcher = cluster.start_all(&plan.liars, 0, START).await?;
        let others = (1..plan.clients as usize).map(|number| cluster.client(number));
        let clients = std::iter::once(Ok(watcher.clone())).chain(others).collect::<Result<Vec<_>, _>>()?;
        wait_for_quorum(&clients).await?;
        let genesis = Arc::new(cluster.network.genesis.clone());
        let (service, durability, liars) = (plan.service, Some(plan.durability), plan.liars.clone());
        Ok(Self { genesis, service, durability, base_timeout: Some(timeout), clients, liars, watcher, own: Some(cluster) })
    }

    /// Connects the clients with these folders to the cluster that they belong to.
    pub async fn connect(homes: &[PathBuf]) -> Result<Self, Failure> {
        let homes = homes.iter().map(|home| ClientHome::load(home)).collect::<Result<Vec<_>, _>>()?;
        let mut clients = Vec::new();
        for home in &homes {
            clients.push(home.connect(REQUEST_TIMEOUT)?);
        }
        let (Some(first), Some(watcher)) = (homes.first(), clients.first().cloned()) else {
            return Err(Failure::configuration("a client's home is needed"));
        };
        let genesis = first.genesis.clone();
        if homes.iter().any(|home| home.genesis != genesis) {
            return Err(Failure::configuration("the clients' homes are of different clusters"));
        }
        let service = Service::from_str(&genesis.service.name, false).map_err(|_| {
            let name = &genesis.service.name;
            let message = format!("this cluster replicates the service {name:?}: only kv and null can be measured");
            Failure::new(ExitCode::Configuration, "WrongService", message)
        })?;
        wait_for_quorum(&clients).await?;
        Ok(Self { genesis, service, durability: None, base_timeout: None, clients, liars: BTreeMap::new(), watcher, own: None })
    }

    /// Whether the replicas are processes of ours.
    pub const fn is_own(&self) -> bool {
        self.own.is_some()
    }

    /// The replicas that were not told to lie.
    pub fn honest(&self) -> impl Iterator<Item = ReplicaId> {
        self.genesis.replica_ids().filter(|replica| !self.liars.contains_key(replica))
    }

    /// What each replica used so far, as far as that is known.
    pub fn consumption(&self) -> BTreeMap<ReplicaId, Consumption> {
        let own = self.own.iter();
        own.flat_map(|cluster| cluster.replicas().filter_map(|id| Some((id, Consumption::of(cluster.pid(id)?)?)))).collect()
    }

    /// Where each replica's metrics are to be had, if it has any.
    pub fn metrics(&self) -> impl Iterator<Item = (ReplicaId, SocketAddr)> {
        self.own.iter().flat_map(|cluster| cluster.replicas().zip(cluster.addresses.iter().copied()))
    }

    /// Each honest replica's word on where it stands.
    pub async fn reports(&self) -> BTreeMap<ReplicaId, ReplicaReport> {
        let reports = self.watcher.reports(ANSWER).await;
        let honest = reports.into_iter().filter(|(replica, _)| !self.liars.contains_key(replica));
        honest.filter_map(|(replica, report)| Some((replica, report?))).collect()
    }

    /// Fails if a replica of ours has ended.
    pub fn check(&mut self) -> Result<(), Failure> {
        match self.own.as_mut().and_then(Cluster::take_exited) {
            Some((replica, why)) => Err(Failure::io(format!("replica {replica} {why}"))),
            None => Ok(()),
        }
    }

    /// Closes the connections, and ends the replicas that are ours.
    pub async fn stop(self) {
        self.clients.into_iter().map(Client::close).collect::<JoinSet<()>>().join_all().await;
        if let Some(mut cluster) = self.own {
            cluster.stop_all().await;
        }
    }
}

async fn wait_for_quorum(clients: &[Client]) -> Result<(), Failure> {
    for client in clients {
        client.wait_for_quorum(START).await.map_err(|error| Failure::new(ExitCode::Unknown, error.name(), error))?;
    }
    Ok(())
}
