//! The connection to a program: its first line, and the exchange of lines from an `execute` or a `read` to the `done`.

use crate::error::{ProgramError, excerpt};
use crate::lines::{Calls, Done, FromProgram, Hello, MAX_KEYS, PROTOCOL, Question, ToProgram};
use pbft_text::escape;

const MAX_NAME_BYTES: usize = 64;
/// Enough for a SHA-512 digest in hexadecimal.
const MAX_BUILD_BYTES: usize = 128;

/// A running program, in a child process or in this one. Lines are given without their line feed.
pub trait Program: Send {
    /// Sends a line to the program.
    fn send(&mut self, line: &str) -> Result<(), ProgramError>;

    /// Waits for the program's next line.
    fn receive(&mut self) -> Result<String, ProgramError>;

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
        Ok(FromProgram::Hello(Hello { build: Some(build), .. })) if !is_label(&build, MAX_BUILD_BYTES) => {
            ProgramError::Protocol("its build must have 1 to 128 bytes, and no control or invisible characters")
        }
        Ok(FromProgram::Hello(hello)) if !is_label(&hello.service, MAX_NAME_BYTES) => {
            ProgramError::Protocol("the service's name must have 1 to 64 bytes, and no control or invisible characters")
        }
        Ok(FromProgram::Hello(hello)) => return Ok(hello),
        Ok(_) => ProgramError::Protocol("its first line must be a hello"),
        Err(error) => error,
    };
    Err(explain(program, error))
}

/// Like [`receive_hello`], and checks that the program is the genesis's service.
pub(crate) fn receive_hello_of(program: &mut dyn Program, service: &str) -> Result<Hello, ProgramError> {
    let hello = receive_hello(program)?;
    if hello.service != service {
        return Err(ProgramError::OtherService { found: hello.service, expected: excerpt(service) });
    }
    Ok(hello)
}

fn is_label(text: &str, max_bytes: usize) -> bool {
    (1..=max_bytes).contains(&text.len()) && escape(text) == text
}

/// Has the program execute calls that have a time, or else answer them as reads. Unless the outcome is
/// [too large](Done::too_large), it has one result for each call.
pub(crate) fn exchange<E: From<ProgramError>>(
    program: &mut dyn Program,
    calls: &Calls,
    mut answer: impl FnMut(Question) -> Result<ToProgram, E>,
) -> Result<Done, E> {
    let mut line = calls.line();
    loop {
        program.send(&line)?;
        let question = match FromProgram::parse(&program.receive()?)? {
            FromProgram::Hello(_) => return Err(ProgramError::Protocol("it sent a second hello").into()),
            FromProgram::Get(keys) if keys.len() > MAX_KEYS => {
                return Err(ProgramError::Protocol("a get names too many keys").into());
            }
            FromProgram::Get(keys) => Question::Get(keys),
            FromProgram::Range(range) => Question::Range(range),
            FromProgram::Done(done) => return Ok(check_done(done, calls).map_err(ProgramError::Protocol)?),
        };
        line = answer(question)?.line();
    }
}

fn check_done(mut done: Done, calls: &Calls) -> Result<Done, &'static str> {
    // A replica that does not ask for the field must treat it as release 0.1.5 does, to which it is unknown.
    if !calls.separate_writes {
        done.separate_writes.clear();
    }
    if calls.accounts.is_none() {
        done.events.clear();
        done.timers.clear();
    }
    let is_separate = !done.separate_writes.is_empty();
    let last_call = done.events.iter().map(|event| event.call).chain(done.timers.iter().map(|timer| timer.call)).max();
    if done.too_large {
        Ok(done)
    } else if done.results.len() != calls.calls.len() {
        Err("a done must have one result for each call")
    } else if calls.time.is_some() && done.results.contains(&None) {
        Err("only a read may have the result null")
    } else if calls.time.is_none() && (!done.writes.is_empty() || last_call.is_some()) {
        Err("a read must not write")
    } else if last_call.is_some_and(|last| last >= calls.calls.len() || !is_separate) {
        Err("each event and timer must name one of the calls, and needs separate_writes")
    } else if is_separate && (done.separate_writes.len() != calls.calls.len() || !done.writes.is_empty()) {
        Err("separate_writes must have one object for each call, and replaces writes")
    } else {
        Ok(done)
    }
}

/// Ends a program that has failed, and adds its last lines of standard error to the cause.
pub(crate) fn explain(program: &mut dyn Program, cause: ProgramError) -> ProgramError {
    let lines = program.last_error_lines();
    if lines.is_empty() { cause } else { ProgramError::WithErrorLines { cause: Box::new(cause), lines } }
}
