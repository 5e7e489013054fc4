//! The interface of store version 2: history, range deletes, nested transactions, leases and events, with etcd's semantics.
//! Version 3 adds users, authors, joint writes and imports.

mod auth;
mod author;
mod check;
mod deferrable;
mod denial;
mod error;
mod import;
mod invocation;
mod purge;
mod query;
mod register;
mod reports;
mod request;
mod reseal;
mod response;
mod target;
mod timed;

pub use auth::{AuthCommand, AuthError, AuthResult, Login, Permission, ROOT, RoleCommand, UserCommand};
pub use author::Author;
pub use deferrable::DeferrableRead;
pub use denial::Denial;
pub use error::{JointError, StoreError};
pub use import::ImportPage;
pub(crate) use import::MAX_IMPORTED_REVISION;
pub use invocation::Invocation;
pub(super) use purge::Stage;
pub use purge::{Purge, PurgeCursor, PurgeProgress};
pub use query::{Cursor, Event, EventPage, Query, RightsVersion};
pub use register::{
    ApprovedAction, ChangedKey, ConfigurationRecord, JointRecord, PolicyRecord, RecordedVersion, RegisterCursor, RegisterEntry,
    RegisterPage, RegisterQuery, RegisterScope,
};
pub use reports::{
    AccountStatus, AccountUsage, JointState, JointWrite, KeyHistory, KeyVersion, PolicyReport, Rights, TimedHistory,
};
pub use request::{Action, Command, Condition, Operand, Put, Range, Relation, Sort, SortField, Transaction};
pub use reseal::Reseal;
pub use response::{ActionResult, LeaseInfo, RangeResult, Response, ResponseBody};
pub use target::{KeyRange, LeaseId, RangeEnd};
pub use timed::TimedRead;
