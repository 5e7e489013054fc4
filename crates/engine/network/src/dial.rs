//! Outgoing connections: name resolution and reconnection with exponential backoff.

use crate::connection;
use crate::contest::OWN_KEY_USED_TWICE;
use crate::dial_problem::{DialFailure, DialProblem};
use crate::fault::Fault;
use crate::route::Route;
use crate::shared::{Shared, Turn};
use crate::tunnel::{self, Tunnel, TunnelError};
use crate::{socket, tls};
use pbft_crypto::PublicKey;
use quinn::{Connection, ConnectionError};
use std::net::{Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Delay between connection attempts. It doubles from the minimum to the maximum.
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// Timeout for resolving a name with no known address. It is long because resolvers wait 5 s before trying the next server.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// The time for which the side that dials second waits for the other. It exceeds `MAX_BACKOFF`, so that both seldom dial at once.
const HEAD_START: Duration = Duration::from_millis(2500);

/// A guard that keeps a connection up. Dropping it closes the connection that it has dialled, and stops reconnecting.
#[derive(Debug)]
#[must_use = "dropping it closes the connection"]
pub struct Dial {
    pub(crate) _stop: DropGuard,
}

/// The task that keeps a connection to one peer up.
pub(crate) struct Dialler {
    shared: Arc<Shared>,
    config: quinn::ClientConfig,
    /// The outer TLS, if the route is a tunnel.
    tunnel_tls: Option<TlsConnector>,
    peer: PublicKey,
    /// Its name is resolved on every attempt, because the peer may move.
    route: Route,
    /// The result of the last successful lookup.
    pub known: Vec<SocketAddr>,
    /// Whether the last lookup failed. A failed attempt is then reported as [`DialProblem::Unresolved`].
    is_unresolved: bool,
    /// Number of failed attempts, used to rotate through the addresses.
    failures: usize,
    stop: CancellationToken,
}

/// A connection whose TLS handshake is complete, and the tunnel that carries it.
struct Established {
    connection: Connection,
    tunnel: Option<Tunnel>,
}

impl Dialler {
    pub fn new(shared: Arc<Shared>, peer: PublicKey, route: Route, stop: CancellationToken) -> Result<Self, rustls::Error> {
        let config = socket::client_config(&shared.settings, &shared.directory, peer)?;
        let tunnel_tls = if route.is_udp() { None } else { Some(tls::tunnel_connector(&shared.directory, peer)?) };
        Ok(Self { shared, config, tunnel_tls, peer, route, known: Vec::new(), is_unresolved: false, failures: 0, stop })
    }

    /// Connects whenever there is no connection in either direction, until stopped.
    pub async fn maintain(mut self, turn: Turn) {
        let head_start = if turn == Turn::Second { HEAD_START } else { Duration::ZERO };
        let mut pause = head_start;
        let mut backoff = MIN_BACKOFF;
        while self.pause(pause).await {
            if let Some(link) = self.shared.table.of_peer(&self.peer).pop() {
                self.shared.problems.set(self.peer, None);
                self.stop.run_until_cancelled(link.finished.wait()).await;
                pause = head_start;
                backoff = MIN_BACKOFF;
                continue;
            }
            // Reset the backoff only after a lasting connection, in case the peer accepts connections and drops them at once.
            let was_up = self.connect().await;
            if was_up >= MAX_BACKOFF {
                backoff = MIN_BACKOFF;
            }
            self.failures = self.failures.wrapping_add(usize::from(was_up.is_zero()));
            pause = with_jitter(backoff);
            backoff = backoff.saturating_mul(2).min(MAX_BACKOFF);
        }
    }

    /// Sleeps for the given time. Returns `false` if the dialler has been stopped.
    async fn pause(&self, time: Duration) -> bool {
        if !time.is_zero() {
            self.stop.run_until_cancelled(sleep(time)).await;
        }
        !self.stop.is_cancelled()
    }

    /// Picks the next address that our socket can reach. IPv4 comes first. If the lookup fails, the last known addresses are
    /// used; that is safe because the peer's key is checked.
    async fn resolve(&mut self) -> Option<SocketAddr> {
        let lookup_timeout = if self.known.is_empty() { LOOKUP_TIMEOUT } else { self.shared.settings.hello_timeout };
        let looked_up = timeout(lookup_timeout, lookup_host(self.route.first_hop().to_owned())).await;
        let only_v4 = self.route.is_udp() && self.shared.quinn.local_addr().is_ok_and(|local| local.is_ipv4());
        let found = match looked_up {
            Ok(Ok(found)) => Ok(found.filter(|found| found.is_ipv4() || (!only_v4 && has_route_to(*found))).collect::<Vec<_>>()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("the lookup timed out".to_owned()),
        };
        self.is_unresolved = !matches!(&found, Ok(found) if !found.is_empty());
        match found {
            Ok(mut found) if !self.is_unresolved => {
                // Sort, so that the rotation does not depend on the name server's order.
                found.sort_unstable();
                self.known = found;
            }
            other => {
                let problem = other.err().unwrap_or_else(|| "the name has no address that this socket can reach".to_owned());
                let (peer, address) = (self.peer, self.route.first_hop());
                tracing::warn!(event = "unresolved", ?peer, address, problem, "cannot resolve the peer's address");
            }
        }
        self.known.get(self.failures.checked_rem(self.known.len())?).copied()
    }

    /// Makes one attempt and, if it succeeds, runs the connection. Returns the time for which the connection was up.
    async fn connect(&mut self) -> Duration {
        let stop = self.stop.clone();
        let Established { connection, tunnel } = match stop.run_until_cancelled(self.establish()).await {
            Some(Ok(established)) => established,
            Some(Err(failure)) => {
                self.record(failure);
                return Duration::ZERO;
            }
            None => return Duration::ZERO,
        };
        let was_up = self.run(connection).await;
        if let Some(tunnel) = tunnel {
            tunnel.close().await;
        }
        was_up
    }

    async fn establish(&mut self) -> Result<Established, DialFailure> {
        let address = self.resolve().await.ok_or(DialProblem::Unresolved)?;
        let (peer, time) = (self.peer, self.shared.settings.hello_timeout);
        let tunnel = match &self.tunnel_tls {
            Some(tls) => Some(timeout(time, tunnel::dial(&self.route, address, tls)).await.or(Err(DialProblem::Unreachable))??),
            None => None,
        };
        let quinn = tunnel.as_ref().map_or(&self.shared.quinn, |tunnel| &tunnel.quinn);
        // TLS requires a server name, but it is never sent.
        let connecting = quinn.connect_with(self.config.clone(), address, "replica");
        let unusable =
            |error: quinn::ConnectError| DialFailure { problem: DialProblem::Unreachable, detail: Some(error.to_string()) };
        match timeout(time, connecting.map_err(unusable)?).await {
            Ok(Ok(connection)) => Ok(Established { connection, tunnel }),
            Ok(Err(ConnectionError::TimedOut)) | Err(_) => Err(DialProblem::Unreachable.into()),
            Ok(Err(error)) => {
                let reason = error.to_string();
                tracing::debug!(event = "dial_refused", ?peer, %address, error = %reason.escape_debug(), "connection refused");
                self.shared.counters.add_refusal(&error);
                Err(DialProblem::from_error(&error).into())
            }
        }
    }

    /// Records a failed attempt. It is logged only if it differs from the last, because attempts repeat every few seconds.
    fn record(&self, mut failure: DialFailure) {
        let peer = self.peer;
        if matches!(failure.problem, DialProblem::Unresolved | DialProblem::Unreachable) {
            self.shared.counters.unreachable.add();
        }
        if self.is_unresolved {
            failure.problem = DialProblem::Unresolved;
        }
        let is_new = self.shared.problems.of(&peer).as_ref() != Some(&failure);
        match &failure.detail {
            Some(error) if is_new => {
                tracing::warn!(event = "dial_failed", ?peer, address = %self.route, error, "cannot dial this address");
            }
            None if is_new && failure.problem == DialProblem::Version => {
                let error = format!("no wire version in common. {}", DialProblem::VERSION_ADVICE);
                tracing::warn!(event = "dial_failed", ?peer, address = %self.route, error, "cannot dial this address");
            }
            None if is_new && failure.problem == DialProblem::Unreachable => {
                tracing::info!(event = "dial_unanswered", ?peer, address = %self.route, "no answer from this address");
            }
            _ => {}
        }
        self.shared.problems.set(peer, Some(failure));
    }

    fn is_connected(&self) -> bool {
        !self.shared.table.of_peer(&self.peer).is_empty()
    }

    /// Runs a connection, unless the peer has connected meanwhile. Returns the time for which it was up.
    async fn run(&self, connection: Connection) -> Duration {
        let peer = self.peer;
        if self.is_connected() {
            Fault::Stopped.close(&connection);
            return Duration::ZERO;
        }
        let ended = connection::run(&self.shared, connection, &self.stop).await;
        // A clone is refused only after the hellos, so its connection was up briefly.
        let is_clone = ended.fault.is_remote(&Fault::KeyUsedTwice) && !self.is_connected();
        let problem = (is_clone || ended.was_up.is_zero()).then(|| DialProblem::from_fault(&ended.fault));
        self.shared.problems.set(peer, problem.map(DialFailure::from));
        if is_clone {
            self.shared.own_contest.record();
            tracing::error!(event = OWN_KEY_USED_TWICE, ?peer, "a peer reports that this replica's key is in use twice");
        }
        ended.was_up
    }
}

impl From<TunnelError> for DialFailure {
    fn from(error: TunnelError) -> Self {
        Self { problem: error.problem(), detail: Some(error.to_string()) }
    }
}

/// Whether this machine can send to an IPv6 address. An attempt without a route would only wait for its timeout.
fn has_route_to(address: SocketAddr) -> bool {
    UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).and_then(|socket| socket.connect(address)).is_ok()
}

/// Returns a random duration between half of `backoff` and all of it, so that peers do not reconnect in lockstep.
fn with_jitter(backoff: Duration) -> Duration {
    let random = f64::from(getrandom::u32().unwrap_or(u32::MAX)) / f64::from(u32::MAX);
    backoff.mul_f64(random.mul_add(0.5, 0.5))
}
