//! Runs a file of calls in the different ways in which two correct replicas might, and finds the first call whose outcomes differ.

use super::report::{Difference, Fault, Outcome};
use super::script::{MAX_CALLS, Moment, Script, ScriptCall, Stage};
use super::session::{Effects, Session, has_failed};
use super::supervised::Subject;
use crate::environment::Environment;
use crate::lines::{CallResult, Writes};
use crate::rounds::upgrade_timer;
use std::time::Duration;

/// Maximum number of processes in the first run. Each starts without the variables of the one before.
const MAX_PROCESSES: usize = 16;
/// The sizes of the second run's groups, which repeat.
const GROUP_SIZES: [usize; 5] = [2, 1, 4, 8, 32];
/// Enough for a clock that counts whole seconds to advance.
const PAUSE: Duration = Duration::from_secs(1);
const MAX_KEPT_MEBIBYTES: usize = 256;
/// The time from one group to the next, unless the file sets the time.
const MICROS_PER_GROUP: u64 = 1_000_000;

/// Calls that have the same agreed time, with their outcomes in the first run.
struct Group {
    moment: Moment,
    calls: Vec<ScriptCall>,
    outcomes: Vec<Outcome>,
}

/// The first run, against which the later ones are compared.
pub(super) struct Baseline<'a> {
    subject: &'a Subject,
    groups: Vec<Group>,
}

/// The first run while it is under way.
struct Recorder {
    session: Session,
    version: u32,
    groups: Vec<Group>,
    calls_per_process: usize,
    calls: usize,
    timer_calls: usize,
    kept_bytes: usize,
}

impl Recorder {
    fn record_stage(&mut self, stage: &Stage, sets_time: bool) -> Result<(), Fault> {
        let moment = |groups: usize| {
            let passed = if sets_time { 0 } else { MICROS_PER_GROUP.saturating_mul(groups as u64) };
            Moment { time: stage.moment.time.saturating_add(passed), ..stage.moment }
        };
        if let Some(version) = stage.moment.version.filter(|_| stage.is_upgrade) {
            let earlier = std::mem::replace(&mut self.version, version);
            if earlier >= version {
                return Err(Fault::NoSwitch(earlier).at_line(stage.line));
            }
            if self.session.hello.upgrade {
                self.record(moment(self.groups.len()), &[ScriptCall::of_timer(stage.line, &upgrade_timer(earlier), "")])?;
            }
        }
        self.record_timers(moment(self.groups.len()), stage.line)?;
        for calls in split(&stage.calls) {
            let moment = moment(self.groups.len());
            self.record(moment, calls)?;
            self.record_timers(moment, calls.last().map_or(0, |call| call.line))?;
        }
        Ok(())
    }

    fn record_timers(&mut self, moment: Moment, line: usize) -> Result<(), Fault> {
        while let Some((name, timer)) = self.session.due_timer(moment.time) {
            self.timer_calls = self.timer_calls.saturating_add(1);
            if self.timer_calls > MAX_CALLS {
                return Err(Fault::EndlessTimers(MAX_CALLS).at_line(line));
            }
            self.record(moment, &[ScriptCall::of_timer(line, name, &timer.operation)])?;
        }
        Ok(())
    }

    fn record(&mut self, moment: Moment, calls: &[ScriptCall]) -> Result<(), Fault> {
        let mut outcomes = Vec::new();
        for call in calls {
            if call.call.timer.is_none() {
                if self.calls > 0 && self.calls.is_multiple_of(self.calls_per_process) {
                    self.session.restart()?;
                }
                self.calls = self.calls.saturating_add(1);
            }
            let outcome = self.session.execute_alone(moment, call)?;
            if has_failed(&outcome.result) {
                return Err(self.session.explain_failure().at_line(call.line));
            }
            self.kept_bytes = self.kept_bytes.saturating_add(size(&outcome));
            if self.kept_bytes > MAX_KEPT_MEBIBYTES << 20 {
                return Err(Fault::TooMuch(MAX_KEPT_MEBIBYTES));
            }
            outcomes.push(outcome);
        }
        self.groups.push(Group { moment, calls: calls.to_vec(), outcomes });
        Ok(())
    }
}

impl<'a> Baseline<'a> {
    /// Sends each call alone, to a program without a cache that is often started anew. Timers run once they are due.
    pub fn record(subject: &'a Subject, script: &Script) -> Result<Self, Fault> {
        let mut session = Session::start(subject)?;
        session.always_forgets = true;
        let calls_per_process = script.calls().count().div_ceil(MAX_PROCESSES);
        let version = subject.setup.version.unwrap_or(session.hello.version);
        let mut recorder =
            Recorder { session, version, groups: Vec::new(), calls_per_process, calls: 0, timer_calls: 0, kept_bytes: 0 };
        // A file that begins by setting the time has no moment before that.
        for stage in script.stages.iter().filter(|stage| stage.line > 0 || !stage.calls.is_empty()) {
            recorder.record_stage(stage, script.sets_time)?;
        }
        Ok(Self { subject, groups: recorder.groups })
    }

    pub fn outcomes(&self) -> impl Iterator<Item = &Outcome> {
        self.groups.iter().flat_map(|group| &group.outcomes)
    }

