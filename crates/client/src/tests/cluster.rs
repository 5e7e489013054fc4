//! A cluster of mock replicas. The test receives every message from the client and sends every reply itself.

use crate::{Client, ClientConfig};
use pbft_crypto::{PublicKey, SecretKey};
use pbft_message::{
    Amendment, Attestation, Blobs, ClientEntry, ClientId, ClientMessage, Configuration, Domain, Epoch, Genesis, Hello, Outcome,
    Parameters, RelayedQuery, ReplicaEntry, ReplicaId, ReplicaMessage, Reply, Request, RequestRefusal, Role, SequenceNumber,
    Signed, Signer, View, codec,
};
use pbft_network::{Channels, Class, Directory, Endpoint, Handshake, Inbound, Lane, Settings};
use pbft_samples::first_genesis;
use pbft_samples::hand_off;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

pub const N: u32 = 4;
const OPERATOR: u8 = 210;
/// A deadline that only a hanging test reaches.
pub const LONG: Duration = Duration::from_secs(30);

pub fn secret(number: u8) -> SecretKey {
    SecretKey::from_seed(&[number; 32])
}

/// Waits until `condition` holds. Panics after [`LONG`].
pub async fn wait_until(description: &str, condition: impl Fn() -> bool) {
    let holds = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(LONG, holds).await.expect(description);
}

/// The client's signing and transport keys.
pub fn client_keys() -> [SecretKey; 2] {
    [secret(200), secret(201)]
}

pub fn genesis(requests_in_flight: usize) -> Arc<Genesis> {
    let replica = |id: u8| ReplicaEntry { signing_key: signing(id).public(), transport_key: transport(id).public() };
    let [signing_key, transport_key] = client_keys().map(|key| key.public());
    let mut genesis = first_genesis("test", (0..N as u8).map(replica).collect());
    genesis.parameters = Parameters { requests_in_flight, ..Parameters::default() };
    genesis.operators =
        vec![ClientEntry { signing_key: ClientId(secret(OPERATOR).public()), transport_key: secret(OPERATOR + 1).public() }];
    genesis.clients = vec![ClientEntry { signing_key: ClientId(signing_key), transport_key }];
    Arc::new(genesis)
}

fn signing(id: u8) -> SecretKey {
    secret(2 * id + 1)
}

pub fn transport(id: u8) -> SecretKey {
    secret(2 * id + 2)
}

struct MockHandshake(Hello);

impl Handshake for MockHandshake {
    fn greeting(&self, _: Class) -> bytes::Bytes {
        codec::encode(&self.0).into()
    }

    fn accept_greeting(&self, _: &PublicKey, _: Class, hello: &[u8]) -> Result<(), String> {
        let hello: Hello = codec::decode(hello).map_err(|error| error.to_string())?;
        let expected = Hello::new(self.0.cluster, Role::Client);
        if hello == expected { Ok(()) } else { Err("not the client's hello".into()) }
    }
}

/// The relay, the query id, the transport key of the replica that is asked, and the query.
type RelayRequest = (u32, u64, PublicKey, RelayedQuery);

/// The running mock replicas and the events that they have received from the client.
pub struct Cluster {
    pub genesis: Arc<Genesis>,
    pub addresses: Vec<SocketAddr>,
    replicas: BTreeMap<u32, Endpoint>,
    sender: mpsc::Sender<(u32, Inbound)>,
    events: mpsc::Receiver<(u32, Inbound)>,
    /// The queries for other replicas are kept apart from the events, because most tests ignore them.
    relay_sender: mpsc::UnboundedSender<RelayRequest>,
    relay_requests: mpsc::UnboundedReceiver<RelayRequest>,
    /// Sockets that reserve the ports of the dead replicas.
    dead: BTreeMap<u32, UdpSocket>,
    /// The encoded queries that each replica has received.
    queries: BTreeSet<(u32, Vec<u8>)>,
}

