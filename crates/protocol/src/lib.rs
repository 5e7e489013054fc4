//! Practical Byzantine Fault Tolerance (Castro & Liskov, 1999) as sans-I/O state machines: no sockets, threads, clocks, files,
//! randomness or async. The caller passes in the time and polls for deadlines.
//!
//! - [`agreement`]: the replica, which agrees with its peers on the order of batches;
//! - [`execution`]: runs ordered batches on the service; also the client table, checkpoints and state transfer;
//! - [`session`]: the client side of the protocol;
//! - [`service`]: the trait that applications implement.

#![cfg_attr(test, allow(clippy::arithmetic_side_effects))]

pub mod agreement;
mod bandwidth;
pub mod execution;
mod now;
mod outbound;
pub mod service;
pub mod session;
mod token_bucket;

pub use bandwidth::Bandwidth;
pub use now::Now;
pub use outbound::{Outbound, Outgoing, Traffic};
pub use token_bucket::Bucket;
