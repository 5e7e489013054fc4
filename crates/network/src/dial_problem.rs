//! The reasons why dialling a peer fails.

use crate::counters::Refusal;
use crate::fault::Fault;
use pbft_crypto::PublicKey;
use quinn::ConnectionError;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// The reason why a connection attempt failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialProblem {
    /// The host name could not be resolved.
    Unresolved,
    /// There was no response from the address, or none so far.
    Unreachable,
    /// The peer at the address has a different key.
    WrongKey,
    /// The peer does not know our key.
    Refused,
    /// A hello was refused: the peer belongs to another cluster or has another identity.
    Hello,
    /// No common wire version.
    Version,
    /// The peer has reached its connection limit for our key or class.
    NoRoom,
    /// Anything else.
    Failed,
}

impl DialProblem {
    /// The remedy for [`Version`](Self::Version).
    pub const VERSION_ADVICE: &str = "Upgrade the older program. If replicas run a release before 0.1.5, stop the whole cluster and \
                                      start it on the new build";

    /// A stable, machine-readable name.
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

    pub(crate) fn from_error(error: &ConnectionError) -> Self {
        match Refusal::of(error) {
            _ if matches!(error, ConnectionError::TimedOut) => Self::Unreachable,
            Refusal::WrongKey => Self::WrongKey,
            Refusal::ByPeer(Some(Fault::HELLO_REFUSED)) => Self::Hello,
            Refusal::ByPeer(Some(code)) if code == Fault::TooManyConnections.code() => Self::NoRoom,
            // A hello timeout or similar: another attempt may succeed.
            Refusal::ByPeer(Some(code)) if code != Fault::UnknownKey.code() => Self::Failed,
            Refusal::ByPeer(_) => Self::Refused,
            Refusal::Version => Self::Version,
            Refusal::None | Refusal::Other => Self::Failed,
        }
    }

    pub(crate) fn from_fault(fault: &Fault) -> Self {
        match fault {
            Fault::Lost(error) => Self::from_error(error),
            Fault::HelloRefused(_) => Self::Hello,
            Fault::UnknownKey => Self::WrongKey,
            _ => Self::Failed,
        }
    }
}

/// A failed connection attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DialFailure {
    pub problem: DialProblem,
    /// The cause in words, such as a proxy's refusal, if more is known than the kind of problem.
    pub detail: Option<String>,
}

impl DialFailure {
    pub const fn new(problem: DialProblem, detail: String) -> Self {
        Self { problem, detail: Some(detail) }
    }
}

impl From<DialProblem> for DialFailure {
    fn from(problem: DialProblem) -> Self {
        Self { problem, detail: None }
    }
}

/// The answer for which a lookup or a connection attempt is waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Lookup,
    /// The handshake over UDP, or the TCP connection to the peer.
    Contact,
    /// The TCP connection to a proxy.
    ContactProxy,
    /// The proxy's answer to CONNECT.
    Proxy,
    /// The outer handshake of a tunnel.
    Tls,
    /// The inner handshake of a tunnel.
    Quic,
}

impl Step {
    /// The failure to report while this step takes long.
    pub fn slowness(self) -> DialFailure {
        let detail = match self {
            Self::Contact => return DialProblem::Unreachable.into(),
            Self::Lookup => "the lookup of the host name is slow: check this machine's name servers",
            Self::ContactProxy => "the proxy's port does not answer: check its address and the firewall",
            Self::Proxy => "the proxy is slow to answer CONNECT: check its name servers, and that it can reach that host and port",
            Self::Tls => "TCP is connected, but the TLS handshake is slow: check the replica, and any load balancer before it",
            Self::Quic => "the tunnel is open, but the handshake inside it is slow: check the replica's load, and the link",
        };
        DialFailure::new(DialProblem::Unreachable, detail.to_owned())
    }
}

/// The failure of the last connection attempt to each peer.
#[derive(Debug, Default)]
pub(crate) struct DialProblems(Mutex<BTreeMap<PublicKey, DialFailure>>);

impl DialProblems {
    pub fn of(&self, peer: &PublicKey) -> Option<DialFailure> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(peer).cloned()
    }

    pub(crate) fn set(&self, peer: PublicKey, failure: Option<DialFailure>) {
        let mut problems = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match failure {
            Some(failure) => _ = problems.insert(peer, failure),
            None => _ = problems.remove(&peer),
        }
    }
}