impl Cluster {
    /// A cluster in which only the replicas in `alive` are running.
    pub fn new(genesis: Arc<Genesis>, alive: &[u32]) -> Self {
        let (sender, events) = mpsc::channel(10_000);
        let (relay_sender, relay_requests) = mpsc::unbounded_channel();
        let (replicas, dead) = (BTreeMap::new(), BTreeMap::new());
        let mut cluster = Self {
            genesis,
            addresses: vec![],
            replicas,
            sender,
            events,
            relay_sender,
            relay_requests,
            dead,
            queries: BTreeSet::new(),
        };
        for id in 0..N {
            if alive.contains(&id) {
                let endpoint = cluster.replica(id, 0);
                cluster.addresses.push(endpoint.local_address().unwrap());
                cluster.replicas.insert(id, endpoint);
            } else {
                let dead = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
                cluster.addresses.push(dead.local_addr().unwrap());
                cluster.dead.insert(id, dead);
            }
        }
        cluster
    }

    /// Starts the dead replicas on their reserved ports.
    pub fn revive(&mut self) {
        for (id, dead) in std::mem::take(&mut self.dead) {
            let port = dead.local_addr().unwrap().port();
            drop(dead);
            self.replicas.insert(id, self.replica(id, port));
        }
    }

    /// A cluster and a client that is connected to the replicas that are alive.
    pub async fn start(alive: &[u32], requests_in_flight: usize) -> (Self, Client) {
        Self::start_with_timeout(alive, requests_in_flight, LONG).await
    }

    /// Like [`start`](Self::start), with the given request timeout.
    pub async fn start_with_timeout(alive: &[u32], requests_in_flight: usize, timeout: Duration) -> (Self, Client) {
        let mut cluster = Self::new(genesis(requests_in_flight), alive);
        let [signing, transport] = client_keys();
        let client = cluster.client(signing, transport, timeout);
        for _ in alive {
            assert!(matches!(cluster.next_event().await, (_, Inbound::Up { .. })));
        }
        wait_until("the client connects", || client.connected().len() == alive.len()).await;
        (cluster, client)
    }

    pub fn client(&self, signing: SecretKey, transport: SecretKey, timeout: Duration) -> Client {
        let addresses = self.addresses.iter().map(|address| format!("localhost:{}", address.port()));
        Client::connect(ClientConfig { timeout, ..ClientConfig::new(self.genesis.clone(), signing, transport, addresses) }).unwrap()
    }

    fn replica(&self, id: u32, port: u16) -> Endpoint {
        let listen = Some((Ipv4Addr::LOCALHOST, port).into());
        let settings = Settings { listen, ..Settings::new(transport(id as u8), pbft_message::alpn()) };
        let directory = Directory::new([(client_keys()[1].public(), Class::Client)]);
        let role = Role::Replica { replica: ReplicaId(id), status: None };
        let handshake = MockHandshake(Hello::new(self.genesis.cluster_id(), role));
        let (inbound_sender, mut inbound) = mpsc::channel(1_000);
        let channels = Channels { replicas: inbound_sender.clone(), clients: inbound_sender };
        let sender = self.sender.clone();
        let relay_sender = self.relay_sender.clone();
        tokio::spawn(async move {
            while let Some(inbound) = inbound.recv().await {
                if let Inbound::Frame { bytes, .. } = &inbound
                    && let Ok(ClientMessage::Relay { query, to, relayed }) = codec::decode(bytes)
                {
                    let _ = relay_sender.send((id, query, to, relayed));
                    continue;
                }
                let _ = sender.send((id, inbound)).await;
            }
        });
        Endpoint::bind(settings, directory, Arc::new(handshake), channels).unwrap()
    }

    /// Shuts all replicas down gracefully: each closes its connections and rejects new ones.
    pub async fn stop(&mut self) {
        for replica in std::mem::take(&mut self.replicas).into_values() {
            replica.shutdown().await;
        }
    }

    /// The next network event, and the replica that received it.
    pub async fn next_event(&mut self) -> (u32, Inbound) {
        tokio::time::timeout(LONG, self.events.recv()).await.expect("a replica receives an event").unwrap()
    }

    /// The next message from the client, and the replica that received it.
    pub async fn message(&mut self) -> (u32, ClientMessage) {
        match self.next_event().await {
            (at, Inbound::Frame { bytes, .. }) => (at, codec::decode(&bytes).unwrap()),
            (at, other) => panic!("replica {at} received {other:?}"),
        }
    }

    /// The next query that the client wants carried to another replica.
    pub async fn relayed_query(&mut self) -> RelayRequest {
        tokio::time::timeout(LONG, self.relay_requests.recv()).await.expect("a replica is asked to relay").unwrap()
    }

