//! Tests of the executor, the client table, checkpoints and state transfer.

#![allow(clippy::arithmetic_side_effects)]

mod capabilities;
mod checkpoint;
mod client_edits;
mod client_table;
mod clock;
mod executor;
mod fixture;
mod groups;
mod marked_reads;
mod membership;
mod merkle;
mod organisation;
mod safeguards;
mod saved;
mod serving;
mod transfer;
