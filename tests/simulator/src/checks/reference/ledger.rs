//! The reference model of a service program: it runs the ledger's calls one at a time on a plain map, without the adapter (R40).

use crate::checks::invariant::Invariant;
use crate::checks::verdict::Verdict;
use crate::program::{Ledger, MAX_KEY_BYTES, MAX_RESULT_BYTES, MAX_VALUE_BYTES, QUOTA_BYTES, Writes};
use pbft_message::SequenceNumber;
use pbft_message::call::{RESULT_TOO_LARGE, as_read_only, refusal};
use pbft_program::lines::CallResult;
use pbft_protocol::service::Context;
use std::collections::BTreeMap;

type Entries = BTreeMap<String, String>;

pub struct LedgerModel {
    entries: Entries,
    /// The entries after each sequence number.
    states: Vec<Entries>,
    verdict: Verdict,
}

impl LedgerModel {
    pub fn new(verdict: Verdict) -> Self {
        Self { entries: Entries::new(), states: vec![Entries::new()], verdict }
    }

    pub fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        let read_only = as_read_only(operation);
        let Ok(text) = str::from_utf8(read_only.unwrap_or(operation)) else { return refusal("the operation is not UTF-8") };
        if read_only.is_some() {
            return read(&self.entries, text);
        }
        let mut ledger = Ledger::new(&self.entries);
        let result = ledger.execute(context.time, &context.client.to_string(), text).expect("the model has the whole state");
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

    pub fn end_batch(&mut self) {
        self.verdict.expect(Ledger::new(&self.entries).is_balanced(), Invariant::Linearizable, || {
            format!("the balances do not add up after batch {}", self.states.len())
        });
        self.states.push(self.entries.clone());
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

/// The adapter's refusal. The texts are repeated here, because they are replicated results and must never change.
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
