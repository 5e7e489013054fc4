//! The [`Endpoint`]: opens the sockets, accepts connections and queues frames for sending.

use crate::budget::TotalBudget;
use crate::contest::Contest;
use crate::counters::Counters;
use crate::dial::{Dial, Dialler};
use crate::dial_problem::{DialFailure, DialProblem, DialProblems};
use crate::directory::{Class, Directory};
use crate::fault::Fault;
use crate::inbound::{Channels, ConnectionId, Handshake};
use crate::lane::Lane;
use crate::listen::listen_tcp;
use crate::route::Route;
use crate::settings::{CLIENT_BUDGET_BYTES, Settings};
use crate::shared::{Expected, Shared, Turn};
use crate::table::Link;
use crate::usage::Usage;
use crate::{socket, tls};
use bytes::Bytes;
use pbft_crypto::{Digest, PublicKey};
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::yield_now;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

/// Time that a shutdown waits for the consumer to receive the `Down` events.
const SHUTDOWN_WAIT: Duration = Duration::from_secs(2);

/// The number of TCP connections that may wait to be accepted.
const TCP_BACKLOG: u16 = 1024;

/// A QUIC endpoint: one UDP socket that listens and dials, and optionally a second for clients. Clones share the endpoint.
///
/// Call [`bind`](Self::bind) within a tokio runtime and, at the end, [`shutdown`](Self::shutdown). All other methods
/// may be called from any thread and never block. Dropping the last clone closes all connections without waiting.
#[derive(Clone)]
pub struct Endpoint {
    pub(crate) shared: Arc<Shared>,
    runtime: Handle,
    _stop: Arc<DropGuard>,
}

/// Formats the address and a hint for [`BindError::Socket`].
fn address_hint(address: Option<&SocketAddr>) -> String {
    let address_hint = |address| {
        format!(" on {address} (listen and listen_clients need an address of this machine and a port that this user may open)")
    };
    address.map(address_hint).unwrap_or_default()
}

/// An endpoint could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// Another process or endpoint is using the port.
    #[error(
        "UDP address {address} is already in use: stop what listens there, or set another one \
         (listen, listen_clients in config.toml)"
    )]
    AddressInUse {
        /// The requested address.
        address: SocketAddr,
    },
    /// The operating system refused the socket.
    #[error("cannot open a UDP socket{}: {source}", address_hint(address.as_ref()))]
    Socket {
        /// The requested address; `None` for an endpoint that only dials.
        address: Option<SocketAddr>,
        /// The underlying error.
        source: io::Error,
    },
    /// The transport key or the TLS settings are unusable.
    #[error("cannot set up TLS with this transport key: {0}")]
    Tls(#[from] rustls::Error),
    /// The operating system's random number generator failed.
    #[error("no randomness from the operating system: {0}")]
    Randomness(#[from] getrandom::Error),
    /// Called outside of a tokio runtime.
    #[error("an endpoint must be bound within a tokio runtime")]
    NoRuntime,
}

/// A frame could not be queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// The peer is not connected, or the connection is closed.
    #[error("not connected")]
    NotConnected,
    /// The peer's queue for this lane is full; the frame was dropped and counted.
    #[error("the peer's outbound queue is full")]
    Full,
    /// The frame is empty.
    #[error("a frame must not be empty")]
    Empty,
}

impl Endpoint {
    /// Opens the socket and, if `settings.listen` is set, accepts connections from the keys in `directory`.
    pub fn bind(
        settings: Settings,
        directory: Directory,
        handshake: Arc<dyn Handshake>,
        channels: Channels,
    ) -> Result<Self, BindError> {
        let (Ok(runtime), Some(quinn_runtime)) = (Handle::try_current(), quinn::default_runtime()) else {
            return Err(BindError::NoRuntime);
        };
        // If clients have their own port, the main port accepts only replicas.
        let listens = settings.listen.is_some();
        let only = settings.listen_clients.map(|_| Class::Replica);
        let quinn = open(&settings, &directory, settings.listen, only, quinn_runtime.clone())?;
        let for_clients = settings.listen_clients;
        let for_clients =
            for_clients.map(|listen| open(&settings, &directory, Some(listen), Some(Class::Client), quinn_runtime)).transpose()?;

        let stop = CancellationToken::new();
        let client_budget = TotalBudget::new(CLIENT_BUDGET_BYTES, settings.max_client_connections);
        let shared = Arc::new(Shared {
            limits: Mutex::new([settings.replicas.clone(), settings.clients.clone()]),
            settings,
            directory,
            handshake,
            channels,
            table: Arc::default(),
            client_budget,
            windows: Arc::default(),
            min_bandwidth: AtomicU32::new(u32::MAX),
            counters: Counters::default(),
            problems: DialProblems::default(),
            own_contest: Contest::default(),
            expected: Mutex::default(),
            quinn: quinn.clone(),
            for_clients: for_clients.clone(),
            stop: stop.clone(),
            tasks: TaskTracker::new(),
        });
        for quinn in listens.then_some(quinn).into_iter().chain(for_clients) {
            shared.tasks.spawn(shared.clone().accept(quinn));
        }
        Ok(Self { shared, runtime, _stop: Arc::new(stop.drop_guard()) })
    }

