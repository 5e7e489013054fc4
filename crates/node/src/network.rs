//! Opens a replica's ports, and creates the handles with which its threads use them.

use crate::clock::Clock;
use crate::epoch::peers::listening_settings;
use crate::error::RunError;
use crate::ingress::burst::BURST;
use crate::ingress::handshake::ReplicaHandshake;
use crate::pipeline::access_list::AccessList;
use crate::pipeline::followers::Followers;
use crate::pipeline::sender::{MessageSender, SenderParts};
use crate::setup::home::Home;
use crate::setup::tcp;
use crate::shared::handles::Readers;
use crate::shared::requested_bodies::RequestedBodies;
use crate::telemetry::queue_gauge::QueueGauge;
use pbft_network::{Channels, Class, Directory, Endpoint, Inbound, LARGE_FRAMES};
use pbft_protocol::Outbound;
use std::sync::Arc;
use tokio::sync::mpsc;

/// The queues of network events, one for each class of peers.
pub struct Arrivals {
    pub from_replicas: mpsc::Receiver<Inbound>,
    pub from_clients: mpsc::Receiver<Inbound>,
}

/// Creates the queues from the network to ingress, and adds a gauge for each to `gauges`.
pub fn channels(gauges: &mut Vec<QueueGauge>) -> (Channels, Arrivals) {
    let (replicas, from_replicas) = mpsc::channel(LARGE_FRAMES);
    // The queue must hold a whole burst, or many clients would produce small batches.
    let (clients, from_clients) = mpsc::channel(BURST);
    gauges.push(QueueGauge::tokio("intake_replicas", &replicas));
    gauges.push(QueueGauge::tokio("intake_clients", &clients));
    (Channels { replicas, clients }, Arrivals { from_replicas, from_clients })
}

/// The open ports. The wiring gives each thread the fields that it uses.
pub struct Network {
    pub endpoint: Endpoint,
    pub sender: MessageSender,
    pub access: Arc<AccessList>,
    pub followers: Arc<Followers>,
    pub requested_bodies: Arc<RequestedBodies>,
}

impl Network {
    /// Opens the ports for the current epoch. Their events go to `channels`.
    pub fn open(
        home: &Home,
        readers: &Readers,
        channels: Channels,
        outbound: Option<Outbound>,
        clock: Clock,
    ) -> Result<Self, RunError> {
        let roster = readers.epoch.roster();
        let handshake = ReplicaHandshake::new(
            home.transport_key.public(),
            &home.genesis,
            readers.epoch.clone(),
            readers.status.clone(),
            readers.refusals.clone(),
        );
        // The initial directory holds only the replicas. The executor adds the clients from the replicated state (R8).
        let replicas = roster.members().transport_keys().map(|(_, key)| (key, Class::Replica));
        let directory = Directory::new(replicas);
        let settings = listening_settings(home, &roster);
        let has_client_port = settings.listen_clients.is_some();
        let endpoint = Endpoint::bind(settings, directory.clone(), Arc::new(handshake), channels)?;
        tcp::listen(home, &endpoint, has_client_port)?;

        let access = Arc::new(AccessList::new(endpoint.clone(), directory, readers.epoch.clone()));
        let requested_bodies = Arc::new(RequestedBodies::default());
        let sender = MessageSender::new(SenderParts {
            endpoint: endpoint.clone(),
            transport_key: home.transport_key.clone(),
            clock,
            roster,
            access: access.clone(),
            outbound,
            requested_bodies: requested_bodies.clone(),
            meters: readers.meters.clone(),
        });
        let followers = Arc::new(Followers::new(readers.epoch.clone(), &readers.status, sender.clone()));
        Ok(Self { endpoint, sender, access, followers, requested_bodies })
    }
}
