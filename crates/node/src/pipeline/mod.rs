//! The threads behind ingress (core, journal, executor, snapshots), their channels and the outbound path.

pub mod access_list;
pub mod attestations;
pub mod backlog;
pub mod channels;
pub mod consensus;
pub mod core_runner;
pub mod execution;
pub mod executor;
pub mod fetches;
pub mod followers;
pub mod inbox;
pub mod journal;
mod journal_pauses;
pub mod queues;
pub mod reads;
pub mod ready;
pub mod sender;
pub mod service_queries;
pub mod snapshot;
mod time_slice;
pub mod turns;
