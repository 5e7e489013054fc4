//! A state that starts empty, with the program that works on it.

use super::report::{Fault, Outcome};
use super::script::ScriptCall;
use super::supervised::{Subject, Supervised};
use crate::child::Limit;
use crate::entries::Entries;
use crate::error::ProgramError;
use crate::limits::passed_limit;
use crate::lines::{Call, CallResult, Calls, Done, Hello, Writes};
use crate::program::{exchange, explain};
use pbft_message::ServiceParameters;
use pbft_message::call::RESULT_TOO_LARGE;
use std::collections::BTreeMap;

/// The time before the first round, in microseconds since 1970. Each round adds a second.
const START_TIME: u64 = 1_800_000_000_000_000;
const MICROS_PER_ROUND: u64 = 1_000_000;

/// The refusal with which a library answers a call whose function has failed.
const FAILED: &str = "the program failed on this call";

/// The program runs with a genesis's default limits, at the highest version that it implements.
pub(super) struct Session {
    pub hello: Hello,
    pub program: Supervised,
    /// Whether all calls come with `forget`.
    pub always_forgets: bool,
    must_forget: bool,
    subject: Subject,
    limits: ServiceParameters,
    state: BTreeMap<String, String>,
}

/// The results of some calls, and their merged writes.
#[derive(Default)]
pub(super) struct Effects {
    pub results: Vec<CallResult>,
    pub writes: Writes,
}

impl Session {
    pub fn start(subject: &Subject) -> Result<Self, Fault> {
        let (program, hello) = Supervised::start(subject)?;
        Ok(Self {
            hello,
            program,
            always_forgets: false,
            must_forget: false,
            subject: subject.clone(),
            limits: ServiceParameters::default(),
            state: BTreeMap::new(),
        })
    }

    /// Replaces the process, and keeps the state.
    pub fn restart(&mut self) -> Result<(), Fault> {
        self.program.child.kill();
        (self.program, _) = Supervised::start(&self.subject)?;
        Ok(())
    }

    /// Ends the program after a call that [has failed](has_failed), and quotes its standard error.
    pub fn explain_failure(&mut self) -> Fault {
        explain(&mut self.program, ProgramError::CallFailed).into()
    }

    pub fn empty_state(&mut self) {
        self.state.clear();
        self.must_forget = true;
    }

    /// Runs the calls as one round.
    pub fn execute(&mut self, round: u64, calls: &[ScriptCall]) -> Result<Effects, Fault> {
        let mut effects = Effects::default();
        self.execute_at(START_TIME.saturating_add(round.saturating_mul(MICROS_PER_ROUND)), calls, &mut effects)?;
        Ok(effects)
    }

    /// If the outcome passes a limit, each half of the calls runs again, as in a cluster.
    fn execute_at(&mut self, time: u64, calls: &[ScriptCall], effects: &mut Effects) -> Result<(), Fault> {
        let done = self.exchange(calls, Some(time))?;
        let has_large_result = done.results.iter().flatten().any(|result| result.text().len() > self.limits.max_result_bytes);
        if let Some(reason) = passed_limit(&done, &self.limits).or(has_large_result.then_some(RESULT_TOO_LARGE)) {
            self.must_forget = true;
            if calls.len() == 1 {
                effects.results.push(CallResult::Refused(reason.to_owned()));
                return Ok(());
            }
            let (first, second) = calls.split_at(calls.len() / 2);
            self.execute_at(time, first, effects)?;
            return self.execute_at(time, second, effects);
        }
        for (key, value) in done.all_writes() {
            match value {
                Some(value) => self.state.insert(key.clone(), value.clone()),
                None => self.state.remove(key),
            };
            effects.writes.insert(key.clone(), value.clone());
        }
        effects.results.extend(done.results.into_iter().flatten());
        Ok(())
    }

    pub fn execute_alone(&mut self, round: u64, call: &ScriptCall) -> Result<Outcome, Fault> {
        let effects = self.execute(round, std::slice::from_ref(call));
        let Effects { mut results, writes } = effects.map_err(|fault| fault.at_line(call.line))?;
        let result = results.pop().ok_or_else(|| Fault::stopped("the call has no result"))?;
        Ok(Outcome { result, writes })
    }

    /// Sends each call as a read, and ignores the answers.
    pub fn read(&mut self, calls: &[ScriptCall]) -> Result<(), Fault> {
        for call in calls {
            self.exchange(std::slice::from_ref(call), None).map_err(|fault| fault.at_line(call.line))?;
        }
        Ok(())
    }

    fn exchange(&mut self, calls: &[ScriptCall], time: Option<u64>) -> Result<Done, Fault> {
        let calls = Calls {
            version: self.hello.version,
            time,
            forget: std::mem::take(&mut self.must_forget) || self.always_forgets,
            separate_writes: time.is_some(),
            calls: Call::list(calls.iter().map(|call| (call.client, call.operation.as_str()))),
        };
        self.program.child.set_limit(Limit::Calls(self.subject.timeout, self.subject.command.memory_bytes));
        let answer = |question| {
            let answer = self.state.answer(&question, self.limits.max_range_entries);
            answer.map_err(|error| ProgramError::Pipe(std::io::Error::other(error)))
        };
        exchange(&mut self.program, &calls, answer).map_err(|error| match error {
            ProgramError::TooSlow(timeout) => Fault::NoDone(timeout),
            error => explain(&mut self.program, error).into(),
        })
    }
}

pub(super) fn has_failed(result: &CallResult) -> bool {
    matches!(result, CallResult::Refused(reason) if reason == FAILED)
}
