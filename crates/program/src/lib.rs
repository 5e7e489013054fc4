//! Runs a program in any language as a replicated service, and keeps its state (R40).
//!
//! | item | job |
//! |---|---|
//! | [`lines`] | the messages between a replica and its program |
//! | [`Program`] | sends and receives those lines |
//! | [`ProgramCommand`] | starts a program in a confined child process, with an [`Environment`] |
//! | [`ProgramService`] | the adapter, which makes a [`Service`](pbft_protocol::service::Service) of a program |
//! | [`trial`] | tests a program without a cluster |

mod child;
mod command;
#[cfg_attr(not(target_os = "linux"), path = "unconfined.rs")]
mod confinement;
mod environment;
mod error;
mod limits;
pub mod lines;
mod program;
mod queue;
mod service;
mod session;
mod state;
#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests;
pub mod trial;

pub use command::ProgramCommand;
pub use confinement::landlock_version;
pub use environment::Environment;
pub use error::ProgramError;
pub use lines::Hello;
pub use program::Program;
pub use service::ProgramService;
