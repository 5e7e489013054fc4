//! Client requests, from their arrival until they are ordered (R2, R10, R19).
//!
//! A backup *watches* a request: it runs a timer, and suspects the primary if the request is not ordered in time.

pub(super) mod delays;
pub(super) mod pool;
pub(super) mod relay;
pub(super) mod waits;
mod withheld;
