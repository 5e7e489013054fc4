//! The limits on a program's outcome, and the results that clients get. Refusals are replicated results, so their texts never change.

use crate::lines::{CallResult, Done, MAX_TEXT_BYTES, MAX_WRITES};
use pbft_message::ServiceParameters;
use pbft_message::call::refusal;
pub(crate) use pbft_services::kv::program::ENTRY_OVERHEAD_BYTES;

pub(crate) const OVER_QUOTA: &str = "the state would exceed its quota";
const NOT_A_READ: &str = "the operation is not a read";
const OUTCOME_TOO_LARGE: &str = "the result and the writes are too large";
const BAD_KEY: &str = "a key is empty or too long";
const VALUE_TOO_LONG: &str = "a value is too long";

/// The refusal for the first limit on sizes that an outcome passes.
pub(crate) fn passed_limit(done: &Done, limits: &ServiceParameters) -> Option<&'static str> {
    let results = done.results.iter().flatten().map(|result| result.text().len());
    // A topic and a timer's name count as keys.
    let events = done.events.iter().map(|event| (&event.topic, Some(&event.text)));
    let timers = done.timers.iter().map(|change| (&change.name, change.timer.as_ref().map(|timer| &timer.operation)));
    let entries = done.all_writes().map(|(key, value)| (key, value.as_ref())).chain(events).chain(timers);
    let keys = entries.clone().map(|(key, _)| key.len());
    let values = entries.filter_map(|(_, value)| value.map(String::len));
    let bytes: usize = results.chain(keys.clone()).chain(values.clone()).sum();
    // This comes first, so that the refusal is the same whether the program or the replica notices it.
    if done.too_large || bytes > MAX_TEXT_BYTES || keys.clone().count() > MAX_WRITES {
        Some(OUTCOME_TOO_LARGE)
    } else if keys.clone().min() == Some(0) || keys.max() > Some(limits.max_key_bytes) {
        Some(BAD_KEY)
    } else if values.max() > Some(limits.max_value_bytes) {
        Some(VALUE_TOO_LONG)
    } else {
        None
    }
}

/// A result as the client gets it.
pub(crate) fn encode_result(result: Option<&CallResult>) -> Vec<u8> {
    match result {
        Some(CallResult::Ok(text)) => text.as_bytes().to_vec(),
        Some(CallResult::Refused(reason)) => refusal(reason),
        None => refusal(NOT_A_READ),
    }
}
