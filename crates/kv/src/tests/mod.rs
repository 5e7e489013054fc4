//! Tests the feed, the lock, sealing and resent writes against replicas that follow a script.
#![allow(clippy::arithmetic_side_effects)]

mod backlog;
mod busy;
mod feed;
mod lists;
mod lock;
mod reports;
mod resend;
pub(crate) mod script;
mod sealing;
