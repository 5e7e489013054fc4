//! Runs a program in any language as a replicated service, and keeps its state in a store (R40).
//!
//! The executor never waits for a program. It queues calls and groups them into *rounds*. Each replica runs a round beside the log
//! and reports the outcome, which takes effect once f + 1 reports agree.
//!
//! | item | job |
//! |---|---|
//! | [`lines`] | the messages between a replica and its program |
//! | [`ProgramCommand`] | starts a program in a confined child process, with an [`Environment`] |
//! | [`ProgramService`] | the [`Service`](pbft_protocol::service::Service) of a program's cluster |
//! | `rounds` | the replicated part: the queue, the open round and the store |
//! | `runner` | one replica's part: it runs rounds and reads, and reports |
//! | [`worker`] | the runner's connection to one copy of the program |
//! | `format_1` | clusters that have not migrated to rounds |
//! | [`trial`] | tests a program without a cluster |

mod child;
mod command;
#[cfg_attr(not(target_os = "linux"), path = "unconfined.rs")]
mod confinement;
mod entries;
mod environment;
mod error;
mod error_lines;
mod format_1;
mod limits;
pub mod lines;
mod memory;
mod program;
mod records;
mod rounds;
mod runner;
mod service;
mod source_files;
#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests;
pub mod trial;
pub mod worker;

pub use command::ProgramCommand;
pub use confinement::landlock_version;
pub use environment::Environment;
pub use error::ProgramError;
pub use lines::Hello;
pub use program::Program;
pub use records::read_record;
pub use service::ProgramService;
