//! The paths under `/v1`: the calls of a service other than the store, and a program's feed and state.
//!
//! `answer` runs a call, whose JSON forms are in `request`, and `key` ties its idempotency key to its caller. A program's replicas keep
//! those keys. For any other service, and for a program whose cluster has not migrated, `once` keeps them in the `key_log` on disk.

mod answer;
mod export;
mod feed;
mod key;
mod key_log;
mod once;
mod request;
mod status;

pub use answer::{Calls, NOT_AUTHENTICATED};
pub use export::send_state;
pub use feed::{CallStream, FeedQuery};
