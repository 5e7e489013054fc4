//! Bounded model checking of the real consensus core with stateright. Where the simulator samples executions from a
//! seed, this crate explores all executions of a small cluster. Only tests use it.
//!
//! This page describes the model of ordering and view changes. The switch between epochs has its own, in [`epoch`].
//!
//! # The model
//!
//! There are four replicas. The correct ones run [`Replica`](pbft_protocol::agreement::Replica) with real signatures and
//! verification. A step applies one `Event` to one replica: a message, a timeout, a disk sync, a crash or a restart.
//! The core's own effects decide which actions wait for the disk (R15).
//!
//! - *Network*: a message that was sent once may be delivered to any replica, at any time, any number of times, or never.
//!   This covers loss, reordering, duplication, replay and retransmission, so the network needs no state of its own.
//! - *Byzantine replicas*: they see every message immediately and may send any message that [`Lies`] enables: proposals
//!   and votes for both values, view changes with and without each certificate they can assemble, and new views from each
//!   quorum, either correct or with prepared values replaced by null. A test may narrow this set after its scripted prefix.
//!   In protocol version 2, they also report any vote from any earlier view.
//! - *Disk*: on a replica that may crash, record groups become durable one step at a time. A crash keeps any prefix of the
//!   pending records, so a vote may be lost, or durable but never sent. On other replicas records are durable immediately.
//! - *Time*: a replica's clock stands still until its timers expire, and then advances by one timeout.
//!
//! # Bounds
//!
//! One sequence number (two in one test), two values, views 0 to 2, one crash, and one or two timeouts per replica. Most
//! tests start from a scripted prefix and explore a fixed number of steps; one is exhaustive. The tests assert how many
//! states they examined: if a count changes, find out why before updating it. The checker stores 64-bit fingerprints, so
//! a collision could hide a state, although that is unlikely at these sizes.
//!
//! Votes and certificates compete only after more views than that. `tests/model/new_view_rule.rs` therefore searches five views
//! exhaustively, with abstract replicas and the real choice of re-proposals (R32).
//!
//! # Not modelled
//!
//! - Heartbeats, status messages, relayed requests, fetches, and timers that only retransmit or pad. This network already
//!   delivers what they would, and they would make the state space infinite. Instead, batch bodies are always available,
//!   and a restarted replica answers one status message, so that it sends its durable but unsent votes.
//! - Checkpoints, state transfer and journal compaction: two sequence numbers reach no checkpoint.
//! - Symmetry reduction: replicas differ in the views they lead.
//! - Delivery of SUSPECT messages and evidence between correct replicas, unless the [`Scenario`] enables it.
//! - Liveness. The tests check safety, and that the states which put it at risk are reachable.
//!
//! # Running
//!
//! `tests/model/mutants.rs` tests the checker itself: it must catch a driver that sends before it persists, a crash that
//! loses votes, and more than f Byzantine replicas.
//!
//! Replica states are interned and the core runs once per state and event, so hundreds of thousands of states take
//! seconds. The deeper searches take minutes:
//! `cargo test --release -p pbft-model -- --ignored --nocapture --test-threads 1`

#![allow(clippy::arithmetic_side_effects, clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod adversary;
mod check;
pub mod epoch;
mod model;
mod node;
pub mod properties;
mod scenario;
mod script;
mod table;
mod world;

pub use check::Outcome;
pub use model::{PbftModel, Step};
pub use scenario::{Driver, Lies, Scenario};
