//! A ledger that runs as a service program behind the daemon's adapter, in place of the store.

mod ledger;
mod process;
mod service;
mod workload;

pub use ledger::{Ledger, MAX_KEY_BYTES, MAX_RESULT_BYTES, MAX_VALUE_BYTES, QUOTA_BYTES, Writes};
pub use service::{LedgerService, ledger_parameters};
pub use workload::{draw_operation, draw_read};
