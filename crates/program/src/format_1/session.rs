//! The program of a cluster that has not migrated. It starts when a call first needs it.

use super::queue::{Queued, to_calls};
use super::state::State;
use crate::entries::Entries;
use crate::environment::Environment;
use crate::error::ProgramError;
use crate::lines::{Calls, Done};
use crate::program::{Program, exchange, explain, receive_hello_of};
use crate::worker::Launcher;
use pbft_chunkmap::Error as StorageError;
use pbft_message::ServiceParameters;
use std::sync::Arc;

/// The reason why the service cannot continue.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Fault {
    #[error(transparent)]
    Program(#[from] ProgramError),
    #[error(transparent)]
    Storage(#[from] StorageError),
}

pub(crate) struct Session {
    launcher: Arc<dyn Launcher>,
    process: Option<Process>,
    /// The environment in which the next calls must run.
    pub environment: Environment,
    /// The version of the service that is in effect.
    pub version: u32,
    /// Whether the program's cache may differ from the state.
    pub must_forget: bool,
}

/// A program that has said hello.
struct Process {
    program: Box<dyn Program>,
    environment: Environment,
    version: u32,
}

impl Session {
    pub fn new(launcher: Arc<dyn Launcher>) -> Self {
        Self { launcher, process: None, environment: Environment::Fixed, version: 1, must_forget: false }
    }

    /// Has the program execute calls at the agreed `time`, or without one answer them as reads.
    pub fn run(
        &mut self,
        state: &State,
        limits: &ServiceParameters,
        calls: &[Queued<'_>],
        time: Option<u64>,
    ) -> Result<Done, Fault> {
        let forget = std::mem::take(&mut self.must_forget);
        let calls = Calls { version: self.version, time, forget, calls: to_calls(calls), ..Calls::default() };
        let process = self.process(&limits.name)?;
        if process.version < calls.version {
            return Err(ProgramError::TooOld { implemented: process.version, needed: calls.version }.into());
        }
        exchange(&mut *process.program, &calls, |question| Ok(state.answer(&question, limits.max_range_entries)?))
    }

    fn process(&mut self, service: &str) -> Result<&mut Process, ProgramError> {
        let process = match self.process.take().filter(|process| process.environment == self.environment) {
            Some(process) => process,
            None => {
                let mut program = self.launcher.start_inline(self.environment)?;
                let version = receive_hello_of(&mut *program, service)?.version;
                Process { program, environment: self.environment, version }
            }
        };
        Ok(self.process.insert(process))
    }

    pub fn check_running(&mut self) -> Result<(), Fault> {
        Ok(self.process.as_mut().map_or(Ok(()), |process| process.program.check_running())?)
    }

    /// Converts a fault to the failure that stops the replica. `moment` says when it happened.
    pub fn failure(&mut self, fault: Fault, moment: &str) -> StorageError {
        let error = match (fault, &mut self.process) {
            (Fault::Storage(error), _) => return error,
            (Fault::Program(error), Some(process)) => explain(&mut *process.program, error),
            (Fault::Program(error), None) => error,
        };
        StorageError::Service(format!("{moment}, {error}"))
    }
}
