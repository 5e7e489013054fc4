//! Outgoing connections: name resolution and reconnection with exponential backoff.

use crate::connection;
use crate::contest::OWN_KEY_USED_TWICE;
use crate::dial_problem::DialProblem;
use crate::fault::Fault;
use crate::shared::Shared;
use pbft_crypto::PublicKey;
use quinn::ConnectionError;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Delay between connection attempts. It doubles from the minimum to the maximum.
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// Timeout for resolving a name with no known address. It is long because resolvers wait 5 s before trying the next server.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// A guard that keeps a connection up. Dropping it closes the connection and stops reconnecting.
#[derive(Debug)]
#[must_use = "dropping it closes the connection"]
pub struct Dial {
    pub(crate) _stop: DropGuard,
}

/// The task that keeps a connection to one peer up.
pub(crate) struct Dialler {
    pub shared: Arc<Shared>,
    pub config: quinn::ClientConfig,
    pub peer: PublicKey,
    /// The peer's `host:port`. It is resolved on every attempt, because the peer may move.
    pub address: String,
    /// The result of the last successful lookup.
    pub known: Vec<SocketAddr>,
    /// Whether the last lookup failed. A failed attempt is then reported as [`DialProblem::Unresolved`].
    pub is_unresolved: bool,
    /// Number of failed attempts, used to rotate through the addresses.
    pub failures: usize,
    pub stop: CancellationToken,
}

impl Dialler {
    /// Connects, and reconnects whenever the connection ends, until stopped.
    pub async fn maintain(mut self) {
        let mut backoff = MIN_BACKOFF;
        while !self.stop.is_cancelled() {
            // Reset the backoff only after a lasting connection, in case the peer accepts connections and drops them at once.
            let was_up = self.connect().await;
            if was_up >= MAX_BACKOFF {
                backoff = MIN_BACKOFF;
            }
            self.failures = self.failures.wrapping_add(usize::from(was_up.is_zero()));
            tokio::select! {
                () = self.stop.cancelled() => return,
                () = sleep(with_jitter(backoff)) => {}
            }
            backoff = backoff.saturating_mul(2).min(MAX_BACKOFF);
        }
    }

    /// Picks the next address that our socket can reach. IPv4 comes first, because a peer listening on 0.0.0.0 accepts nothing
    /// else. If the lookup fails, the last known addresses are used; that is safe because the peer's key is checked.
    async fn resolve(&mut self) -> Option<SocketAddr> {
        let lookup_timeout = if self.known.is_empty() { LOOKUP_TIMEOUT } else { self.shared.settings.hello_timeout };
        let looked_up = tokio::select! {
            () = self.stop.cancelled() => return None,
            looked_up = timeout(lookup_timeout, lookup_host(&self.address)) => looked_up,
        };
        let only_v4 = self.shared.quinn.local_addr().is_ok_and(|local| local.is_ipv4());
        let found = match looked_up {
            Ok(Ok(found)) => Ok(found.filter(|found| found.is_ipv4() || !only_v4).collect::<Vec<_>>()),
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
                let (peer, address) = (self.peer, &self.address);
                tracing::warn!(event = "unresolved", ?peer, address, problem, "cannot resolve the peer's address");
            }
        }
        self.known.get(self.failures.checked_rem(self.known.len())?).copied()
    }

    fn failed(&self, problem: DialProblem) -> Duration {
        let problem = if self.is_unresolved { DialProblem::Unresolved } else { problem };
        self.shared.problems.set(self.peer, Some(problem));
        Duration::ZERO
    }

    /// Makes one attempt and, if it succeeds, runs the connection. Returns the time for which the connection was up.
    async fn connect(&mut self) -> Duration {
        let found = self.resolve().await;
        let (peer, counters) = (self.peer, &self.shared.counters);
        let Some(address) = found else {
            counters.unreachable.add();
            return self.failed(DialProblem::Unresolved);
        };
        // TLS requires a server name, but it is never sent.
        let connecting = match self.shared.quinn.connect_with(self.config.clone(), address, "replica") {
            Ok(connecting) => connecting,
            Err(error) => {
                tracing::warn!(event = "dial_failed", ?peer, %address, %error, "cannot dial this address");
                counters.unreachable.add();
                return self.failed(DialProblem::Unreachable);
            }
        };
        let connected = tokio::select! {
            () = self.stop.cancelled() => return Duration::ZERO,
            connected = timeout(self.shared.settings.hello_timeout, connecting) => connected,
        };
        match connected {
            Ok(Ok(connection)) => {
                let ended = connection::run(&self.shared, connection, &self.stop).await;
                // A clone is refused only after the hellos, so its connection was up briefly.
                let is_clone = ended.fault.is_remote(&Fault::KeyUsedTwice);
                let problem = (is_clone || ended.was_up.is_zero()).then(|| DialProblem::from_fault(&ended.fault));
                self.shared.problems.set(peer, problem);
                if is_clone {
                    self.shared.own_contest.record();
                    tracing::error!(event = OWN_KEY_USED_TWICE, ?peer, "a peer reports that this replica's key is in use twice");
                }
                ended.was_up
            }
            Ok(Err(ConnectionError::TimedOut)) | Err(_) => {
                counters.unreachable.add();
                self.failed(DialProblem::Unreachable)
            }
            Ok(Err(error)) => {
                let reason = error.to_string();
                tracing::debug!(event = "dial_refused", ?peer, %address, error = %reason.escape_debug(), "connection refused");
                counters.add_refusal(&error);
                self.failed(DialProblem::from_error(&error))
            }
        }
    }
}

/// Returns a random duration between half of `backoff` and all of it, so that peers do not reconnect in lockstep.
fn with_jitter(backoff: Duration) -> Duration {
    let random = f64::from(getrandom::u32().unwrap_or(u32::MAX)) / f64::from(u32::MAX);
    backoff.mul_f64(random.mul_add(0.5, 0.5))
}
