//! A ledger that runs as a service program behind the daemon's adapter, in place of the store.

mod ledger;
mod process;
mod service;

pub use ledger::{Ledger, Writes, draw_operation, draw_read};
pub use service::{LedgerService, ledger_parameters};
