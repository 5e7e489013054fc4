//! Tests of the messages that each strategy sends, and of which of them pass verification.

#![allow(clippy::arithmetic_side_effects, clippy::indexing_slicing, clippy::unwrap_used, clippy::panic)]

mod answers;
mod naming;
mod notices;
mod pacing;
mod proposals;
mod restarts;
mod splices;
mod traffic;
mod view_changes;
mod votes;
mod world;
