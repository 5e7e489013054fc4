//! The ways in which a program fails.

use pbft_text::escape;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

/// The number of characters that an error quotes from a text of the program.
const EXCERPT_CHARS: usize = 200;

/// The reason why a program cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProgramError {
    /// The command has no words, as in a tool that was given none.
    #[error("the cluster had not migrated to rounds, so its program must run these calls again: give --service COMMAND")]
    NoCommand,
    /// The shell that starts the program could not run.
    #[error("cannot start the program through /bin/sh in the directory {directory}: {source}")]
    Start {
        /// The program's working directory.
        directory: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The first line did not come in time.
    #[error("the program sent no hello within {} s: most likely it does not flush its standard output after each line", .0.as_secs())]
    NoHello(Duration),
    /// The calls were not done in this time.
    #[error("the program did not answer within {} ms", .0.as_millis())]
    TooSlow(Duration),
    /// The program's processes use more than this number of bytes.
    #[error("the program uses more than {} MiB of memory, the limit that [service] memory_bytes sets", .0 >> 20)]
    TooMuchMemory(u64),
    /// The program lacks the version that is in effect.
    #[error("the program has version {implemented}, but the cluster runs version {needed}: upgrade it")]
    TooOld {
        /// The version in the hello.
        implemented: u32,
        /// The version in effect.
        needed: u32,
    },
    /// The program speaks another version of the protocol.
    #[error("the program speaks protocol {found}, but this build speaks protocol {expected}")]
    OtherProtocol {
        /// The version in the hello.
        found: u32,
        /// The version of this build.
        expected: u32,
    },
    /// The program implements another service.
    #[error("the program is the service \"{found}\", but the genesis names \"{expected}\"")]
    OtherService {
        /// The name in the hello.
        found: String,
        /// The name in the genesis.
        expected: String,
    },
    /// The program has ended, in the way that the text gives.
    #[error("the program ended ({0})")]
    Ended(String),
    /// A line is not a message of the protocol.
    #[error("the line `{line}` is not a message of the protocol ({reason}): a program must print all else to standard error")]
    Malformed {
        /// The start of the line.
        line: String,
        /// The parser's complaint.
        reason: String,
    },
    /// A line exceeds this number of bytes.
    #[error("the program sent a line of more than {0} bytes")]
    LineTooLong(usize),
    /// The program sent a message that it may not send at this point.
    #[error("the program broke the protocol: {0}")]
    Protocol(&'static str),
    /// The program wrote while it was the replica's turn.
    #[error("the program wrote `{0}` when it should have read its input")]
    OutOfTurn(String),
    /// A library has caught an exception or a panic. Only a trial takes that for an error.
    #[error("the function failed with an exception, a panic or an error that is not a refusal")]
    CallFailed,
    /// A pipe to the program failed.
    #[error("cannot talk to the program: {0}")]
    Pipe(#[from] io::Error),
    /// Another error, with the lines that often explain it.
    #[error("{cause}; its standard error ends with: {}", .lines.join(" | "))]
    WithErrorLines {
        /// The other error.
        cause: Box<Self>,
        /// The program's last lines of standard error.
        lines: Vec<String>,
    },
}

impl ProgramError {
    pub(crate) fn malformed(line: &str, reason: &impl ToString) -> Self {
        Self::Malformed { line: excerpt(line), reason: excerpt(&reason.to_string()) }
    }
}

/// The start of a program's text, safe to show.
pub(crate) fn excerpt(text: &str) -> String {
    let start: String = text.chars().take(EXCERPT_CHARS).collect();
    let rest = if start.len() < text.len() { "..." } else { "" };
    format!("{}{rest}", escape(&start))
}
