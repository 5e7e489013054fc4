//! A program's process under test, with a time limit. The trial can add fields to the lines that it gets.

use super::report::Fault;
use super::setup::Setup;
use crate::child::{ChildProgram, Limit};
use crate::command::ProgramCommand;
use crate::environment::Environment;
use crate::error::ProgramError;
use crate::lines::{Hello, to_line};
use crate::program::{Program, receive_hello};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Instant;

/// The program under test.
#[derive(Clone)]
pub(super) struct Subject {
    pub command: ProgramCommand,
    pub environment: Environment,
    pub setup: Arc<Setup>,
}

impl Subject {
    pub fn new(command: &ProgramCommand, setup: Arc<Setup>) -> Self {
        Self { command: command.clone(), environment: Environment::Fixed, setup }
    }
}

pub(super) struct Supervised {
    pub child: ChildProgram,
    /// Whether every message gets fields that the protocol does not have.
    pub adds_fields: bool,
}

impl Supervised {
    /// Starts the program, and waits for its hello.
    pub fn start(subject: &Subject) -> Result<(Self, Hello), Fault> {
        let mut child = subject.command.spawn(subject.environment)?;
        let began = Instant::now();
        child.set_limit(Limit::Hello(subject.setup.timeout));
        match receive_hello(&mut child) {
            Ok(hello) => Ok((Self { child, adds_fields: false }, hello)),
            Err(_) if began.elapsed() >= subject.setup.timeout => Err(Fault::NoHello(subject.setup.timeout)),
            Err(error) => Err(error.into()),
        }
    }
}

impl Program for Supervised {
    fn send(&mut self, line: &str) -> Result<(), ProgramError> {
        if !self.adds_fields {
            return self.child.send(line);
        }
        let mut message: Value = serde_json::from_str(line).unwrap_or_default();
        add_unknown_fields(&mut message);
        self.child.send(&to_line(&message))
    }

    fn receive(&mut self) -> Result<String, ProgramError> {
        self.child.receive()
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
