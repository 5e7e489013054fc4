//! The reference model of the key-value store, and the checks of its results, leases and locks.

mod deadlines;
mod locks;
mod model;
mod oracle;
mod pair;

pub use deadlines::SECOND;
pub use locks::LockHistory;
pub use model::{Model, access};
pub use oracle::Oracle;
