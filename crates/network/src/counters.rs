//! Counts refused and failed connections by reason.

use crate::contest::KEY_USED_TWICE;
use crate::fault::Fault;
use quinn::{ConnectionError, TransportErrorCode, VarInt};
use rustls::AlertDescription;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counts one kind of event.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// Counts of refusals and failures, by reason.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    /// We refused a peer's key: it is not in the directory, or not the one that we dialled.
    pub unknown_key: Counter,
    /// A peer refused our key or our hello, or had too many connections.
    pub refused_by_peer: Counter,
    /// The two sides speak different application protocols or wire versions.
    pub alpn_mismatch: Counter,
    /// A handshake failed in any other way.
    pub handshake_failed: Counter,
    /// A peer is dialled again because it has not answered.
    pub unreachable: Counter,
    pub hello_timeout: Counter,
    pub hello_refused: Counter,
    pub oversize_frame: Counter,
    /// Empty frames, and unknown, repeated or ended lanes.
    pub malformed_stream: Counter,
    pub too_many_connections: Counter,
    pub connection_replaced: Counter,
    pub outbound_queue_full: Counter,
    /// We refused a second process with the key of a connected replica.
    pub key_used_twice: Counter,
}

impl Counters {
    pub fn snapshot(&self) -> Vec<(&'static str, u64)> {
        [
            ("unknown_key", &self.unknown_key),
            ("refused_by_peer", &self.refused_by_peer),
            ("alpn_mismatch", &self.alpn_mismatch),
            ("handshake_failed", &self.handshake_failed),
            ("unreachable", &self.unreachable),
            ("hello_timeout", &self.hello_timeout),
            ("hello_refused", &self.hello_refused),
            ("oversize_frame", &self.oversize_frame),
            ("malformed_stream", &self.malformed_stream),
            ("too_many_connections", &self.too_many_connections),
            ("connection_replaced", &self.connection_replaced),
            ("outbound_queue_full", &self.outbound_queue_full),
            (KEY_USED_TWICE, &self.key_used_twice),
        ]
        .map(|(name, counter)| (name, counter.0.load(Ordering::Relaxed)))
        .to_vec()
    }

    /// Counts the end of a connection. Losing a connection after its hello was accepted is not a refusal.
    pub fn add_fault(&self, fault: &Fault, hello_accepted: bool) {
        match fault {
            Fault::UnknownKey => self.unknown_key.add(),
            Fault::TooManyConnections => self.too_many_connections.add(),
            Fault::HelloTimeout => self.hello_timeout.add(),
            Fault::HelloRefused(_) => self.hello_refused.add(),
            Fault::OversizeFrame(_) => self.oversize_frame.add(),
            Fault::MalformedStream(_) => self.malformed_stream.add(),
            Fault::KeyUsedTwice => self.key_used_twice.add(),
            Fault::Replaced | Fault::Silent => self.connection_replaced.add(),
            Fault::Lost(error) if !hello_accepted => self.add_refusal(error),
            Fault::Lost(_) | Fault::Stopped | Fault::Closed(_) | Fault::Crossed => {}
        }
    }

    /// Counts a connection that ended before the hello.
    pub fn add_refusal(&self, error: &ConnectionError) {
        match Refusal::of(error) {
            Refusal::None => {}
            Refusal::WrongKey => self.unknown_key.add(),
            Refusal::ByPeer(_) => self.refused_by_peer.add(),
            Refusal::Version => self.alpn_mismatch.add(),
            Refusal::Other => self.handshake_failed.add(),
        }
    }
}

/// The classification of a connection that ended before the hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// Not a refusal: one side is shutting down or has too many handshakes in progress.
    None,
    /// We refused the peer's key.
    WrongKey,
    /// The peer refused us. The close code is present if the TLS handshake had completed.
    ByPeer(Option<VarInt>),
    /// No common application protocol.
    Version,
    Other,
}

impl Refusal {
    /// Classifies an error by its TLS alert or close code. Only a key rejected by [`PinnedKeys`](crate::tls::PinnedKeys) causes
    /// `access_denied`. In TLS 1.3 the dialling side may learn of a refusal only after its own handshake has succeeded.
    pub fn of(error: &ConnectionError) -> Self {
        let alert = |description: AlertDescription| TransportErrorCode::crypto(u8::from(description));
        let code = match error {
            ConnectionError::TransportError(error) => Some(error.code),
            ConnectionError::ConnectionClosed(close) => Some(close.error_code),
            _ => None,
        };
        let by_peer = matches!(error, ConnectionError::ConnectionClosed(_));
        match error {
            _ if code == Some(alert(AlertDescription::NoApplicationProtocol)) => Self::Version,
            _ if code == Some(alert(AlertDescription::AccessDenied)) && by_peer => Self::ByPeer(None),
            _ if code == Some(alert(AlertDescription::AccessDenied)) => Self::WrongKey,
            // A closed endpoint sends CONNECTION_REFUSED. One that closes mid-handshake can send only APPLICATION_ERROR.
            _ if code == Some(TransportErrorCode::CONNECTION_REFUSED) && by_peer => Self::None,
            _ if code == Some(TransportErrorCode::APPLICATION_ERROR) && by_peer => Self::None,
            ConnectionError::ApplicationClosed(close) if close.error_code == Fault::Stopped.code() => Self::None,
            ConnectionError::ApplicationClosed(close) => Self::ByPeer(Some(close.error_code)),
            ConnectionError::LocallyClosed => Self::None,
            _ => Self::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quinn::{ApplicationClose, ConnectionClose};

    #[test]
    fn peer_shutdown_is_not_a_refusal() {
        let closed = |fault: Fault| {
            let close = ApplicationClose { error_code: fault.code(), reason: fault.to_string().into() };
            Refusal::of(&ConnectionError::ApplicationClosed(close))
        };
        assert_eq!(closed(Fault::Stopped), Refusal::None);
        assert_eq!(closed(Fault::UnknownKey), Refusal::ByPeer(Some(Fault::UnknownKey.code())));
        for error_code in [TransportErrorCode::CONNECTION_REFUSED, TransportErrorCode::APPLICATION_ERROR] {
            let close = ConnectionClose { error_code, frame_type: None, reason: "".into() };
            assert_eq!(Refusal::of(&ConnectionError::ConnectionClosed(close)), Refusal::None);
        }
    }
}
