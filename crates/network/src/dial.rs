use crate::connection;
use crate::counters::Refusal;
use crate::endpoint::Shared;
use crate::fault::Fault;
use pbft_crypto::PublicKey;
use quinn::ConnectionError;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Between two attempts to connect. Doubles from the first to the last.
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// A name may take so long to be looked up: systems ask a second server when the first has not answered for 5 s.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// Keeps a connection up for as long as it is held. Dropping it closes the connection and ends the attempts.
#[derive(Debug)]
#[must_use = "dropping it closes the connection"]
pub struct Dial {
    pub(crate) _stop: DropGuard,
}

/// Why an attempt to connect failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialProblem {
    /// The name has no address.
    Unresolved,
    /// Nobody answers at the address.
    Unreachable,
    /// Who answers there has another key.
    WrongKey,
    /// Who answers there does not know our key.
    Refused,
    /// The hellos do not fit: another cluster, or another party.
    Hello,
    /// No common wire version.
    Version,
    /// Who answers there has no room for another connection with our key.
    NoRoom,
    /// Anything else.
    Failed,
}

impl DialProblem {
    /// Its name, for programs.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unresolved => "unresolved",
            Self::Unreachable => "unreachable",
            Self::WrongKey => "wrong_key",
            Self::Refused => "refused",
            Self::Hello => "hello",
            Self::Version => "version",
            Self::NoRoom => "no_room",
            Self::Failed => "failed",
        }
    }

    fn from_error(error: &ConnectionError) -> Self {
        match Refusal::of(error) {
            _ if matches!(error, ConnectionError::TimedOut) => Self::Unreachable,
            Refusal::WrongKey => Self::WrongKey,
            Refusal::ByPeer(Some(Fault::HELLO_REFUSED)) => Self::Hello,
            Refusal::ByPeer(Some(code)) if code == Fault::TooManyConnections.code() => Self::NoRoom,
            // For want of time, or the like: another attempt may do.
            Refusal::ByPeer(Some(code)) if code != Fault::UnknownKey.code() => Self::Failed,
            Refusal::ByPeer(_) => Self::Refused,
            Refusal::Version => Self::Version,
            Refusal::None | Refusal::Other => Self::Failed,
        }
    }

    fn from_fault(fault: &Fault) -> Self {
        match fault {
            Fault::Lost(error) => Self::from_error(error),
            Fault::HelloRefused(_) => Self::Hello,
            Fault::UnknownKey => Self::WrongKey,
            _ => Self::Failed,
        }
    }
}

/// How the last attempt to reach each peer failed.
#[derive(Debug, Default)]
pub(crate) struct DialProblems(Mutex<BTreeMap<PublicKey, DialProblem>>);

impl DialProblems {
    pub fn of(&self, peer: &PublicKey) -> Option<DialProblem> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(peer).copied()
    }

    fn set(&self, peer: PublicKey, problem: Option<DialProblem>) {
        let mut problems = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match problem {
            Some(problem) => _ = problems.insert(peer, problem),
            None => _ = problems.remove(&peer),
        }
    }
}

/// One peer to be connected to.
pub(crate) struct Dialler {
    pub shared: Arc<Shared>,
    pub config: quinn::ClientConfig,
    pub peer: PublicKey,
    /// `host:port`; a name is looked up at each attempt, since who has it may move.
    pub address: String,
    /// Where it led last.
    pub known: Vec<SocketAddr>,
    /// It leads nowhere now: that nobody answers where the peer was is no surprise.
    pub is_unresolved: bool,
    /// Attempts that failed: each makes it the turn of the next address.
    pub failures: usize,
    pub stop: CancellationToken,
}

impl Dialler {
    /// Connects, and connects again whenever the connection is gone, until stopped.
    pub async fn maintain(mut self) {
        let mut backoff = MIN_BACKOFF;
        while !self.stop.is_cancelled() {
            // A peer that takes connections only to drop them is not tried again at full speed.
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

    /// One of the addresses that our socket can reach, those of IPv4 first: who listens at 0.0.0.0 hears nothing else. While nobody can
    /// say where the peer is, it is looked for where it was: its key tells whether it is there.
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
            Err(_) => Err("no answer in time".to_owned()),
        };
        self.is_unresolved = !matches!(&found, Ok(found) if !found.is_empty());
        match found {
            Ok(mut found) if !self.is_unresolved => {
                // Each attempt is the turn of the next one, in whatever order the name server tells them.
                found.sort_unstable();
                self.known = found;
            }
            other => {
                let problem = other.err().unwrap_or_else(|| "the name has no address that this socket can reach".to_owned());
                let (peer, address) = (self.peer, &self.address);
                tracing::warn!(event = "unresolved", ?peer, address, problem, "cannot look up where this peer is");
            }
        }
        self.known.get(self.failures.checked_rem(self.known.len())?).copied()
    }

    fn failed(&self, problem: DialProblem) -> Duration {
        let problem = if self.is_unresolved { DialProblem::Unresolved } else { problem };
        self.shared.problems.set(self.peer, Some(problem));
        Duration::ZERO
    }

    /// One attempt, and the connection's life if it succeeds. Returns how long the connection was up.
    async fn connect(&mut self) -> Duration {
        let found = self.resolve().await;
        let (peer, counters) = (self.peer, &self.shared.counters);
        let Some(address) = found else {
            counters.unreachable.add();
            return self.failed(DialProblem::Unresolved);
        };
        // TLS wants a name; it is never sent.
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
                let problem = ended.was_up.is_zero().then(|| DialProblem::from_fault(&ended.fault));
                self.shared.problems.set(peer, problem);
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

/// Between half of the pause and the whole, so that peers which lost each other together do not return in step.
fn with_jitter(backoff: Duration) -> Duration {
    let random = f64::from(getrandom::u32().unwrap_or(u32::MAX)) / f64::from(u32::MAX);
    backoff.mul_f64(random.mul_add(0.5, 0.5))
}