    /// The reasons of the calls that were refused.
    pub fn refusals(&self) -> Vec<&str> {
        let results = self.outcomes().map(|outcome| &outcome.result);
        results.filter(|result| matches!(result, CallResult::Refused(_))).map(CallResult::text).collect()
    }

    /// Sends the calls later and in groups, to one process that keeps its cache and also answers reads.
    pub fn check_determinism(&self) -> Result<(), Fault> {
        std::thread::sleep(PAUSE);
        // The order of a set differs between versions of a language even with equal seeds, so no outcome may depend on it.
        let subject = Subject { environment: Environment::RandomSeeds, ..self.subject.clone() };
        let Some((index, difference)) = self.repeat(&mut Session::start(&subject)?, None)? else { return Ok(()) };
        if self.groups.get(index).is_some_and(|group| group.calls.len() == 1) {
            return Err(Fault::Differs(difference));
        }
        // A group's writes arrive merged. Only its calls alone show which of them is the first to differ.
        match self.repeat(&mut Session::start(&subject)?, Some(index))? {
            Some((_, alone)) => Err(Fault::Differs(alone)),
            None => Err(Fault::DiffersInGroup(difference)),
        }
    }

    /// Runs the calls twice in one process, and restores the first state in between, as a state transfer might.
    pub fn check_forgetting(&self) -> Result<(), Fault> {
        let mut session = Session::start(self.subject)?;
        if let Some((_, difference)) = self.repeat(&mut session, None)? {
            return Err(Fault::Differs(difference));
        }
        session.reset_state();
        self.repeat(&mut session, None)?.map_or(Ok(()), |(_, difference)| Err(Fault::Remembers(difference)))
    }

    /// The first difference, with the index of its group. The group `apart` is the last, and its calls are sent alone.
    fn repeat(&self, session: &mut Session, apart: Option<usize>) -> Result<Option<(usize, Box<Difference>)>, Fault> {
        let first_entries = self.subject.setup.state.entries.iter();
        let mut state = Writes::from_iter(first_entries.map(|(key, value)| (key.clone(), Some(value.clone()))));
        for (index, group) in self.groups.iter().enumerate() {
            let line = group.calls.first().map_or(0, |call| call.line);
            session.read(group.moment, &group.calls)?;
            let difference = if apart == Some(index) || group.calls.len() == 1 {
                group.compare_apart(session)?
            } else {
                let effects = session.execute(group.moment, &group.calls).map_err(|fault| fault.at_line(line))?;
                group.compare_together(&effects, &state)
            };
            if difference.is_some() || apart == Some(index) {
                return Ok(difference.map(|difference| (index, Box::new(difference))));
            }
            state.extend(group.writes());
        }
        Ok(None)
    }
}

impl Group {
    fn writes(&self) -> Writes {
        self.outcomes.iter().flat_map(|outcome| outcome.writes.clone()).collect()
    }

    fn compare_apart(&self, session: &mut Session) -> Result<Option<Difference>, Fault> {
        for (call, first) in self.calls.iter().zip(&self.outcomes) {
            let second = session.execute_alone(self.moment, call)?;
            if second != *first {
                return Ok(Some(difference(call, first, second)));
            }
        }
        Ok(None)
    }

    /// Compares the results, and the state that the group leaves: a program may omit writes that cancel each other.
    fn compare_together(&self, effects: &Effects, before: &Writes) -> Option<Difference> {
        let expected = self.writes();
        let value = |writes: &Writes, key: &String| writes.get(key).or_else(|| before.get(key)).cloned().flatten();
        let wrong_key =
            expected.keys().chain(effects.writes.keys()).find(|key| value(&expected, key) != value(&effects.writes, key));
        let differ = |(first, second): (&Outcome, &Outcome)| {
            first.result != second.result || first.events != second.events || first.timers != second.timers
        };
        let wrong_result = self.outcomes.iter().zip(&effects.outcomes).position(differ);
        let writer = wrong_key.map(|key| self.outcomes.iter().rposition(|outcome| outcome.writes.contains_key(key)).unwrap_or(0));
        let index = wrong_result.or(writer)?;
        let second = Outcome { writes: effects.writes.clone(), ..effects.outcomes.get(index)?.clone() };
        let first = Outcome { writes: expected, ..self.outcomes.get(index)?.clone() };
        Some(difference(self.calls.get(index)?, &first, second))
    }
}

fn difference(call: &ScriptCall, first: &Outcome, second: Outcome) -> Difference {
    Difference { line: call.line, call: call.text.clone(), first: first.clone(), second }
}

fn split(mut calls: &[ScriptCall]) -> impl Iterator<Item = &[ScriptCall]> {
    GROUP_SIZES.into_iter().cycle().map_while(move |size| {
        let (group, rest) = calls.split_at(size.min(calls.len()));
        calls = rest;
        (!group.is_empty()).then_some(group)
    })
}

fn size(outcome: &Outcome) -> usize {
    let writes = outcome.writes.keys().chain(outcome.writes.values().flatten());
    let events = outcome.events.iter().flat_map(|event| [&event.topic, &event.text]);
    let timers = outcome.timers.keys().chain(outcome.timers.values().flatten().map(|timer| &timer.operation));
    let texts = writes.chain(events).chain(timers).map(String::as_str).chain([outcome.result.text()]);
    texts.map(|text| text.len().saturating_add(size_of::<String>())).sum()
}
