//! The fuzz targets, one per module. Each has a `run` function that takes arbitrary bytes and panics if a property is violated.
//!
//! `tests/smoke.rs` runs them over their corpus and mutations of it; `fuzz/fuzz_targets/` runs them under libFuzzer.
//! Targets read their bytes through `Input`, which accepts input of any length.

// Fuzz targets report failures by panicking.
#![allow(
    clippy::arithmetic_side_effects,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    missing_docs
)]

mod allocation;
pub mod cluster;
pub mod epochs;
mod input;
mod model;

pub mod authenticate;
pub mod certificates;
pub mod commands;
pub mod config;
pub mod decode;
pub mod frames;
pub mod gateway_framing;
pub mod hand_offs;
pub mod journal_damage;
pub mod journal_forgery;
pub mod program_lines;
pub mod proposals;
pub mod receipts;
pub mod replica;
pub mod signatures;
pub mod snapshots;
pub mod transfer;
pub mod tunnels;
pub mod view_changes;

// The gateway's splitter imports these from the root of its crate.
use gateway_framing::errors;

/// A target's name, which is also the name of its corpus folder, and its `run` function.
pub type Target = (&'static str, fn(&[u8]));

/// All targets.
pub const TARGETS: [Target; 19] = [
    ("authenticate", authenticate::run),
    ("certificates", certificates::run),
    ("commands", commands::run),
    ("config", config::run),
    ("decode", decode::run),
    ("frames", frames::run),
    ("gateway_framing", gateway_framing::run),
    ("hand_offs", hand_offs::run),
    ("journal_damage", journal_damage::run),
    ("journal_forgery", journal_forgery::run),
    ("program_lines", program_lines::run),
    ("proposals", proposals::run),
    ("receipts", receipts::run),
    ("replica", replica::run),
    ("signatures", signatures::run),
    ("snapshots", snapshots::run),
    ("transfer", transfer::run),
    ("tunnels", tunnels::run),
    ("view_changes", view_changes::run),
];
