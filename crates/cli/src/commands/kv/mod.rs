//! The key-value commands. Each builds a [`Command`](pbft_services::kv::Command), which `request` or the library's `Store` sends.
//!
//! `cas`, `txn`, `range`, and a plain `put` or `get` are the *basic operations*. They travel in the
//! [`Encoding`](pbft_services::kv::Encoding) of store version 1, whatever the cluster's version. The receipt format documents those
//! bytes, and only in that encoding does a put report the replaced revision without the right to read.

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
mod long_table;
mod phrases;
mod printer;
mod purge;
mod put;
mod range;
mod receipt_file;
mod register;
mod register_text;
mod registered_versions;
mod request;
mod response;
mod store_1;
mod stream;
mod text;
mod txn;
mod watch;

pub use access_json::{guard_json, interval_json, sealed_range_json};
pub use cas::Cas;
pub use compact::Compact;
pub use connection::{failure as store_failure, seal_failure, until_signal};
pub use delete::Delete;
pub use describe::describe;
pub use elect::Elect;
pub use get::Get;
pub use history::History;
pub use input::{bytes as argument_bytes, input_failure, read_bytes_from_stdin};
pub use joint::JointCommand;
pub use lease::LeaseCommand;
pub use lock::Lock;
pub use pbft_kv::store_access::{require_data_access, require_store};
pub use purge::{Purge, PurgeReport};
pub use put::Put;
pub use range::Range;
pub use receipt_file::RECEIPT_LIMIT;
pub use register::Register;
pub use request::{Position, RequestOptions};
pub use response::{command_result_json, failure_reason, result_json};
pub use stream::Lines;
pub use text::{KeyJson, ValueJson, quote};
pub use txn::Txn;
pub use watch::Watch;
