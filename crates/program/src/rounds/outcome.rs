//! The outcome of a round, in the form that replicas compare and the log holds.

use crate::limits::{encode_result, passed_limit};
use crate::lines::{Calls, Done, Writes};
use pbft_message::{Blob, ServiceParameters};
use pbft_services::kv::Timer;
use pbft_services::kv::program::Changes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// The outcome of each call.
    Separate(Vec<CallOutcome>),
    /// The results of several calls, and writes that belong to none of them.
    Shared(Vec<Blob>, Changes),
    /// The outcome passes a limit. A call that is alone gets this refusal.
    OverLimit(String),
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct CallOutcome {
    pub result: Blob,
    /// The writes, and then the timers under their reserved keys.
    pub changes: Changes,
    /// The topic and the text of each event.
    pub events: Vec<(String, String)>,
}

impl CallOutcome {
    /// The outcome of a call that has only a result.
    pub fn only(result: impl Into<Blob>) -> Self {
        Self { result: result.into(), ..Self::default() }
    }
}

impl Outcome {
    pub fn of(done: &Done, calls: &Calls, limits: &ServiceParameters) -> Self {
        if let Some(reason) = passed_limit(done, limits) {
            return Self::OverLimit(reason.to_owned());
        }
        let results = done.results.iter().map(|result| Blob::from(encode_result(result.as_ref())));
        let outcome = |(result, writes)| CallOutcome { result, changes: changes(writes), events: Vec::new() };
        if !done.separate_writes.is_empty() {
            let mut outcomes = Vec::from_iter(results.zip(&done.separate_writes).map(outcome));
            add_events_and_timers(&mut outcomes, done);
            Self::Separate(outcomes)
        } else if calls.time.is_none() || calls.calls.len() == 1 {
            Self::Separate(results.zip(std::iter::repeat(&done.writes)).map(outcome).collect())
        } else {
            Self::Shared(results.collect(), changes(&done.writes))
        }
    }
}

fn add_events_and_timers(outcomes: &mut [CallOutcome], done: &Done) {
    for event in &done.events {
        if let Some(outcome) = outcomes.get_mut(event.call) {
            outcome.events.push((event.topic.clone(), event.text.clone()));
        }
    }
    // A call's last change of a timer counts.
    let timers = BTreeMap::from_iter(done.timers.iter().map(|change| ((change.call, &change.name), &change.timer)));
    for ((call, name), timer) in timers {
        if let Some(outcome) = outcomes.get_mut(call) {
            outcome.changes.push((Timer::key(name).into(), timer.as_ref().map(|timer| timer.encode().into())));
        }
    }
}

fn changes(writes: &Writes) -> Changes {
    writes.iter().map(|(key, value)| (key.as_bytes().into(), value.as_ref().map(|value| value.as_bytes().into()))).collect()
}
