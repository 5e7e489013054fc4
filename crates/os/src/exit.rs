//! The exit codes of all programs.

/// The exit code of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ExitCode {
    /// Success.
    Yes = 0,
    /// A negative answer: a failed check, a mismatch, a missing key or invalid evidence.
    No = 1,
    /// Invalid command line.
    Usage = 2,
    /// Invalid configuration, keys or genesis.
    Configuration = 3,
    /// The cluster refused the request.
    Refused = 4,
    /// No quorum, or a timeout: the outcome is unknown.
    Unknown = 5,
    /// An I/O error, or a port that cannot be opened.
    Io = 6,
    /// The service refused a call.
    CallRefused = 7,
    /// Interrupted by a signal.
    Interrupted = 130,
}

impl From<ExitCode> for std::process::ExitCode {
    fn from(code: ExitCode) -> Self {
        Self::from(code as u8)
    }
}
