//! A ledger that runs as a service program in rounds, in place of the store.

mod ledger;
mod worker;
mod workload;

pub use ledger::{Ledger, MAX_KEY_BYTES, MAX_RESULT_BYTES, MAX_VALUE_BYTES, QUOTA_BYTES, Writes, ledger_parameters};
pub use worker::{Defect, LedgerProgram};
pub use workload::{draw_operation, draw_read};
