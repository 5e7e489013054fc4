//! The key-value commands. Each request contains one operation.
//!
//! A form that store version 1 can serve is sent as an [`Operation`](pbft_services::kv::Operation), so it works on every cluster. All others are a [`Command`](pbft_services::kv::Command).

mod access_json;
mod cas;
mod child;
mod compact;
mod connection;
mod contender;
mod delete;
mod delete_in_parts;
mod describe;
mod elect;
mod errors;
mod get;
mod history;
mod input;
mod joint;
mod keys;
mod lease;
mod list;
mod lock;
mod put;
mod range;
mod receipt_file;
mod request;
mod response;
mod stream;
mod text;
mod txn;
mod watch;

pub use access_json::{guard_json, interval_json};
pub use cas::Cas;
pub use compact::Compact;
pub use connection::failure as store_failure;
pub use delete::Delete;
pub use describe::describe;
pub use elect::Elect;
pub use get::Get;
pub use history::History;
pub use joint::JointCommand;
pub use lease::LeaseCommand;
pub use lock::Lock;
pub use pbft_toolkit::store_access::{require_data_access, require_store};
pub use put::Put;
pub use range::Range;
pub use receipt_file::RECEIPT_LIMIT;
pub use response::{command_result_json, failure_reason, result_json};
pub use txn::Txn;
pub use watch::Watch;