    /// The next query that is not a repetition.
    pub async fn query(&mut self) -> (u32, ClientMessage) {
        loop {
            let (at, message) = self.message().await;
            if self.queries.insert((at, codec::encode(&message))) {
                return (at, message);
            }
        }
    }

    /// The next message apart from queries for the pace or for reports. It must be a request.
    pub async fn request(&mut self) -> (u32, Signed<Request>) {
        loop {
            match self.message().await {
                (at, ClientMessage::Request(request)) => return (at, request),
                (_, ClientMessage::Timeout { .. } | ClientMessage::Report { .. }) => {}
                (at, other) => panic!("replica {at} got {other:?}"),
            }
        }
    }

    /// Waits until each replica has received `request` as often as `counts` specifies. Extra retransmissions are ignored.
    pub async fn expect_copies(&mut self, request: &Signed<Request>, mut counts: [usize; N as usize]) {
        let all_received = async {
            while counts != [0; N as usize] {
                let (at, received) = self.request().await;
                assert_eq!(&received, request);
                counts[at as usize] = counts[at as usize].saturating_sub(1);
            }
        };
        tokio::time::timeout(LONG, all_received).await.expect("every replica receives the request");
    }

    /// Sends a message from `replica` to the client.
    pub fn send(&self, replica: u32, message: &ReplicaMessage) {
        self.send_bytes(replica, codec::encode(message));
    }

    pub fn send_bytes(&self, replica: u32, bytes: Vec<u8>) {
        self.replicas[&replica].send(&client_keys()[1].public(), Lane::Bodies, bytes.into()).unwrap();
    }

    /// Replies to a request with one operation.
    pub fn reply(&self, replica: u32, request: &Signed<Request>, result: &[u8]) {
        self.reply_each(replica, request, &[result]);
    }

    /// Replies to a request with one result per operation.
    pub fn reply_each(&self, replica: u32, request: &Signed<Request>, results: &[&[u8]]) {
        let domain = Domain { cluster: self.genesis.cluster_id(), epoch: Epoch(0) };
        let reply = Reply {
            epoch: Epoch(0),
            view: View(0),
            client: request.client,
            timestamp: request.timestamp,
            request: request.digest(&domain),
            sequence: SequenceNumber(7),
            outcome: Outcome::Executed(Blobs::new(results)),
        };
        self.send(replica, &ReplicaMessage::Replies(vec![reply]));
    }

    /// Answers a query with the attestation that matches [`reply`](Self::reply).
    pub fn attest(&self, replica: u32, query: u64, request: &Signed<Request>, result: &[u8]) {
        let domain = Domain { cluster: self.genesis.cluster_id(), epoch: Epoch(0) };
        let attestation = Attestation {
            client: request.client,
            timestamp: request.timestamp,
            request: request.digest(&domain),
            sequence: SequenceNumber(7),
            results: Attestation::results_digest(&Blobs::new(&[result])),
            replica: ReplicaId(replica),
        };
        let attestation = Signer::new(ReplicaId(replica), domain, signing(replica as u8)).sign(attestation).into_inner();
        self.send(replica, &ReplicaMessage::Attestation { query, attestation });
    }

    /// Ends epoch 0 with a change of parameters, and waits until `client` has followed it.
    pub async fn change_parameters(&self, client: &Client, parameters: Parameters) {
        let configuration = Configuration::of_genesis(self.genesis.clone());
        let (amendment, quorum) = (Amendment::Parameters(parameters), (0..3).map(|id: u8| (ReplicaId(id.into()), signing(id))));
        let hand_offs = vec![hand_off(&configuration, amendment, SequenceNumber(64), &secret(OPERATOR), quorum)];
        self.send(0, &ReplicaMessage::HandOffs { query: 0, hand_offs });
        wait_until("the client enters epoch 1", || client.chain().epoch() == Epoch(1)).await;
    }

    pub fn refuse(&self, replica: u32, request: &Signed<Request>, refusal: RequestRefusal) {
        let (client, timestamp) = (request.client, request.timestamp);
        self.send(replica, &ReplicaMessage::Refused { client, timestamp, view: View(0), refusal });
    }
}
