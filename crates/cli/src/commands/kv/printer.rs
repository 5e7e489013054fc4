//! Prints a listing of any length in bounded memory, as text or as one JSON document.

use super::stream::Lines;
use pbft_client::command::client_home::run_until_interrupted;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{Format, failure_json, record_write_error};
use pbft_text::{escape_json, escape_lines};
use serde::Serialize;
use serde_json::Value;
use std::mem::take;
use std::time::Duration;
use tokio::time::timeout;

/// Output is held back up to this size, so that a short listing that fails prints nothing but the failure.
const HELD_BYTES: usize = 1 << 20;
/// After Ctrl-C, the reader has this long to take the end of the output.
const INTERRUPTED_PATIENCE: Duration = Duration::from_millis(500);

/// The output of one listing. Its JSON document has the list first, and then the other fields, among them `ok`.
pub struct Printer {
    format: Format,
    held: String,
    has_items: bool,
    has_printed: bool,
}

impl Printer {
    /// `list` is the name of the list in JSON.
    pub fn new(format: Format, list: &str) -> Self {
        let held = if format == Format::Json { format!("{{\"{list}\":[") } else { String::new() };
        Self { format, held, has_items: false, has_printed: false }
    }

    pub fn is_json(&self) -> bool {
        self.format == Format::Json
    }

    /// Whether no item or line has been added.
    pub const fn is_empty(&self) -> bool {
        !self.has_items
    }

    /// Adds an item to the JSON list.
    pub fn item(&mut self, item: &impl Serialize) {
        let text = match serde_json::to_string(item) {
            Ok(text) => text,
            Err(error) => return record_write_error(Err(error.into())),
        };
        if self.has_items {
            self.held.push(',');
        }
        self.held.push_str(&escape_json(&text));
        self.has_items = true;
    }

    /// Adds a line to the text.
    pub fn line(&mut self, line: &str) {
        self.held.push_str(&escape_lines(line));
        self.held.push('\n');
        self.has_items = true;
    }

    pub fn lines(&mut self, lines: Vec<String>) {
        for line in lines {
            self.line(&line);
        }
    }

    /// Prints the held output if there is enough of it. Returns `false` if standard output is closed or has failed.
    pub async fn send(&mut self) -> bool {
        match self.take_if_full() {
            Some(text) => Lines::verbatim(text).send().await,
            None => true,
        }
    }

    /// Prints the rest. `result` holds the other fields of the JSON document as an object.
    pub fn end(mut self, result: Result<Value, Failure>) -> ExitCode {
        let rest = self.rest(&result);
        let is_interrupted = result.as_ref().is_err_and(|failure| failure.exit == ExitCode::Interrupted);
        let patience = if is_interrupted { INTERRUPTED_PATIENCE } else { Duration::MAX };
        let printed = run_until_interrupted(async {
            let _ = timeout(patience, Lines::verbatim(rest).send()).await;
            Ok(())
        });
        result.and(printed).map_or_else(|failure| Format::Table.fail(&failure), |()| ExitCode::Yes)
    }

    fn take_if_full(&mut self) -> Option<String> {
        let is_full = self.held.len() >= HELD_BYTES;
        self.has_printed |= is_full;
        is_full.then(|| take(&mut self.held))
    }

    fn rest(&mut self, result: &Result<Value, Failure>) -> String {
        let is_withheld = result.is_err() && !self.has_printed;
        if !self.is_json() {
            return if is_withheld { String::new() } else { take(&mut self.held) };
        }
        let object = match result {
            Ok(fields) => fields.to_string(),
            Err(failure) => failure_json(failure).to_string(),
        };
        let object = escape_json(&object);
        if is_withheld {
            return format!("{object}\n");
        }
        format!("{}],{}\n", self.held, object.trim_start_matches('{'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Lists `count` items of a quarter of the limit. Returns the number of pieces printed before the end, and the document.
    fn list(count: usize, result: Result<Value, Failure>) -> (usize, Value) {
        let mut printer = Printer::new(Format::Json, "kvs");
        let mut pieces = Vec::new();
        for _ in 0..count {
            printer.item(&"x".repeat(HELD_BYTES / 4));
            pieces.extend(printer.take_if_full());
        }
        let document = pieces.concat() + &printer.rest(&result);
        (pieces.len(), serde_json::from_str(&document).unwrap())
    }

    #[test]
    fn a_long_list_leaves_in_pieces_that_form_one_document() {
        for (count, expected_pieces) in [(0, 0), (3, 0), (4, 1), (9, 2)] {
            let (pieces, document) = list(count, Ok(json!({ "ok": true, "more": false })));
            assert_eq!(pieces, expected_pieces);
            assert!(document == json!({ "ok": true, "more": false, "kvs": vec!["x".repeat(HELD_BYTES / 4); count] }));
        }
    }

    #[test]
    fn a_failure_replaces_a_short_list_and_ends_a_long_one() {
        let failure = || Failure::new(ExitCode::Refused, "Compacted", "gone");
        assert_eq!(list(3, Err(failure())).1, failure_json(&failure()));
        let (_, document) = list(5, Err(failure()));
        assert_eq!((&document["ok"], &document["error"]["code"]), (&json!(false), &json!("Compacted")));
        assert_eq!(document["kvs"].as_array().unwrap().len(), 5);
    }
}
