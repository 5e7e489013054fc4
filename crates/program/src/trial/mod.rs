//! Tests a program without a cluster, through the exchange of lines and the limits that a replica uses.
//!
//! `checks` lists the checks, `script` reads a file of calls, and `comparison` runs those calls twice. A `session` is one state with
//! the program that works on it, and `supervised` is that program's process.

mod checks;
mod comparison;
mod report;
mod script;
mod session;
mod supervised;

pub use checks::run;
pub use report::{Check, Difference, Outcome, Report};
pub use script::{MAX_CALLS, Script, ScriptError};
