//! The interface of store version 2: history, range deletes, nested transactions, leases and events, with etcd's semantics.

mod check;
mod error;
mod query;
mod request;
mod response;

pub use error::StoreError;
pub use query::{Cursor, Event, EventPage, Query};
pub use request::{Action, Command, Condition, KeyRange, LeaseId, Operand, Put, Range, Sort, SortField, Transaction};
pub use response::{ActionResult, LeaseInfo, RangeResult, Response, ResponseBody};
