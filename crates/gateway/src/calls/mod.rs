//! `POST /v1/call`: the calls of a service other than the store.
//!
//! `request` has the JSON forms, and `key` ties an idempotency key to its caller. `once` runs a call with such a key, which
//! `key_log` keeps on disk.

mod key;
mod key_log;
mod once;
mod request;

pub use once::{Calls, NOT_AUTHENTICATED};
