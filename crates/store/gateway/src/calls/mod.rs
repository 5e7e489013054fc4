//! `POST /v1/call`: the calls of a service other than the store.
//!
//! `request` has the JSON forms, and `once` runs a call with an idempotency key, which `key_log` keeps on disk.

mod key_log;
mod once;
mod request;

pub use once::Calls;
pub use request::IdempotencyKey;
