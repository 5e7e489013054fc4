//! The exchange of lines from an `execute` or a `read` to its `done`.

use crate::error::ProgramError;
use crate::lines::{Calls, Done, FromProgram, MAX_KEYS, ToProgram};
use crate::program::{Program, explain};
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
    max_range_entries: usize,
    /// The version of the service that is in effect.
    pub version: u32,
    /// Whether the program's cache may differ from the state.
    pub must_forget: bool,
}

impl Session {
    pub fn new(program: Box<dyn Program>, max_range_entries: usize) -> Self {
        Self { program, max_range_entries, version: 1, must_forget: false }
    }

    /// Has the program execute calls at the agreed `time`, or without one answer them as reads. Unless the outcome is
    /// [too large](Done::too_large), it has one result for each call.
    pub fn run(&mut self, state: &State, calls: &[Queued<'_>], time: Option<u64>) -> Result<Done, Fault> {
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

    pub fn check_running(&mut self) -> Result<(), Fault> {
        Ok(self.program.check_running()?)
    }

    /// Converts a fault to the failure that stops the replica. `moment` says when it happened.
    pub fn failure(&mut self, fault: Fault, moment: &str) -> StorageError {
        match fault {
            Fault::Storage(error) => error,
            Fault::Program(error) => StorageError::Service(format!("{moment}, {}", explain(&mut *self.program, error))),
        }
    }
}
