//! The way to a peer: its address, and whether QUIC travels over UDP, or inside TCP.
//!
//! Routes are local settings, because two sites may need different ways to the same member, and a cluster without a quorum can
//! order no change.

mod holds;
mod probe;
mod proxy;
mod request;
mod table;
mod way;

pub(crate) use holds::Holds;
pub use proxy::{Proxy, ProxyError};
pub(crate) use request::ask;
pub use table::{RouteConfig, Routes};
pub(crate) use way::Carrier;
pub use way::Route;
