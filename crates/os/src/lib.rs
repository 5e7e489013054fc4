//! The operating system's side of PBFT's programs and libraries: files, keys, exit codes, logs, signals and the terminal.
//!
//! Every input has a [`Limit`](pbft_text::Limit). Only the errors of [`paths`] and of key files include the path; callers prefix the
//! others. An [`Output`] appears complete and durable or not at all, and never replaces a file of another [`Kind`].
//!
//! This library is internal. `pbft-node` exports the items that a custom daemon needs.

#![cfg_attr(test, allow(clippy::arithmetic_side_effects))]

pub mod agent;
mod coded_error;
mod directory;
mod environment;
mod exit;
pub mod hand_offs;
mod input;
mod inspection;
mod key_file;
mod output;
pub mod paths;
pub mod process;
mod service_config;
mod temporary;

pub use coded_error::CodedError;
pub use directory::{create_directory, parent_directory, sync_directory};
pub use environment::Overrides;
pub use exit::ExitCode;
pub use input::{read_bytes, read_stream, read_text, read_toml};
pub use inspection::forbid_inspection;
pub use key_file::{KeyFileError, check_key_permissions, key_path, read_secret_key, write_secret_key};
pub use output::{Kind, Output, is_stream};
pub use service_config::{CommandLine, CommandLineError, DEFAULT_PROGRAM_MEMORY_BYTES, ServiceConfig};
pub use temporary::{TEMPORARY_PREFIX, TemporaryDirectory, before_first_temporary, remove_temporaries};

#[cfg(feature = "command-line")]
pub mod command;
#[cfg(feature = "command-line")]
mod command_line;
#[cfg(feature = "command-line")]
mod log;
#[cfg(feature = "command-line")]
mod signals;
#[cfg(feature = "command-line")]
mod variables;

#[cfg(feature = "command-line")]
pub use {
    command_line::parse_command_line,
    log::output::{NonBlockingLog, print_error},
    log::rate_limit::{line_counts, report_dropped, report_dropped_periodically},
    log::{LogFormat, start_logging},
    signals::{has_listener, listen_for, stop_on_signals},
    variables::unknown_variables,
};
