//! The parts that all PBFT programs share: the command line, logs, signals and exit codes.
//!
//! This library is internal. `pbft-node` exports the items that a custom daemon needs.

#![cfg_attr(test, allow(clippy::arithmetic_side_effects))]

mod coded_error;
mod command_line;
mod escape;
mod exit;
mod inspection;
mod log;
mod signals;
mod variables;

pub use coded_error::CodedError;
pub use command_line::parse_command_line;
pub use escape::{escape, escape_json, escape_lines};
pub use exit::ExitCode;
pub use inspection::forbid_inspection;
pub use log::output::{NonBlockingLog, print_error};
pub use log::rate_limit::{line_counts, report_dropped, report_dropped_periodically};
pub use log::{LogFormat, start_logging};
pub use signals::{has_listener, listen_for, stop_on_signals};
pub use variables::unknown_variables;
