//! QUIC inside TCP, for networks that block UDP.
//!
//! A *tunnel* is a TLS connection that carries the datagrams of one QUIC connection, each after its length as a big-endian u16.
//! QUIC authenticates both sides as it does over UDP, so the same checks and limits apply. The outer TLS is there for the networks
//! in between: proxies expect it, and an ingress routes by its server name.

mod accept;
mod datagrams;
mod dial;
mod endpoint;
mod socket;

pub use accept::MAX_TCP_HANDSHAKES;
pub use datagrams::read_datagram;
pub(crate) use dial::dial;
pub(crate) use endpoint::Tunnel;
