//! The reference model of the key-value store, and the checks of its results, leases and locks.

mod locks;
mod model;
mod oracle;

pub use locks::LockHistory;
pub use model::{Model, access};
pub use oracle::Oracle;
