//! A program's process with a time limit. The trial can restart it, alter the lines that it gets, and see the keys that it writes.

use crate::child::ChildProgram;
use crate::command::ProgramCommand;
use crate::environment::Environment;
use crate::error::ProgramError;
use crate::lines::{FromProgram, Hello, to_line};
use crate::program::{Program, receive_hello};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The program under test.
#[derive(Clone)]
pub(super) struct Subject {
    pub command: ProgramCommand,
    pub environment: Environment,
    /// The time for its hello, and from each `execute` or `read` to the `done`.
    pub timeout: Duration,
}

/// The part of a [`Supervised`] that the trial keeps once the adapter owns the program.
#[derive(Default)]
pub(super) struct Controls {
    /// Whether the next calls go to a new process.
    pub restarts: bool,
    /// Whether all calls come with `forget`.
    pub always_forgets: bool,
    /// Whether every message gets fields that the protocol does not have.
    pub adds_fields: bool,
    /// The keys that the program has written, even in a `done` that was discarded.
    pub written: BTreeSet<String>,
    /// Whether the program has exceeded its time.
    pub has_hung: bool,
}

#[derive(Clone, Default)]
pub(super) struct SharedControls(Arc<Mutex<Controls>>);

impl SharedControls {
    pub fn lock(&self) -> MutexGuard<'_, Controls> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) struct Supervised {
    subject: Subject,
    controls: SharedControls,
    child: ChildProgram,
    /// The time at which the process was started, or the present calls were sent.
    began: Instant,
    /// The hello, until the adapter asks for it.
    unread: Option<String>,
}

impl Supervised {
    /// Starts the program, and waits for its hello.
    pub fn start(subject: &Subject, controls: &SharedControls) -> Result<(Self, Hello), ProgramError> {
        let child = subject.command.spawn(subject.environment)?;
        let mut program = Self { subject: subject.clone(), controls: controls.clone(), child, began: Instant::now(), unread: None };
        let hello = receive_hello(&mut program)?;
        program.unread = Some(FromProgram::Hello(hello.clone()).line());
        Ok((program, hello))
    }

    fn begin_calls(&mut self) -> Result<(), ProgramError> {
        let restarts = std::mem::take(&mut self.controls.lock().restarts);
        if restarts {
            // A program may hold a port or a lock, so two must not overlap.
            self.child.kill();
            self.child = Self::start(&self.subject, &self.controls)?.0.child;
        }
        self.began = Instant::now();
        Ok(())
    }

    /// Uses the process for at most the time that is left.
    fn in_time<T>(&mut self, action: impl FnOnce(&mut ChildProgram) -> Result<T, ProgramError>) -> Result<T, ProgramError> {
        let time_left = self.subject.timeout.saturating_sub(self.began.elapsed());
        self.child.timeout = Some(time_left);
        // The process reports every timeout as a missing hello, because a replica sets no other.
        let result = if time_left.is_zero() { Err(ProgramError::NoHello(time_left)) } else { action(&mut self.child) };
        self.controls.lock().has_hung |= matches!(result, Err(ProgramError::NoHello(_)));
        result
    }
}

impl Program for Supervised {
    fn send(&mut self, line: &str) -> Result<(), ProgramError> {
        let mut message: Value = serde_json::from_str(line).unwrap_or_default();
        let kind = ["execute", "read"].into_iter().find(|kind| message.get(kind).is_some());
        if kind.is_some() {
            self.begin_calls()?;
        }
        let controls = self.controls.lock();
        if let Some(Value::Object(calls)) = kind.and_then(|kind| message.get_mut(kind)).filter(|_| controls.always_forgets) {
            calls.insert("forget".to_owned(), Value::Bool(true));
        }
        if controls.adds_fields {
            add_unknown_fields(&mut message);
        }
        drop(controls);
        self.in_time(|child| child.send(&to_line(&message)))
    }

    fn receive(&mut self) -> Result<String, ProgramError> {
        let line = self.unread.take().map_or_else(|| self.in_time(ChildProgram::receive), Ok)?;
        if let Ok(FromProgram::Done(done)) = FromProgram::parse(&line) {
            self.controls.lock().written.extend(done.writes.into_keys());
        }
        Ok(line)
    }

    fn last_error_lines(&mut self) -> Vec<String> {
        self.child.last_error_lines()
    }
}

fn add_unknown_fields(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(add_unknown_fields),
        Value::Object(fields) => {
            fields.values_mut().for_each(add_unknown_fields);
            fields.insert("added_later".to_owned(), json!({ "list": [1, "two", null] }));
        }
        _ => {}
    }
}
