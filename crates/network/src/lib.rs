//! A QUIC transport for frames between peers identified by their transport keys. It is independent of the consensus protocol.
//!
//! [`Endpoint::bind`] opens the UDP socket, and a second one if clients have their own port. [`Endpoint::dial`] keeps a
//! connection to a peer up. The [`Directory`] lists the keys that may connect; all others are refused in the TLS handshake. A
//! connection is *up* once each side has sent a hello that the other's [`Handshake`] accepted. Frames then arrive as [`Inbound`]
//! events on the caller's bounded channels and are sent with [`Endpoint::send`], which never blocks.
//!
//! Where UDP is blocked, a [`Route`] can carry a connection inside TCP, to an endpoint that has called [`Endpoint::listen_tcp`].
//!
//! ```text
//! Endpoint ── accept / dial ──> connection ──> one reader per lane ──> Inbound channel of the peer's class
//!     ├── send ──> LaneQueue (bounded) ──> one writer per lane ──> one QUIC stream per lane and direction
//!     └── transfer ──> Transfers (bounded) ──> one writer ──> one QUIC stream per large frame
//! ```
//!
//! - If the channel is full, the reader waits and QUIC's flow control slows that peer down.
//! - If a peer stops reading, only its own queues fill: each connection has its own writers and queues.
//! - A peer that violates the framing rules is disconnected, and a [counter](Endpoint::counters) records the reason.

mod accept;
mod budget;
mod config;
mod congestion;
mod connection;
mod contest;
mod counters;
mod dial;
mod dial_problem;
mod directory;
mod endpoint;
mod fault;
mod frame;
mod handshake_limiter;
mod inbound;
mod incumbent;
mod lane;
mod listen;
mod queue;
mod route;
mod settings;
mod shared;
mod socket;
mod table;
#[cfg(test)]
mod tests;
mod tls;
mod transfer;
mod tunnel;
mod usage;
mod window;

pub use config::{NetworkConfig, TcpConfig};
pub use contest::{KEY_USED_TWICE, OWN_KEY_USED_TWICE};
pub use dial::Dial;
pub use dial_problem::DialProblem;
pub use directory::{Class, Directory};
pub use endpoint::{BindError, Endpoint, SendError};
pub use fault::FrameError;
pub use frame::{Assembler, coalesce};
pub use inbound::{Channels, ConnectionId, Handshake, Inbound, LARGE_FRAMES};
pub use lane::Lane;
pub use listen::{listen_tcp, try_tcp, try_udp};
pub use route::{Proxy, ProxyError, Route, RouteConfig, Routes};
pub use settings::{ClassSettings, SMALL_FRAME, Settings};
pub use shared::Turn;
pub use tls::tls_provider;
pub use tunnel::{MAX_TCP_HANDSHAKES, read_datagram};
pub use usage::{Traffic, Usage};
