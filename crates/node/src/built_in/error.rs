//! The reasons why a service cannot be chosen or created.

use crate::built_in::table::{UnknownService, listed_names};
use pbft_os::{CodedError, CommandLine, CommandLineError, ExitCode};
use pbft_program::ProgramError;
use std::io;

/// The reason why there is no service.
#[derive(Debug, thiserror::Error)]
pub enum ServiceError {
    /// The service is neither built in nor a program.
    #[error(transparent)]
    Unknown(#[from] UnknownService),
    /// The service with this name is a program, but there is no command.
    #[error(
        "the service {0:?} is a program: set its command in the replica's config.toml, as in [service] command = \"./program\""
    )]
    NoCommand(String),
    /// There is a command, but the service with this name is not a program.
    #[error("the genesis does not mark the service {0:?} with program = true, so it takes no [service] command")]
    NotAProgram(String),
    /// The program did not start, or is not the genesis's.
    #[error("cannot use the program `{command}`: {source}")]
    Program {
        /// Its command.
        command: CommandLine,
        /// The cause.
        source: ProgramError,
    },
    /// The text of `--service` is not a command.
    #[error("--service: {0}")]
    Malformed(#[from] CommandLineError),
    /// The command of `--service` gave no hello, and may be a misspelt name.
    #[error("the built-in services are {}, so --service `{command}` was run as a program: {source}", listed_names())]
    NoHello {
        /// The command.
        command: CommandLine,
        /// The cause.
        source: ProgramError,
    },
    /// A program calls itself as a built-in service does.
    #[error("the program calls its service {0:?}, which is the name of a built-in one: choose another name")]
    ReservedName(String),
    /// The directory in which a program would run is unknown.
    #[error("cannot find the current directory: {0}")]
    Directory(io::Error),
}

impl CodedError for ServiceError {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::Malformed(_) => (ExitCode::Usage, "Usage"),
            _ => (ExitCode::Configuration, "Configuration"),
        }
    }
}
