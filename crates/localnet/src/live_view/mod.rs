//! The live view: a page in the browser that shows a cluster and, on a devnet, controls it.
//!
//! `monitor` publishes JSON lines to the `hub`, and `server` streams them to the page. A devnet publishes its trace to the same
//! hub, and adds closures: a [`monitor::Supervisor`] for its own knowledge, and [`server::Controls`] for the page's actions.

#![allow(missing_docs, reason = "an internal library")]

mod assets;
pub mod hub;
pub mod monitor;
pub mod server;
pub mod summary;

use pbft_text::escape;
use serde_json::Value;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

/// The wall clock, in microseconds since 1970.
pub fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX))
}

/// Locks a mutex, even a poisoned one.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Shortens text of unknown length, such as a key or a replica's claim.
pub fn shorten(text: &str, characters: usize) -> String {
    let mut short: String = text.chars().take(characters).collect();
    if short.len() < text.len() {
        short.push('…');
    }
    short
}

/// Escapes every string in a document for the page. A browser obeys direction controls even in a text node.
fn escape_strings(document: &mut Value) {
    match document {
        Value::String(text) => *text = escape(text),
        Value::Array(items) => items.iter_mut().for_each(escape_strings),
        Value::Object(fields) => fields.values_mut().for_each(escape_strings),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn strings_are_escaped_at_every_depth() {
        let mut document = json!({ "name": "a\u{202e}b", "rows": [{ "text": "é\u{200b}\n", "id": 1 }] });
        escape_strings(&mut document);
        assert_eq!(document, json!({ "name": r"a\u{202e}b", "rows": [{ "text": r"é\u{200b}\n", "id": 1 }] }));
    }
}
