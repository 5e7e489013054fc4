//! The exchange of lines from an `execute` or a `read` to its `done`.

use crate::environment::Environment;
use crate::error::ProgramError;
use crate::lines::{Calls, Done, FromProgram, Hello, MAX_KEYS, ToProgram};
use crate::program::{Program, explain, receive_hello};
use crate::queue::{Queued, to_calls};
use crate::state::State;
use pbft_chunkmap::Error as StorageError;

/// The reason why the service cannot continue.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Fault {
    #[error(transparent)]
    Program(#[from] ProgramError),
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// A program that has said hello.
pub(crate) struct Session {
    program: Box<dyn Program>,
    pub hello: Hello,
    max_range_entries: usize,
    /// The environment in which the next calls must run.
    pub environment: Environment,
    /// The version of the service that is in effect.
    pub version: u32,
    /// Whether the program's cache may differ from the state.
    pub must_forget: bool,
}

impl Session {
    pub fn new(program: Box<dyn Program>, hello: Hello, max_range_entries: usize) -> Self {
        Self { program, hello, max_range_entries, environment: Environment::Fixed, version: 1, must_forget: false }
    }

    /// Has the program execute calls at the agreed `time`, or without one answer them as reads. Unless the outcome is
    /// [too large](Done::too_large), it has one result for each call.
    pub fn run(&mut self, state: &State, calls: &[Queued<'_>], time: Option<u64>) -> Result<Done, Fault> {
        self.enter_environment()?;
        let forget = std::mem::take(&mut self.must_forget);
        let contents = Calls { version: self.version, time, forget, calls: to_calls(calls) };
        let mut message = if time.is_some() { ToProgram::Execute(contents) } else { ToProgram::Read(contents) };
        let mistake = loop {
            self.program.send(&message.line())?;
            message = match FromProgram::parse(&self.program.receive()?)? {
                FromProgram::Hello(_) => break "it sent a second hello",
                FromProgram::Get(keys) if keys.len() > MAX_KEYS => break "a get names too many keys",
                FromProgram::Get(keys) => state.values(&keys)?,
                FromProgram::Range(range) => state.range(range, self.max_range_entries)?,
                FromProgram::Done(done) if done.too_large => return Ok(done),
                FromProgram::Done(done) if done.results.len() != calls.len() => break "a done must have one result for each call",
                FromProgram::Done(done) if time.is_some() && done.results.contains(&None) => {
                    break "only a read may have the result null";
                }
                FromProgram::Done(done) if time.is_none() && !done.writes.is_empty() => break "a read must not write",
                FromProgram::Done(done) => return Ok(done),
            };
        };
        Err(ProgramError::Protocol(mistake).into())
    }

    /// This waits for a call, because a recovery passes through the genesis's protocol version on its way to the present one.
    fn enter_environment(&mut self) -> Result<(), ProgramError> {
        if !self.program.switch_to(self.environment)? {
            return Ok(());
        }
        let hello = receive_hello(&mut *self.program)?;
        if hello.service != self.hello.service || hello.version < self.hello.version {
            return Err(ProgramError::Protocol("it was started again, and named another service or a lower version"));
        }
        Ok(())
    }

    /// Ends the program, and adds its last lines of standard error to a cause.
    pub fn explain(&mut self, cause: ProgramError) -> ProgramError {
        explain(&mut *self.program, cause)
    }

    pub fn check_running(&mut self) -> Result<(), Fault> {
        Ok(self.program.check_running()?)
    }

    /// Converts a fault to the failure that stops the replica. `moment` says when it happened.
    pub fn failure(&mut self, fault: Fault, moment: &str) -> StorageError {
        match fault {
            Fault::Storage(error) => error,
            Fault::Program(error) => StorageError::Service(format!("{moment}, {}", self.explain(error))),
        }
    }
}
