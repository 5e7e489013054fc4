//! A state, with the program that works on it.

use super::report::{Fault, Outcome};
use super::script::{Moment, ScriptCall};
use super::setup::FirstState;
use super::supervised::{Subject, Supervised};
use crate::child::Limit;
use crate::entries::Entries;
use crate::error::{ProgramError, excerpt};
use crate::limits::passed_limit;
use crate::lines::{CallResult, Calls, Done, Hello, Writes};
use crate::program::{exchange, explain};
use pbft_message::ServiceParameters;
use pbft_message::call::{FAILED, RESULT_TOO_LARGE};
use pbft_services::kv::{EmittedEvent, Timer};

/// The program runs with a genesis's default limits.
pub(super) struct Session {
    pub hello: Hello,
    pub program: Supervised,
    /// Whether all calls come with `forget`.
    pub always_forgets: bool,
    must_forget: bool,
    subject: Subject,
    limits: ServiceParameters,
    state: FirstState,
    /// The last exception that the program has described.
    last_error: Option<String>,
}

/// The outcome of each of some calls, and their merged writes. If the program merges the writes itself, the outcomes have none.
#[derive(Default)]
pub(super) struct Effects {
    pub outcomes: Vec<Outcome>,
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
            state: subject.setup.state.clone(),
            last_error: None,
        })
    }

    /// Replaces the process, and keeps the state.
    pub fn restart(&mut self) -> Result<(), Fault> {
        self.program.child.kill();
        (self.program, _) = Supervised::start(&self.subject)?;
        Ok(())
    }

    /// Ends the program after a call that [has failed](has_failed), and quotes its exception or its standard error.
    pub fn explain_failure(&mut self) -> Fault {
        let Some(text) = self.last_error.take() else { return explain(&mut self.program, ProgramError::CallFailed).into() };
        Fault::Threw(text.lines().map(|line| excerpt(line.trim())).collect())
    }

    pub fn reset_state(&mut self) {
        self.state = self.subject.setup.state.clone();
        self.must_forget = true;
    }

    /// The timer that is due first, if it is due at `time`.
    pub fn due_timer(&self, time: u64) -> Option<(&String, &Timer)> {
        self.state.timers.iter().min_by_key(|(_, timer)| timer.time).filter(|(_, timer)| timer.time <= time)
    }

    /// Runs the calls as one round. If the outcome passes a limit, each half of the calls runs again, as in a cluster.
    pub fn execute(&mut self, moment: Moment, calls: &[ScriptCall]) -> Result<Effects, Fault> {
        if let [call] = calls {
            let outcome = self.try_alone(moment, call)?;
            self.apply(call, &outcome);
            return Ok(Effects { writes: outcome.writes.clone(), outcomes: vec![outcome] });
        }
        let done = self.exchange(calls, moment, true)?;
        if self.passed_limit(&done).is_some() {
            self.must_forget = true;
            let (first, second) = calls.split_at(calls.len() / 2);
            let mut effects = self.execute(moment, first)?;
            let Effects { outcomes, writes } = self.execute(moment, second)?;
            effects.outcomes.extend(outcomes);
            effects.writes.extend(writes);
            return Ok(effects);
        }
        let writes = Writes::from_iter(done.all_writes().map(|(key, value)| (key.clone(), value.clone())));
        let outcomes = outcomes_of(done);
        for (call, outcome) in calls.iter().zip(&outcomes) {
            self.apply(call, outcome);
        }
        self.write(&writes);
        Ok(Effects { outcomes, writes })
    }

    pub fn execute_alone(&mut self, moment: Moment, call: &ScriptCall) -> Result<Outcome, Fault> {
        let outcome = self.try_alone(moment, call).map_err(|fault| fault.at_line(call.line))?;
        self.apply(call, &outcome);
        Ok(outcome)
    }

    /// Runs a call without changing the state.
    pub fn try_alone(&mut self, moment: Moment, call: &ScriptCall) -> Result<Outcome, Fault> {
        let mut done = self.exchange(std::slice::from_ref(call), moment, true)?;
        if let Some(reason) = self.passed_limit(&done) {
            self.must_forget = true;
            return Ok(Outcome::only(CallResult::Refused(reason.to_owned())));
        }
        if done.separate_writes.is_empty() {
            done.separate_writes.push(std::mem::take(&mut done.writes));
        }
        outcomes_of(done).pop().ok_or_else(|| Fault::stopped("the call has no result"))
    }

    /// Gives an outcome its effect.
    pub fn apply(&mut self, call: &ScriptCall, outcome: &Outcome) {
        self.write(&outcome.writes);
        if let Some(name) = &call.call.timer {
            self.state.timers.remove(name);
        }
        for (name, timer) in &outcome.timers {
            match timer {
                Some(timer) => self.state.timers.insert(name.clone(), timer.clone()),
                None => self.state.timers.remove(name),
            };
        }
    }

    fn write(&mut self, writes: &Writes) {
        for (key, value) in writes {
            match value {
                Some(value) => self.state.entries.insert(key.clone(), value.clone()),
                None => self.state.entries.remove(key),
            };
        }
    }

    fn passed_limit(&self, done: &Done) -> Option<&'static str> {
        let has_large_result = done.results.iter().flatten().any(|result| result.text().len() > self.limits.max_result_bytes);
        passed_limit(done, &self.limits).or(has_large_result.then_some(RESULT_TOO_LARGE))
    }

    /// Sends each call of a client as a read, and ignores the answers.
    pub fn read(&mut self, moment: Moment, calls: &[ScriptCall]) -> Result<(), Fault> {
        for call in calls.iter().filter(|call| call.call.timer.is_none()) {
            self.exchange(std::slice::from_ref(call), moment, false).map_err(|fault| fault.at_line(call.line))?;
        }
        Ok(())
    }

    fn exchange(&mut self, calls: &[ScriptCall], moment: Moment, may_write: bool) -> Result<Done, Fault> {
        let setup = &self.subject.setup;
        let version = moment.version.or(setup.version).unwrap_or(self.hello.version);
        if version > self.hello.version {
            return Err(Fault::LacksVersion { implemented: self.hello.version, needed: version });
        }
        let calls = Calls {
            version,
            time: may_write.then_some(moment.time),
            forget: std::mem::take(&mut self.must_forget) || self.always_forgets,
            separate_writes: may_write,
            accounts: Some(setup.accounts.clone()),
            calls: calls.iter().map(|call| call.call.clone()).collect(),
        };
        self.program.child.set_limit(Limit::Calls(setup.timeout, self.subject.command.memory_bytes));
        let answer = |question| {
            let answer = self.state.entries.answer(&question, self.limits.max_range_entries);
            answer.map_err(|error| ProgramError::Pipe(std::io::Error::other(error)))
        };
        let mut done = exchange(&mut self.program, &calls, answer).map_err(|error| match error {
            ProgramError::TooSlow(timeout) => Fault::NoDone(timeout),
            error => explain(&mut self.program, error).into(),
        })?;
        self.last_error = done.errors.pop().map(|error| error.text);
        Ok(done)
    }
}

fn outcomes_of(done: Done) -> Vec<Outcome> {
    let mut outcomes = Vec::from_iter(done.results.into_iter().flatten().map(Outcome::only));
    for (outcome, writes) in outcomes.iter_mut().zip(done.separate_writes) {
        outcome.writes = writes;
    }
    for event in done.events {
        if let Some(outcome) = outcomes.get_mut(event.call) {
            outcome.events.push(EmittedEvent { topic: event.topic, text: event.text });
        }
    }
    for change in done.timers {
        if let Some(outcome) = outcomes.get_mut(change.call) {
            outcome.timers.insert(change.name, change.timer);
        }
    }
    outcomes
}

pub(super) fn has_failed(result: &CallResult) -> bool {
    matches!(result, CallResult::Refused(reason) if reason == FAILED)
}
