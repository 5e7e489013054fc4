//! Tests of a replica on a simulated disk. They share one program, so that they build once and run in parallel.

#![allow(clippy::arithmetic_side_effects, clippy::indexing_slicing, clippy::unwrap_used, clippy::panic)]

mod copied_backup;
mod organisation;
mod recovery;
mod replay;
mod state_transfer;