    /// The local address of the main socket, including the port if the system chose it.
    pub fn local_address(&self) -> io::Result<SocketAddr> {
        self.shared.quinn.local_addr()
    }

    /// Also accepts connections over TCP, from the keys in the directory, restricted to the class `only` if that is given.
    /// Returns the address, including the port if the system chose it.
    pub fn listen_tcp(&self, address: SocketAddr, only: Option<Class>) -> io::Result<SocketAddr> {
        let shared = self.shared.clone();
        let tls = tls::tunnel_acceptor(&shared.settings).map_err(io::Error::other)?;
        let mut quic = socket::server_config(&shared.settings, &shared.directory, only).map_err(io::Error::other)?;
        quic.max_incoming(1);
        let _runtime = self.runtime.enter();
        let listener = listen_tcp(address, TCP_BACKLOG)?;
        let bound = listener.local_addr()?;
        self.shared.tasks.spawn(shared.accept_tunnels(listener, tls, quic));
        Ok(bound)
    }

    /// Keeps a connection to `peer` up, reconnecting with backoff, until the returned [`Dial`] is dropped.
    ///
    /// The peer must be in the directory. `address` is a `host:port` for UDP, and is resolved at each redial. If two replicas
    /// dial each other, one must use [`dial_route`](Self::dial_route) with [`Turn::Second`].
    pub fn dial(&self, peer: PublicKey, address: impl ToString) -> Result<Dial, BindError> {
        self.dial_route(peer, Route::udp(address), Turn::First)
    }

    /// Like [`dial`](Self::dial), by any route. It does not dial while the peer is connected from its own side.
    pub fn dial_route(&self, peer: PublicKey, route: Route, turn: Turn) -> Result<Dial, BindError> {
        let stop = self.shared.stop.child_token();
        let dialler = Dialler::new(self.shared.clone(), peer, route.clone(), stop.clone())?;
        self.shared.expect(peer, Expected { route, own_turn: turn });
        self.shared.tasks.spawn_on(dialler.maintain(turn), &self.runtime);
        Ok(Dial { _stop: stop.drop_guard() })
    }

    /// The way in which `peer` is dialled.
    pub fn route(&self, peer: &PublicKey) -> Option<Route> {
        self.shared.expected(peer).map(|expected| expected.route)
    }

    /// Queues a frame on all connections of a peer. Succeeds if at least one accepts it.
    ///
    /// Delivery is not guaranteed: a lost connection, reported by [`Inbound::Down`](crate::Inbound::Down), loses its queued
    /// frames.
    pub fn send(&self, peer: &PublicKey, lane: Lane, frame: Bytes) -> Result<(), SendError> {
        let mut result = Err(SendError::NotConnected);
        for link in self.shared.table.of_peer(peer) {
            let sent = self.push(&link, lane, frame.clone());
            if result.is_err() {
                result = sent;
            }
        }
        result
    }

    /// Queues a frame for one connection.
    pub fn send_to(&self, connection: ConnectionId, lane: Lane, frame: Bytes) -> Result<(), SendError> {
        let link = self.shared.table.get(connection).ok_or(SendError::NotConnected)?;
        self.push(&link, lane, frame)
    }

    /// Queues a large frame for a replica as a transfer, which yields to [`Lane::Bodies`] and arrives as a frame of that lane. It is
    /// skipped if a transfer with the same digest is still queued or unacknowledged.
    pub fn transfer(&self, peer: &PublicKey, digest: Digest, frame: Bytes) -> Result<(), SendError> {
        let link = self.shared.table.of_peer(peer).pop().filter(|link| link.class == Class::Replica);
        let link = link.ok_or(SendError::NotConnected)?;
        self.enqueue(frame, |frame| link.transfers.push(digest, frame))
    }

    /// Aborts the transfer with this digest, unless it has arrived.
    pub fn cancel_transfer(&self, peer: &PublicKey, digest: &Digest) {
        self.shared.table.of_peer(peer).iter().for_each(|link| link.transfers.cancel(digest));
    }

    /// Adopts the frame and queue limits in `settings` for the connections that come up from now on.
    pub fn set_limits(&self, settings: &Settings) {
        *self.shared.limits.lock().unwrap_or_else(PoisonError::into_inner) = [settings.replicas.clone(), settings.clients.clone()];
    }

    /// Extends the 30 s that a client's large frame may take by its transmission time at this rate.
    pub fn set_min_bandwidth(&self, bytes_per_second: u32) {
        self.shared.min_bandwidth.store(bytes_per_second, Ordering::Relaxed);
    }

    fn push(&self, link: &Link, lane: Lane, frame: Bytes) -> Result<(), SendError> {
        self.enqueue(frame, |frame| link.queue(lane).push(frame))
    }

