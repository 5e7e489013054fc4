//! The exit codes and error codes that several of this library's errors have.

use pbft_os::ExitCode;

pub const CONFIGURATION: (ExitCode, &str) = (ExitCode::Configuration, "Configuration");
pub const EXISTS: (ExitCode, &str) = (ExitCode::Io, "Exists");
pub const IO: (ExitCode, &str) = (ExitCode::Io, "Io");
pub const USAGE: (ExitCode, &str) = (ExitCode::Usage, "Usage");
