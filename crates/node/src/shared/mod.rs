//! State that the replica's threads share outside their channels. The replica state machine never reads it.
//!
//! | state | writer | readers besides telemetry |
//! |---|---|---|
//! | `CoreStatus` | core | ingress, handshakes, executor, followers, the log of events |
//! | `HeldEvidence` | core | ingress |
//! | `EpochState` | core | ingress, handshakes, snapshots, postings, access list, followers, the tasks of `epoch` |
//! | `JournalState` | journal | core, ingress, executor |
//! | `ExecutorState` | executor | snapshots, postings |
//! | `SnapshotState` | snapshots | executor |
//! | `Postings` | ingress, and the task that saves them | ingress |
//! | `LastHeard` | ingress; the core clears it | |
//! | `PeerPoll` | HTTP begins the rounds; ingress adds the answers | |
//! | `ByteBudget` | ingress; the core returns the permits | |
//! | `RequestedBodies` | the sender | ingress |
//! | `Meters`, `Refusals`, `Watchdog` | each thread that has something to report | |
//!
//! Each of the first seven can be changed only through its `Publisher`.

pub mod byte_budget;
pub mod core_status;
pub mod epoch_state;
pub mod executor_state;
pub mod handles;
pub mod held_evidence;
pub mod journal_state;
pub mod lag;
pub mod last_heard;
pub mod meters;
pub mod peer_poll;
pub mod postings;
pub mod publisher;
pub mod refusals;
pub mod requested_bodies;
pub mod roster;
pub mod snapshot_state;
pub mod watchdog;
