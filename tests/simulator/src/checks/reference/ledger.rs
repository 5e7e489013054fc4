//! The reference model of a service program (R40).
//!
//! A copy of the service, which has no program, follows the log and says when each request ends. The model then runs the request's
//! calls one at a time on a plain map. So each result is right, no call runs twice, and only a call that misbehaves is refused.

use crate::checks::invariant::Invariant;
use crate::checks::verdict::Verdict;
use crate::program::{Ledger, LedgerProgram, MAX_KEY_BYTES, MAX_RESULT_BYTES, MAX_VALUE_BYTES, QUOTA_BYTES, Writes};
use pbft_crypto::Digest;
use pbft_message::call::{BUSY, OUTCOMES_DIFFER, RESULT_TOO_LARGE, as_read_only, refusal, refusal_text};
use pbft_message::round::Report;
use pbft_message::{Blob, Blobs, ClientId, Configuration, Request, SequenceNumber, Timestamp};
use pbft_program::ProgramService;
use pbft_program::lines::CallResult;
use pbft_protocol::service::{Capabilities, Clock, ClockReading, Context, Quota, Rounds, Service};
use std::collections::BTreeMap;
use std::sync::Arc;

type Entries = BTreeMap<String, String>;
/// A request's client and timestamp.
pub type RequestId = (ClientId, Timestamp);

pub struct LedgerModel {
    service: ProgramService,
    configuration: Arc<Configuration>,
    queued: BTreeMap<RequestId, Blobs>,
    /// The entries after the requests that have ended.
    entries: Entries,
    /// The last time that a call has seen.
    time: u64,
    /// The service's entries after each sequence number.
    states: Vec<Entries>,
    verdict: Verdict,
}

impl LedgerModel {
    pub fn new(configuration: &Arc<Configuration>, verdict: Verdict) -> Self {
        let mut service = LedgerProgram::default().service(configuration.genesis());
        service.set_quota(QUOTA_BYTES as u64);
        Self {
            service,
            configuration: configuration.clone(),
            queued: BTreeMap::new(),
            entries: Entries::new(),
            time: 0,
            states: vec![Entries::new()],
            verdict,
        }
    }

    fn clock(&mut self) -> &mut dyn Clock {
        self.service.as_clock_mut().expect("the cluster starts with rounds")
    }

    pub fn begin_batch(&mut self, sequence: SequenceNumber, clock: u64, agreed: u64) {
        self.clock().observe_clock(ClockReading::Proposal { sequence, clock, agreed });
    }

    pub fn is_queued(&self, id: RequestId) -> bool {
        self.queued.contains_key(&id)
    }

    /// Returns the results of a request, or none if it is queued.
    pub fn execute(&mut self, context: &Context, request: &Request, digest: Digest) -> Vec<Blob> {
        if self.service.queue(request, digest) {
            self.queued.insert((request.client, request.timestamp), request.operations.clone());
            return Vec::new();
        }
        request.operations.each().map(|operation| self.service.execute(context, operation).into()).collect()
    }

    pub fn execute_report(&mut self, request: &Request, reading: Option<ClockReading>, certified: Option<u64>, time: u64) {
        reading.into_iter().for_each(|reading| self.clock().observe_clock(reading));
        certified.into_iter().for_each(|certified| self.clock().advance_clock(certified, time));
        let report = request.operations.each().next().and_then(Report::decode);
        if let Some((replica, report)) = self.configuration.replica_with(request.client.0).zip(report) {
            self.service.handle_report(replica, report);
        }
    }

    /// Checks and returns the results that queued requests have got.
    pub fn end_batch(&mut self, sequence: SequenceNumber, time: u64) -> Vec<(RequestId, Vec<Blob>)> {
        let mut ended = Vec::new();
        for finished in self.service.end_batch(sequence, time) {
            let id = (finished.client, finished.timestamp);
            let Some(operations) = self.queued.remove(&id) else {
                self.verdict.fail(Invariant::ExecutedOnceInOrder, || format!("request {} of {} ends twice", id.1.0, id.0));
                continue;
            };
            let results = finished.results.parts();
            let mut has_hung = false;
            for (index, operation) in operations.each().enumerate() {
                let result = results.get(index).map_or(&[][..], |result| result);
                // A request that has used up its time loses its other calls.
                let is_right = (has_hung && refusal_text(result) == Some(BUSY)) || self.run(id.0, operation, result) == result;
                self.verdict.expect(is_right, Invariant::AnswersAreRight, || {
                    format!(
                        "`{:.40}` gets `{:.60}` at {sequence}",
                        operation.escape_ascii().to_string(),
                        result.escape_ascii().to_string()
                    )
                });
                has_hung |= operation == b"hang";
            }
            ended.push((id, results));
        }
        ended
    }

