//! Tests the feed and the lock against replicas that follow a script.
#![allow(clippy::arithmetic_side_effects)]

mod feed;
mod lock;
mod script;
