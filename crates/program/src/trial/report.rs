//! The findings of a trial.

use crate::error::ProgramError;
use crate::lines::CallResult;
use crate::lines::Writes;
use pbft_services::kv::{EmittedEvent, Timer};
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

/// The checks that ran. They end at the first that fails.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Whether every check passed.
    pub ok: bool,
    /// The checks, in the order in which they ran.
    pub checks: Vec<Check>,
    /// The call that made the last check fail, if it had two outcomes.
    pub difference: Option<Difference>,
}

/// The verdict of one check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Check {
    /// Its stable name.
    pub name: &'static str,
    /// Whether it passed.
    pub ok: bool,
    /// The property that holds, or the cause of the failure.
    pub message: String,
}

/// A call with two outcomes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// Its line in the file, from 1.
    pub line: usize,
    /// The text of that line.
    pub call: String,
    /// Its outcome in the first run.
    pub first: Outcome,
    /// Its outcome in the second run.
    pub second: Outcome,
}

/// The effect of a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Outcome {
    /// The result that its client would get.
    pub result: CallResult,
    /// The value that it left in each key that it wrote, or `None` if it deleted the key.
    pub writes: Writes,
    /// Its events, in order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<EmittedEvent>,
    /// The timers that it set, or `None` for those that it cancelled.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub timers: BTreeMap<String, Option<Timer>>,
}

impl Outcome {
    pub(super) const fn only(result: CallResult) -> Self {
        Self { result, writes: Writes::new(), events: Vec::new(), timers: BTreeMap::new() }
    }
}

/// The reason why a check fails.
#[derive(Debug, thiserror::Error)]
pub(super) enum Fault {
    #[error(transparent)]
    Start(#[from] ProgramError),
    #[error("{0}")]
    Stopped(String),
    #[error("the program sent no hello within {0:?}: it must write that line first, and flush its output")]
    NoHello(Duration),
    #[error("the program sent no `done` within {0:?}: it hangs, or does not flush its output after each line")]
    NoDone(Duration),
    #[error("the function failed with an exception: {}", .0.join(" | "))]
    Threw(Vec<String>),
    #[error("the program has version {implemented}, but the call needs version {needed}")]
    LacksVersion { implemented: u32, needed: u32 },
    #[error("the service has version {0} already, so there is no switch: give a lower --service-version")]
    NoSwitch(u32),
    #[error("the timers have made {0} calls: one of them may set itself again for a time that has passed")]
    EndlessTimers(usize),
    #[error("at line {line}: {fault}")]
    AtLine { line: usize, fault: Box<Self> },
    #[error("every call was refused, so nothing was tested: add calls that succeed. The first refusal is `{0}`")]
    AllRefused(String),
    #[error("no test operation succeeded or was refused, so give real ones with --calls: {0}")]
    AllFailed(Box<Self>),
    #[error("the results and writes exceed {0} MiB, which is too much to compare: use fewer calls")]
    TooMuch(usize),
    #[error(
        "line {} has two outcomes: look for the real time, randomness, the order of a set or map, or a variable that outlives a call",
        .0.line
    )]
    Differs(Box<Difference>),
    #[error("line {} had another outcome in a group of calls: it misses the writes of those before it, or depends on chance", .0.line)]
    DiffersInGroup(Box<Difference>),
    #[error("line {} has another outcome after the state was replaced: `forget` must drop all that the program has cached", .0.line)]
    Remembers(Box<Difference>),
}

impl Fault {
    pub(super) fn stopped(cause: impl ToString) -> Self {
        Self::Stopped(cause.to_string())
    }

    /// Names the line, unless it is 0, as for a call that is in no file.
    pub(super) fn at_line(self, line: usize) -> Self {
        if line == 0 { self } else { Self::AtLine { line, fault: Box::new(self) } }
    }
}

impl Report {
    /// Adds the verdict of a check. Returns `None` if it failed.
    pub(super) fn add(&mut self, name: &'static str, verdict: Result<impl Into<String>, Fault>) -> Option<()> {
        self.ok = verdict.is_ok();
        let message = match verdict {
            Ok(property) => property.into(),
            Err(fault) => {
                let message = fault.to_string();
                if let Fault::Differs(difference) | Fault::DiffersInGroup(difference) | Fault::Remembers(difference) = fault {
                    self.difference = Some(*difference);
                }
                message
            }
        };
        self.checks.push(Check { name, ok: self.ok, message });
        self.ok.then_some(())
    }
}
