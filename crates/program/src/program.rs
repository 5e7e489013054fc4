//! The connection to a program, and the first line on it.

use crate::environment::Environment;
use crate::error::ProgramError;
use crate::lines::{FromProgram, Hello, PROTOCOL};
use pbft_text::escape;

const MAX_NAME_BYTES: usize = 64;

/// A running program, in a child process or in this one. Lines are given without their line feed.
pub trait Program: Send {
    /// Sends a line to the program.
    fn send(&mut self, line: &str) -> Result<(), ProgramError>;

    /// Waits for the program's next line.
    fn receive(&mut self) -> Result<String, ProgramError>;

    /// Starts the program anew if it runs in another environment, and returns whether it did. A hello is then to be received.
    fn switch_to(&mut self, _environment: Environment) -> Result<bool, ProgramError> {
        Ok(false)
    }

    /// Fails if the program has ended. It does not wait.
    fn check_running(&mut self) -> Result<(), ProgramError> {
        Ok(())
    }

    /// Ends a program that has failed, and returns its last lines of standard error.
    fn last_error_lines(&mut self) -> Vec<String> {
        Vec::new()
    }
}

/// Receives the first line, and checks that the program speaks this protocol.
pub(crate) fn receive_hello(program: &mut dyn Program) -> Result<Hello, ProgramError> {
    let message = program.receive().and_then(|line| FromProgram::parse(&line));
    let error = match message {
        Ok(FromProgram::Hello(Hello { protocol, .. })) if protocol != PROTOCOL => {
            ProgramError::OtherProtocol { found: protocol, expected: PROTOCOL }
        }
        Ok(FromProgram::Hello(Hello { version: 0, .. })) => ProgramError::Protocol("its version must be at least 1"),
        Ok(FromProgram::Hello(hello)) if !is_name(&hello.service) => {
            ProgramError::Protocol("the service's name must have 1 to 64 bytes, and no control or invisible characters")
        }
        Ok(FromProgram::Hello(hello)) => return Ok(hello),
        Ok(_) => ProgramError::Protocol("its first line must be a hello"),
        Err(error) => error,
    };
    Err(explain(program, error))
}

fn is_name(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len()) && escape(name) == name
}

/// Ends a program that has failed, and adds its last lines of standard error to the cause.
pub(crate) fn explain(program: &mut dyn Program, cause: ProgramError) -> ProgramError {
    let lines = program.last_error_lines();
    if lines.is_empty() { cause } else { ProgramError::WithErrorLines { cause: Box::new(cause), lines } }
}
