//! The typed client of the key-value store: reads, transactions, watches and leases, with etcd's semantics.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use pbft_kv::Store;
//! use pbft_services::kv::Put;
//!
//! let store = Store::new(pbft_client::Client::open("net/client-0")?);
//! let written = store.execute(&Put::new("colour", "blue").into()).await?;
//! let revisions = store.feed(written.revision).next().await?;
//! assert_eq!(revisions[0].revision, written.revision);
//! # Ok(())
//! # }
//! ```
//!
//! Every result and every event has been stated alike by f + 1 replicas.

mod election;
mod error;
mod feed;
mod lease;
mod lock;
mod retry;
mod store;
#[cfg(test)]
mod tests;
mod watch;

pub use election::{Election, Leadership, Observer};
pub use error::Error;
pub use feed::Feed;
pub use lease::{Lease, Loss};
pub use lock::Lock;
pub use store::{Pages, Store};
pub use watch::Watch;
