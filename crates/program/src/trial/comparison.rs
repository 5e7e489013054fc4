//! Runs a file of calls in the different ways in which two correct replicas might, and finds the first call whose outcomes differ.

use super::report::{Difference, Fault, Outcome};
use super::script::ScriptCall;
use super::session::{Effects, Session, has_failed};
use super::supervised::Subject;
use crate::environment::Environment;
use crate::lines::{CallResult, Writes};
use std::time::Duration;

/// Maximum number of processes in the first run. Each starts without the variables of the one before.
const MAX_PROCESSES: usize = 16;
/// The sizes of the second run's groups, which repeat.
const GROUP_SIZES: [usize; 5] = [2, 1, 4, 8, 32];
/// Enough for a clock that counts whole seconds to advance.
const PAUSE: Duration = Duration::from_secs(1);
const MAX_KEPT_MEBIBYTES: usize = 256;

/// Calls that have the same agreed time, with their outcomes in the first run.
struct Group<'a> {
    calls: &'a [ScriptCall],
    outcomes: Vec<Outcome>,
}

/// The first run, against which the later ones are compared.
pub(super) struct Baseline<'a> {
    subject: &'a Subject,
    groups: Vec<Group<'a>>,
}

impl<'a> Baseline<'a> {
    /// Sends each call alone, to a program without a cache that is often started anew.
    pub fn record(subject: &'a Subject, calls: &'a [ScriptCall]) -> Result<Self, Fault> {
        let calls_per_process = calls.len().div_ceil(MAX_PROCESSES);
        let mut session = Session::start(subject)?;
        session.always_forgets = true;
        let mut groups = Vec::new();
        let mut positions = 0..calls.len();
        let mut kept_bytes = 0_usize;
        for (round, calls) in (1..).zip(split(calls)) {
            let mut outcomes = Vec::new();
            for (call, position) in calls.iter().zip(&mut positions) {
                if position > 0 && position.is_multiple_of(calls_per_process) {
                    session.restart()?;
                }
                let outcome = session.execute_alone(round, call)?;
                if has_failed(&outcome.result) {
                    return Err(session.explain_failure().at_line(call.line));
                }
                kept_bytes = kept_bytes.saturating_add(size(&outcome));
                if kept_bytes > MAX_KEPT_MEBIBYTES << 20 {
                    return Err(Fault::TooMuch(MAX_KEPT_MEBIBYTES));
                }
                outcomes.push(outcome);
            }
            groups.push(Group { calls, outcomes });
        }
        Ok(Self { subject, groups })
    }

    /// The reasons of the calls that were refused.
    pub fn refusals(&self) -> Vec<&str> {
        let results = self.groups.iter().flat_map(|group| &group.outcomes).map(|outcome| &outcome.result);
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

    /// Runs the calls twice in one process, and empties the state in between, as a state transfer might.
    pub fn check_forgetting(&self) -> Result<(), Fault> {
        let mut session = Session::start(self.subject)?;
        if let Some((_, difference)) = self.repeat(&mut session, None)? {
            return Err(Fault::Differs(difference));
        }
        session.empty_state();
        self.repeat(&mut session, None)?.map_or(Ok(()), |(_, difference)| Err(Fault::Remembers(difference)))
    }

    /// The first difference, with the index of its group. The group `apart` is the last, and its calls are sent alone.
    fn repeat(&self, session: &mut Session, apart: Option<usize>) -> Result<Option<(usize, Box<Difference>)>, Fault> {
        let mut state = Writes::new();
        for (round, (index, group)) in (1..).zip(self.groups.iter().enumerate()) {
            let line = group.calls.first().map_or(0, |call| call.line);
            session.read(group.calls)?;
            let difference = if apart == Some(index) || group.calls.len() == 1 {
                group.compare_apart(session, round)?
            } else {
                let effects = session.execute(round, group.calls).map_err(|fault| fault.at_line(line))?;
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

impl Group<'_> {
    fn writes(&self) -> Writes {
        self.outcomes.iter().flat_map(|outcome| outcome.writes.clone()).collect()
    }

    fn compare_apart(&self, session: &mut Session, round: u64) -> Result<Option<Difference>, Fault> {
        for (call, first) in self.calls.iter().zip(&self.outcomes) {
            let second = session.execute_alone(round, call)?;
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
        let wrong_result = self.outcomes.iter().zip(&effects.results).position(|(first, second)| first.result != *second);
        let writer = wrong_key.map(|key| self.outcomes.iter().rposition(|outcome| outcome.writes.contains_key(key)).unwrap_or(0));
        let index = wrong_result.or(writer)?;
        let second = Outcome { result: effects.results.get(index)?.clone(), writes: effects.writes.clone() };
        let first = Outcome { result: self.outcomes.get(index)?.result.clone(), writes: expected };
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
    let texts = outcome.writes.keys().chain(outcome.writes.values().flatten()).map(String::as_str).chain([outcome.result.text()]);
    texts.map(|text| text.len().saturating_add(size_of::<String>())).sum()
}
