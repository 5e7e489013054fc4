//! Traces the messages of a devnet. A `tap` in each replica sends records over a Unix socket to the `collector` in the devnet.

mod collector;
mod describe;
mod record;
mod sampling;
pub mod tap;
mod timeline;

pub use collector::Collector;
pub(crate) use describe::describe_operation;