    /// Runs a call, and returns its right result. If several results are right, it picks the `actual` one.
    fn run(&mut self, client: ClientId, operation: &[u8], actual: &[u8]) -> Vec<u8> {
        let read_only = as_read_only(operation);
        let Ok(text) = str::from_utf8(read_only.unwrap_or(operation)) else { return refusal("the operation is not UTF-8") };
        if read_only.is_some() {
            return read(&self.entries, text);
        }
        let text = match (text, str::from_utf8(actual)) {
            ("hang", _) => return refusal("the call took too long"),
            ("crash", _) => return refusal("the program crashed on this call"),
            ("coin", Ok(side @ ("0" | "1"))) => format!("toss {side}"),
            ("coin" | "dice", _) => return refusal(OUTCOMES_DIFFER),
            ("time", Ok(time)) => {
                self.time = self.time.max(time.parse().unwrap_or(0));
                text.to_owned()
            }
            _ => text.to_owned(),
        };
        let mut ledger = Ledger::new(&self.entries);
        let result = ledger.execute(self.time, &client.to_string(), &text).expect("the model has the whole state");
        let writes = ledger.writes;
        if let Some(reason) = passed_limit(&result, &writes) {
            return refusal(reason);
        }
        for (key, value) in writes {
            match value {
                Some(value) => self.entries.insert(key, value),
                None => self.entries.remove(&key),
            };
        }
        encode(result)
    }

    /// Checks and records the service's entries after a sequence number.
    pub fn record_state(&mut self) {
        let state = Entries::from_iter(self.service.entries().expect("the model's chunks are in memory"));
        // A queued request may have run in part.
        let is_right = Ledger::new(&state).is_balanced() && (!self.queued.is_empty() || state == self.entries);
        self.verdict
            .expect(is_right, Invariant::Linearizable, || format!("the entries are wrong after batch {}", self.states.len()));
        self.states.push(state);
    }

    /// Whether a read gives `result` after batch `floor` or a later one.
    pub fn held_since(&self, floor: SequenceNumber, operation: &str, result: &[u8]) -> bool {
        self.states[floor.0 as usize..].iter().any(|entries| read(entries, operation) == result)
    }

    pub fn is_state_at(&self, sequence: SequenceNumber, entries: Vec<(String, String)>) -> bool {
        self.states[sequence.0 as usize].clone().into_iter().eq(entries)
    }
}

fn read(entries: &Entries, operation: &str) -> Vec<u8> {
    let result = Ledger::new(entries).read(operation).expect("the model has the whole state");
    result.map_or_else(|| refusal("the operation is not a read"), encode)
}

/// The refusal for a limit. The texts are repeated here, because they are replicated results and must never change.
fn passed_limit(result: &CallResult, writes: &Writes) -> Option<&'static str> {
    let longest_key = writes.keys().map(String::len).max().unwrap_or(0);
    let longest_value = writes.values().flatten().map(String::len).max().unwrap_or(0);
    let limits = [
        (longest_key > MAX_KEY_BYTES, "a key is empty or too long"),
        (longest_value > MAX_VALUE_BYTES, "a value is too long"),
        (result.text().len() > MAX_RESULT_BYTES, RESULT_TOO_LARGE),
        (longest_value > QUOTA_BYTES, "the state would exceed its quota"),
    ];
    limits.into_iter().find_map(|(is_passed, reason)| is_passed.then_some(reason))
}

fn encode(result: CallResult) -> Vec<u8> {
    match result {
        CallResult::Ok(text) => text.into_bytes(),
        CallResult::Refused(reason) => refusal(&reason),
    }
}
