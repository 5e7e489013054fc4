//! The key-value store, with etcd's data model.
//!
//! The store has one revision counter. It starts at 1 and increases by one with every operation that changes something; all
//! changes of a transaction share one revision. Reads, deletions of absent keys, failed compare-and-swaps and refused operations
//! leave it unchanged.
//!
//! - [`Command`] and [`Response`]: the requests and results since version 2, which adds history, leases, [`Event`]s and a quota.
//! - [`Operation`] and [`KvResult`]: those of version 1, which every version still accepts. [`Encoding`] translates commands to them.
//! - [`KeyValueStore`]: the replicated service.
//! - [`Model`]: a simple reference implementation to check results against.
//!
//! A command runs in three steps: `limits` checks its size, `evaluate` computes its result and changes without modifying the store,
//! and `commit` applies the changes. A refused command therefore has no effect.
//!
//! Version 3 has the commands of version 2. Its `table` of entries can be on disk, it limits the rate of each client's `work`, and
//! its leases recover from wrong clocks. It adds `access` control: a [`Policy`] of accounts, users within them, and joint writes.
//! In version 4, logins, guards and leases follow a change of that policy, and the `history` is kept by zone.
//! Version 5 keeps a permanent `register` of what was approved, and has [`SealedRange`]s.
//!
//! `version` names the rules in which the versions differ, and `formats` has the code that only versions 1 and 2 need.

mod access;
mod bounds;
mod changes;
mod command;
mod commit;
mod entries;
mod entry;
mod evaluate;
mod feed;
mod fetch;
mod formats;
mod founders;
mod genesis;
mod header;
mod history;
mod invariants;
mod lease_size;
mod leases;
mod limits;
mod lock;
mod model;
mod planned_writes;
#[doc(hidden)]
pub mod program;
mod quotas;
mod refusal;
mod register;
mod retry;
mod snapshot;
mod state;
mod store;
mod table;
#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests;
mod version;
mod watch;
mod work;

pub use access::{
    Account, AccountEdit, AccountId, AccountKey, Admission, CALL_MILLIS, DEFAULT_ACCOUNT, Exposure, Guard, Interval, KeySet,
    MAX_USER_NAME_BYTES, Move, Policy, PolicyEdit, PolicyError, PolicyPast, Right, SEALING_OVERHEAD, SealedFormat, SealedRange,
    SealedRanges, SecretId, Transition,
};
pub use command::{
    AccountStatus, AccountUsage, Action, ActionResult, ApprovedAction, AuthCommand, AuthError, AuthResult, Author, ChangedKey,
    Command, Condition, ConfigurationRecord, Cursor, Denial, Event, EventPage, ImportPage, Invocation, JointError, JointRecord,
    JointState, JointWrite, KeyHistory, KeyRange, KeyVersion, LeaseId, LeaseInfo, Login, Operand, Permission, PolicyRecord,
    PolicyReport, Put, Query, ROOT, Range, RangeResult, RecordedVersion, RegisterCursor, RegisterEntry, RegisterPage,
    RegisterQuery, RegisterScope, Response, ResponseBody, Rights, RightsVersion, RoleCommand, Sort, SortField, StoreError,
    TimedHistory, Transaction, UserCommand,
};
#[doc(hidden)]
pub use command::{DeferrableRead, TimedRead};
pub use command::{Purge, PurgeCursor, PurgeProgress, RangeEnd, Relation, Reseal};
pub use entry::Entry;
pub use feed::{Revision, RevisionAssembler, agreed_page};
#[doc(hidden)]
pub use fetch::{EventsQuestion, FetchQuestion, Outline, RangeEvents, Rank};
pub use formats::store_1::check::MAX_TRANSACTION_STEPS;
pub use formats::store_1::encoding::Encoding;
pub use formats::store_1::operation::{Compare, Expected, Operation, Step, Target};
pub use formats::store_1::result::{KvError, KvResult, StepResult};
pub use founders::Founders;
pub use genesis::{NAME, NotTheStore, check_has_store, genesis_warnings, has_store, is_store};
#[doc(hidden)]
pub use history::{Floor, RECENT_HISTORY_MICROS, Zone, Zones};
pub use leases::MIN_TTL;
#[doc(hidden)]
pub use limits::max_command_value_bytes;
#[doc(hidden)]
pub use lock::{Standing, Ticket};
pub use model::{Model, Surroundings};
#[doc(hidden)]
pub use planned_writes::PlannedWrites;
pub use program::{EmittedEvent, SettledCall, Timer};
pub use refusal::Refusal;
#[doc(hidden)]
pub use retry::{RETRY_PAUSE, RetryPolicy, Setback};
pub use store::KeyValueStore;
pub use version::{
    ACCESS_STORE_VERSION, NEWEST_STORE_VERSION, PURGE_STORE_VERSION, REGISTER_STORE_VERSION, SEALING_STORE_VERSION,
    STRICT_POLICY_STORE_VERSION, ZONES_STORE_VERSION,
};
#[doc(hidden)]
pub use version::{COMPETITION_STORE_VERSION, DEFERRAL_STORE_VERSION, UNORDERED_REPORTS_STORE_VERSION};
#[doc(hidden)]
pub use watch::{Agreement, PageAssembler, PlacedEvent, Selection, Wait, WatchAnswer, WatchPage, WatchQuestion, WatchTally};
#[doc(hidden)]
pub use work::BATCH_PUTS;
