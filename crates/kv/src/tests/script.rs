//! Four mock replicas whose answers come from one function.

use crate::Store;
use bytes::Bytes;
use pbft_client::{Client, ClientConfig};
use pbft_crypto::{PublicKey, SecretKey};
use pbft_message::{
    Amendment, ClientEntry, ClientId, ClientMessage, Configuration, Domain, Epoch, Genesis, HandOff, Hello, ReplicaEntry,
    ReplicaId, ReplicaMessage, Role, SequenceNumber, alpn, codec,
};
use pbft_network::{Channels, Class, Directory, Endpoint, Handshake, Inbound, Lane, Settings};
use pbft_samples::first_genesis;
use pbft_samples::hand_off;
use pbft_services::kv::{Cursor, Event, PlacedEvent, WatchAnswer, WatchPage};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::sync::mpsc;

/// A deadline that only a hanging test reaches.
pub const LONG: Duration = Duration::from_secs(30);

/// A replica's answer, and the time that it takes.
pub type Answer = Option<(Duration, ReplicaMessage)>;

struct Greeter(Hello);

impl Handshake for Greeter {
    fn greeting(&self, _: Class) -> Bytes {
        codec::encode(&self.0).into()
    }

    fn accept_greeting(&self, _: &PublicKey, _: Class, _: &[u8]) -> Result<(), String> {
        Ok(())
    }
}

fn key(seed: u8) -> SecretKey {
    SecretKey::from_seed(&[seed; 32])
}

fn genesis(store_version: u32) -> Arc<Genesis> {
    let client = |seed| ClientEntry { signing_key: ClientId(key(seed).public()), transport_key: key(seed + 1).public() };
    let replica = |id: u8| ReplicaEntry { signing_key: key(10 + id).public(), transport_key: key(20 + id).public() };
    let mut genesis = first_genesis(&format!("test (store {store_version}, quota 1048576)"), (0..4).map(replica).collect());
    genesis.operators = vec![client(200)];
    genesis.clients = vec![client(100)];
    Arc::new(genesis)
}

/// The hand-off with which the replicas switch to store version 3.
pub fn switch_to_version_3() -> HandOff {
    let quorum = (0..3).map(|id: u8| (ReplicaId(id.into()), key(10 + id)));
    let amendment = Amendment::Versions { protocol: 1, service: 3 };
    hand_off(&Configuration::of_genesis(genesis(2)), amendment, SequenceNumber(64), &key(200), quorum)
}

/// Starts the replicas, and returns a store that is connected to them.
pub async fn start(timeout: Duration, script: impl Fn(u8, Domain, ClientMessage) -> Answer + Send + Sync + 'static) -> Store {
    start_at(Duration::ZERO, timeout, script).await
}

/// Like [`start`], with this delay on the way to each replica.
pub async fn start_at(
    distance: Duration,
    timeout: Duration,
    script: impl Fn(u8, Domain, ClientMessage) -> Answer + Send + Sync + 'static,
) -> Store {
    start_cluster(genesis(2), distance, timeout, script).await
}

/// Like [`start`], with this version of the store instead of 2.
pub async fn start_with_store(version: u32, script: impl Fn(u8, Domain, ClientMessage) -> Answer + Send + Sync + 'static) -> Store {
    start_cluster(genesis(version), Duration::ZERO, LONG, script).await
}

async fn start_cluster(
    genesis: Arc<Genesis>,
    distance: Duration,
    timeout: Duration,
    script: impl Fn(u8, Domain, ClientMessage) -> Answer + Send + Sync + 'static,
) -> Store {
    let (signing_key, transport_key) = (key(100), key(101));
    let (domain, script) = (Domain { cluster: genesis.cluster_id(), epoch: Epoch(0) }, Arc::new(script));
    let addresses = [0, 1, 2, 3].map(|id| {
        let settings = Settings { listen: Some("127.0.0.1:0".parse().unwrap()), ..Settings::new(key(20 + id), alpn()) };
        let hello = Hello::new(domain.cluster, Role::Replica { replica: ReplicaId(id.into()), status: None });
        let (directory, (sender, mut received)) = (Directory::new([(transport_key.public(), Class::Client)]), mpsc::channel(100));
        let channels = Channels { replicas: sender.clone(), clients: sender };
        let endpoint = Endpoint::bind(settings, directory, Arc::new(Greeter(hello)), channels).unwrap();
        let (address, script) = (endpoint.local_address().unwrap(), script.clone());
        tokio::spawn(async move {
            while let Some(inbound) = received.recv().await {
                let Inbound::Frame { peer, bytes, .. } = inbound else { continue };
                let Some((delay, answer)) = script(id, domain, codec::decode(&bytes).unwrap()) else { continue };
                let endpoint = endpoint.clone();
                tokio::spawn(async move {
                    tokio::time::sleep(delay).await;
                    endpoint.send(&peer, Lane::Bodies, codec::encode(&answer).into())
                });
            }
        });
        if distance.is_zero() { address } else { relay(address, distance) }
    });
    let client = Client::connect(ClientConfig { timeout, ..ClientConfig::new(genesis, signing_key, transport_key, addresses) });
    let store = Store::new(client.unwrap());
    store.client().wait_for_quorum(LONG).await.unwrap();
    store
}

/// Starts a relay between one client and `replica`, and returns its address.
fn relay(replica: SocketAddr, distance: Duration) -> SocketAddr {
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_nonblocking(true).unwrap();
    let socket = Arc::new(UdpSocket::from_std(socket).unwrap());
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        let mut client = replica;
        let mut buffer = vec![0; 1 << 16];
        while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
            if from == replica {
                _ = socket.send_to(&buffer[..length], client).await;
                continue;
            }
            client = from;
            let socket = socket.clone();
            let datagram = buffer[..length].to_vec();
            tokio::spawn(async move {
                tokio::time::sleep(distance).await;
                socket.send_to(&datagram, replica).await
            });
        }
    });
    address
}

/// The encoded page of a revision that deletes `key`.
pub fn deletion(revision: u64, key: &str) -> Vec<u8> {
    let event = Event { revision, key: key.as_bytes().into(), entry: None, previous: None, ends_revision: true };
    let events = vec![PlacedEvent { index: 0, event }];
    codec::encode(&WatchAnswer::Page(WatchPage { events, next: Cursor::start_of(revision + 1), more_through: None }))
}
