//! Tests a program without a cluster, through the exchange of lines and the limits that a replica uses.
//!
//! `checks` lists the checks, `script` reads a file of calls, and `comparison` runs those calls twice. `replay` runs a cluster's past calls
//! in two programs. A `session` is one state with the program that works on it, and `supervised` is that program's process.

mod checks;
mod comparison;
mod replay;
mod report;
mod script;
mod session;
mod setup;
mod supervised;

pub use checks::run;
pub use replay::Replay;
pub use report::{Check, Difference, Outcome, Report};
pub use script::{MAX_CALLS, Script, ScriptError};
pub use setup::{FirstState, Setup};
