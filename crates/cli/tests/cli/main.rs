//! Tests of the `pbft` program as a user runs it. They form one binary, because every test binary adds build time.

// A panic fails the test.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, clippy::arithmetic_side_effects)]

mod access;
mod background;
mod backup;
mod bench;
mod ceremony;
mod client_commands;
mod counter;
mod defaults;
mod devnet;
mod epochs;
mod evidence;
mod examples;
mod files;
mod gateway;
mod harness;
mod homes;
mod journal;
mod lie;
mod membership;
mod offline;
mod on_disk;
mod program;
mod quota;
mod rate_limit;
mod receipts;
mod repository;
mod s3;
#[cfg(target_os = "linux")]
mod signals;
mod sim;
mod store;
mod variables;
mod web;
