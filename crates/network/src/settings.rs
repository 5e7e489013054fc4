//! Endpoint settings and the memory bound that follows from them.

use crate::directory::Class;
use crate::window::POOL_BYTES;
use pbft_crypto::SecretKey;
use std::net::SocketAddr;
use std::time::Duration;

/// Incoming frames below this size do not count against a budget.
pub const SMALL_FRAME: usize = 16 << 10;
/// Limit over all clients on partly received large frames, and separately on frames queued for sending.
pub(crate) const CLIENT_BUDGET_BYTES: usize = 256 << 20;

/// The settings of an [`Endpoint`](crate::Endpoint). [`Settings::new`] fills in the defaults.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This endpoint's transport key (not a signing key).
    pub identity: SecretKey,
    /// The supported ALPN protocols, one per wire version, most preferred first. A peer that supports none is refused.
    pub alpn: Vec<Vec<u8>>,
    /// UDP address to listen on. With `None`, the endpoint only dials, from a port that the system chooses.
    pub listen: Option<SocketAddr>,
    /// Separate UDP address for clients only. With `None`, clients use `listen`.
    pub listen_clients: Option<SocketAddr>,
    /// Limits for connections with replicas.
    pub replicas: ClassSettings,
    /// Limits for connections with clients.
    pub clients: ClassSettings,
    /// Maximum connections per client key (default 16). It drops to two once half of `max_client_connections` are in use.
    pub max_connections_per_client: usize,
    /// Maximum connections of all clients together (default 4,096).
    pub max_client_connections: usize,
    /// Timeout for each handshake of an incoming connection, and for the hello of any connection (default 30 s). It is long
    /// because this side cannot know how slow the peer's link or proxy is. Other limits bound the handshakes in progress.
    pub hello_timeout: Duration,
    /// Whether packets may outgrow Ethernet's size, if the path allows it (default true). Large packets make bulk data cheaper, but
    /// the probes for their size cost both sides more processor time than a few requests do.
    pub large_packets: bool,
}

/// Limits for each connection with a class of peers.
#[derive(Clone, Debug)]
pub struct ClassSettings {
    /// Maximum size of a received frame, in bytes.
    pub max_frame: u32,
    /// Flow control window: the limit on bytes received but not read, and on bytes sent but not acknowledged. That of a
    /// distant, busy client grows to at most 8 MiB.
    pub(crate) window: u32,
    /// Maximum bytes queued for sending, per lane.
    pub queue_bytes: usize,
    /// Maximum frames queued for sending, per lane.
    pub(crate) queue_frames: usize,
}

impl ClassSettings {
    /// Memory bound for one connection: windows, frames being received or delivered, and send queues.
    fn memory_bound(&self) -> u64 {
        let frames = u64::from(self.max_frame).saturating_mul(8);
        let queued = (self.queue_bytes as u64).saturating_mul(4);
        self.windows().saturating_add(frames).saturating_add(queued)
    }

    fn windows(&self) -> u64 {
        u64::from(self.window).saturating_mul(2)
    }
}

impl Settings {
    /// Default settings for an endpoint that only dials. Set `listen` to accept connections too.
    pub fn new(identity: SecretKey, alpn: Vec<Vec<u8>>) -> Self {
        Self {
            identity,
            alpn,
            listen: None,
            listen_clients: None,
            replicas: ClassSettings { max_frame: 8 << 20, window: 24 << 20, queue_bytes: 32 << 20, queue_frames: 65_536 },
            clients: ClassSettings { max_frame: 4 << 20, window: 256 << 10, queue_bytes: 4 << 20, queue_frames: 4_096 },
            max_connections_per_client: 16,
            max_client_connections: 4_096,
            hello_timeout: Duration::from_secs(30),
            large_packets: true,
        }
    }

    /// Memory bound in bytes for all connections together, given the number of peer replicas.
    pub fn memory_bound(&self, replicas: u64) -> u64 {
        let small_frames = (SMALL_FRAME as u64).saturating_mul(6);
        let client = self.clients.windows().saturating_add(small_frames);
        let clients = client.saturating_mul(self.max_client_connections as u64);
        // The client budget counts once inbound and at most twice outbound.
        let shared = (CLIENT_BUDGET_BYTES as u64).saturating_mul(3).saturating_add(POOL_BYTES);
        self.replicas.memory_bound().saturating_mul(replicas).saturating_add(clients).saturating_add(shared)
    }

    pub(crate) const fn of(&self, class: Class) -> &ClassSettings {
        match class {
            Class::Replica => &self.replicas,
            Class::Client => &self.clients,
        }
    }
}