    fn enqueue(&self, frame: Bytes, push: impl FnOnce(Bytes) -> bool) -> Result<(), SendError> {
        if frame.is_empty() {
            return Err(SendError::Empty);
        }
        if push(frame) {
            return Ok(());
        }
        self.shared.counters.outbound_queue_full.add();
        Err(SendError::Full)
    }

    /// Closes a connection and sends `reason` to the peer. A dialling peer may reconnect.
    pub fn close(&self, connection: ConnectionId, reason: &str) {
        if let Some(link) = self.shared.table.get(connection) {
            link.close(Fault::Closed(reason.to_owned()));
        }
    }

    /// Closes all connections with a peer and sends it `reason`.
    pub fn close_all(&self, peer: &PublicKey, reason: &str) {
        self.shared.table.of_peer(peer).iter().for_each(|link| link.close(Fault::Closed(reason.to_owned())));
    }

    /// The connected peers of this class, sorted by key.
    pub fn connected(&self, class: Class) -> Vec<PublicKey> {
        self.shared.table.peers(class)
    }

    /// Counts of refusals and failures since the endpoint was bound, by reason. Includes reasons with a count of zero.
    pub fn counters(&self) -> Vec<(&'static str, u64)> {
        self.shared.counters.snapshot()
    }

    /// Connection statistics for one replica, or for all clients together if `peer` is `None`.
    pub fn usage(&self, peer: Option<PublicKey>) -> Usage {
        self.shared.table.usage(peer)
    }

    /// The shortest round trip seen on the newest connection of `peer`, if one is up.
    pub fn min_round_trip(&self, peer: &PublicKey) -> Option<Duration> {
        self.shared.table.min_round_trip(peer)
    }

    /// The reason why the last attempt to dial `peer` failed; `None` if it succeeded or the peer is connected.
    pub fn dial_problem(&self, peer: &PublicKey) -> Option<DialProblem> {
        self.dial_failure(peer).map(|failure| failure.problem)
    }

    /// The cause of the last failed attempt to dial `peer` in words, if more is known than its [`DialProblem`].
    pub fn dial_detail(&self, peer: &PublicKey) -> Option<String> {
        self.dial_failure(peer)?.detail
    }

    fn dial_failure(&self, peer: &PublicKey) -> Option<DialFailure> {
        self.shared.problems.of(peer).filter(|_| self.shared.table.of_peer(peer).is_empty())
    }

    /// Whether a second process has tried to connect with the key of the connected replica `peer` in the last 10 s.
    pub fn is_key_used_twice(&self, peer: &PublicKey) -> bool {
        self.shared.table.of_peer(peer).iter().any(|link| link.contest.is_recent())
    }

    /// Whether a peer has refused this endpoint in the last 10 s because another process is connected with its key.
    pub fn is_own_key_used_twice(&self) -> bool {
        self.shared.own_contest.is_recent()
    }

    /// Maximum bytes queued on one lane to a peer of this class.
    pub fn queue_bytes(&self, class: Class) -> usize {
        self.shared.limits(class).queue_bytes
    }

    /// Closes all connections, delivers their `Down` events and notifies the peers. Takes at most a few seconds, even if the
    /// channels are no longer read. The port is free soon after the last clone is dropped.
    ///
    /// An endpoint that only dials returns as soon as the notifications have left, without waiting for any answer.
    pub async fn shutdown(self) {
        self.shared.stop.cancel();
        self.shared.tasks.close();
        let _ = timeout(SHUTDOWN_WAIT, self.shared.tasks.wait()).await;
        for quinn in std::iter::once(&self.shared.quinn).chain(&self.shared.for_clients) {
            quinn.close(Fault::Stopped.code(), Fault::Stopped.to_string().as_bytes());
            if self.shared.lingers() {
                let _ = timeout(socket::CLOSE_WAIT, quinn.wait_idle()).await;
            } else {
                // The unfinished handshakes need a turn to tell their peers.
                yield_now().await;
            }
        }
    }
}

/// Opens a socket. With an `address` it accepts the keys in the directory, restricted to the class `only` if that is given.
fn open(
    settings: &Settings,
    directory: &Directory,
    address: Option<SocketAddr>,
    only: Option<Class>,
    runtime: Arc<dyn quinn::Runtime>,
) -> Result<quinn::Endpoint, BindError> {
    let refused = |source: io::Error| match address {
        Some(address) if source.kind() == io::ErrorKind::AddrInUse => BindError::AddressInUse { address },
        address => BindError::Socket { address, source },
    };
    let server = address.map(|_| socket::server_config(settings, directory, only)).transpose()?;
    let socket = socket::bind(address).map_err(refused)?;
    let port = socket.local_addr().map_err(refused)?.port();
    let reset_key = socket::reset_key(settings, address.map(|_| (port, only)))?;
    let config = socket::endpoint_config(reset_key, socket::max_packet_bytes(settings))?;
    quinn::Endpoint::new(config, server, socket, runtime).map_err(refused)
}
