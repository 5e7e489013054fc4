//! The key-value store, with etcd's data model.
//!
//! The store has one revision counter. It starts at 1 and increases by one with every operation that changes something; all
//! changes of a transaction share one revision. Reads, deletions of absent keys, failed compare-and-swaps and refused operations
//! leave it unchanged.
//!
//! - [`Operation`] and [`KvResult`]: the requests and results that clients exchange with the store.
//! - [`KeyValueStore`]: the replicated service.
//! - [`Model`]: a simple reference implementation to check results against.
//!
//! An operation runs in three steps: `limits` checks its size, `draft` computes its result and changes without modifying the
//! store, and `store` applies the changes. A refused operation therefore has no effect.

mod bucket;
mod cow_buckets;
mod draft;
mod entries;
mod limits;
mod model;
mod operation;
mod result;
mod snapshot;
mod store;
mod table;
#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests;

pub use limits::MAX_TRANSACTION_STEPS;
pub use model::Model;
pub use operation::{Compare, Expected, Operation, RangeEnd, Relation, Step, Target};
pub use result::{Entry, KvError, KvResult, StepResult};
pub use store::KeyValueStore;
