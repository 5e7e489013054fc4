//! The limits on a program's outcome, and the adapter's own refusals. Their texts are replicated results, so they never change.

use crate::lines::{Done, MAX_TEXT_BYTES, MAX_WRITES};
use pbft_message::ServiceParameters;

pub(crate) const NOT_UTF8: &str = "the operation is not UTF-8";
pub(crate) const NOT_A_READ: &str = "the operation is not a read";
pub(crate) const OVER_QUOTA: &str = "the state would exceed its quota";
const OUTCOME_TOO_LARGE: &str = "the result and the writes are too large";
const BAD_KEY: &str = "a key is empty or too long";
const VALUE_TOO_LONG: &str = "a value is too long";

/// The refusal for the first limit on sizes that an outcome passes.
pub(crate) fn passed_limit(done: &Done, limits: &ServiceParameters) -> Option<&'static str> {
    let results = done.results.iter().flatten().map(|result| result.text().len());
    let keys = done.writes.keys().map(String::len);
    let values = done.writes.values().flatten().map(String::len);
    let bytes: usize = results.chain(keys.clone()).chain(values.clone()).sum();
    // This comes first, so that the refusal is the same whether the program or the replica notices it.
    if done.too_large || bytes > MAX_TEXT_BYTES || done.writes.len() > MAX_WRITES {
        Some(OUTCOME_TOO_LARGE)
    } else if done.writes.contains_key("") || keys.max() > Some(limits.max_key_bytes) {
        Some(BAD_KEY)
    } else if values.max() > Some(limits.max_value_bytes) {
        Some(VALUE_TOO_LONG)
    } else {
        None
    }
}
