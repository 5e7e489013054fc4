//! The typed client of the key-value store: reads, transactions, watches and leases, with etcd's semantics.
//!
//! Every result and every event has been stated alike by f + 1 replicas. Values in a sealed range are encrypted before they leave, and
//! decrypted when they return.
//!
//! # Example
//!
//! `crates/cli/examples/store.rs` is a complete program, with a lock, a transaction and a watch.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let store = pbft_kv::Store::new(pbft_client::Client::open("net/client-0")?);
//! let revision = store.put("jobs/1", "waiting").await?;
//! let entry = store.get("jobs/1").await?.ok_or("the job was deleted")?;
//! assert!(entry.mod_revision >= revision);
//! # Ok(())
//! # }
//! ```

mod access;
mod calls;
mod election;
mod error;
mod external_sort;
mod feed;
mod lease;
mod lock;
mod moment;
mod pages;
mod persistent;
mod purge;
mod queue;
mod register;
mod retry;
mod scan;
mod scan_waves;
mod sealing;
#[cfg(feature = "command-line")]
pub mod state_file;
mod store;
#[cfg(feature = "command-line")]
pub mod store_access;
#[cfg(test)]
mod tests;
mod update;
mod watch;
mod waves;
mod zones;

pub use calls::CallFeed;
pub use election::{Election, Leadership, Observer};
pub use error::{Error, Loss, PurgeError, Shortfall};
#[doc(hidden)]
pub use external_sort::ExternalSort;
pub use feed::Feed;
pub use lease::Lease;
pub use lock::Lock;
pub use pages::Pages;
pub use purge::Purged;
pub use queue::Queue;
#[doc(hidden)]
pub use register::RegisterEntries;
#[doc(hidden)]
pub use retry::Retries;
pub use scan::Scan;
pub use sealing::{Census, Resealed, SEALING_DELAY, SealError, Secret, ValueKey};
#[doc(hidden)]
pub use sealing::{copy_seals, has_sealed_value, sealed_values};
#[doc(hidden)]
pub use store::Place;
pub use store::Store;
pub use update::Update;
pub use watch::Watch;
#[doc(hidden)]
pub use waves::Waves;
