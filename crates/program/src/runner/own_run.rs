//! This replica's run of a round: its outcome in parts, and its description for the operator.

use crate::lines::{CallResult, Calls, Done, TimerChange, Writes};
use crate::rounds::Outcome;
use crate::worker::{ErrorLines, Run};
use pbft_crypto::Digest;
use pbft_message::round::{Failure, Part};
use pbft_message::{Genesis, Incident, codec};
use pbft_text::escape;
use std::sync::Arc;
use std::time::Duration;

/// A record is cut off after this many bytes. They hold an operation of the usual maximum size.
const MAX_RECORD_BYTES: usize = 4 << 20;

pub(super) struct OwnRun {
    pub round: u64,
    pub outcome: Result<Digest, Failure>,
    pub parts: Vec<(Digest, Part)>,
    pub time: Duration,
    pub finished_at: Duration,
    calls: Arc<Calls>,
    result: Result<Done, (Failure, String)>,
    output: ErrorLines,
}

impl OwnRun {
    pub fn new(round: u64, calls: Arc<Calls>, run: Run, members: &Genesis, now: Duration) -> Self {
        let (outcome, parts) = match &run.result {
            Ok(done) => {
                let bytes = codec::encode(&Outcome::of(done, &calls, &members.service));
                let parts = Part::split(round, &bytes, Part::max_bytes(&members.parameters));
                (parts.first().map(|(digest, _)| *digest).ok_or(Failure::Crashed), parts)
            }
            Err((failure, _)) => (Err(*failure), Vec::new()),
        };
        Self { round, outcome, parts, time: run.time, finished_at: now, calls, result: run.result, output: run.output }
    }

    /// Keeps the program's output so far, because the next job replaces it.
    pub fn keep_output(&mut self) {
        self.output = self.output.detached();
    }

    /// The text that `pbft service round` prints.
    pub fn describe(&self, incident: &Incident) -> String {
        let time = self.calls.time.map_or_else(|| "read".to_owned(), |time| format!("time {time}"));
        let mut lines =
            vec![incident.to_string(), format!("version {}, {time}, ran for {} ms", self.calls.version, self.time.as_millis())];
        let output = self.output.to_vec();
        if let Err((_, cause)) = &self.result {
            lines.push(format!("this replica has no outcome: {cause}"));
        }
        lines.extend(output.into_iter().map(|line| format!("output: {line}")));
        let done = self.result.as_ref().ok();
        for (index, call) in self.calls.calls.iter().enumerate() {
            lines.push(format!("call of {}: {}", call.caller(), escape(&call.operation)));
            let Some(done) = done else { continue };
            lines.extend(done.results.get(index).map(|result| describe_result(result.as_ref())));
            lines.extend(done.separate_writes.get(index).into_iter().flat_map(describe_writes));
            let events = done.events.iter().filter(|event| event.call == index);
            lines.extend(events.map(|event| format!("  event {}: {}", escape(&event.topic), escape(&event.text))));
            lines.extend(done.timers.iter().filter(|change| change.call == index).map(describe_timer));
        }
        lines.extend(done.into_iter().flat_map(|done| describe_writes(&done.writes)));
        let mut text = lines.join("\n");
        if text.len() > MAX_RECORD_BYTES {
            text.truncate(text.floor_char_boundary(MAX_RECORD_BYTES));
            text.push_str("\n(the rest was not recorded)");
        }
        text
    }
}

fn describe_result(result: Option<&CallResult>) -> String {
    match result {
        Some(CallResult::Ok(text)) => format!("  result: {}", escape(text)),
        Some(CallResult::Refused(reason)) => format!("  refused: {}", escape(reason)),
        None => "  not a read".to_owned(),
    }
}

fn describe_timer(TimerChange { name, timer, .. }: &TimerChange) -> String {
    match timer {
        Some(timer) => format!("  timer {} at {}: {}", escape(name), timer.time, escape(&timer.operation)),
        None => format!("  cancel timer {}", escape(name)),
    }
}

fn describe_writes(writes: &Writes) -> impl Iterator<Item = String> {
    writes.iter().map(|(key, value)| match value {
        Some(value) => format!("  put {} = {}", escape(key), escape(value)),
        None => format!("  delete {}", escape(key)),
    })
}
