//! Shows the operations of store version 1 and their results, as receipts and the replicas' caches hold them.

use super::errors::{COMPARE_FAILED, MISMATCH};
use super::phrases::{deletion_text, entries_text, entry_text, keys_text, list, refusal, symbol};
use super::text::{EntryJson, StepJson, quote};
use pbft_services::kv::{Compare, Expected, KvError, KvResult, Operation, Step, StepResult, StoreError, Target};
use serde_json::{Value, json};

/// The error code and message, if the result is an error or a failed comparison.
pub fn failure_reason(result: &KvResult) -> Option<(&'static str, String)> {
    let no = match result {
        KvResult::Error(error) => return Some((error_name(error), error_message(error))),
        KvResult::CompareAndSwap { swapped: false, .. } => MISMATCH,
        KvResult::Transaction { succeeded: false, .. } => COMPARE_FAILED,
        _ => return None,
    };
    Some((no.code, no.message.to_owned()))
}

fn error_name(error: &KvError) -> &'static str {
    if *error == KvError::Malformed { "Malformed" } else { StoreError::from(error.clone()).name() }
}

/// A denial is sent as an exceeded limit, but should not read like one.
fn error_message(error: &KvError) -> String {
    error.denial().map_or_else(|| error.to_string(), |denial| denial.to_string())
}

pub fn result_json(result: &[u8]) -> Option<Value> {
    let step_json = |step: StepResult| {
        let is_get = matches!(step, StepResult::Get { .. });
        json!(StepJson::new(&step.into(), is_get))
    };
    Some(match KvResult::decode(result).ok()? {
        KvResult::Step(step) => step_json(step),
        KvResult::CompareAndSwap { revision, swapped, current } => {
            json!({ "op": "cas", "revision": revision, "swapped": swapped, "current": current.as_ref().map(EntryJson::from) })
        }
        KvResult::Transaction { revision, succeeded, results } => {
            let results: Vec<Value> = results.into_iter().map(step_json).collect();
            json!({ "op": "txn", "revision": revision, "succeeded": succeeded, "results": results })
        }
        KvResult::Error(error) => json!({ "error": { "code": error_name(&error), "message": error_message(&error) } }),
    })
}

/// Describes an operation and its result, in one line each.
pub fn describe(operation: &[u8], result: &[u8]) -> Option<(String, String)> {
    Some((operation_text(&Operation::decode(operation).ok()?), result_text(&KvResult::decode(result).ok()?)))
}

fn operation_text(operation: &Operation) -> String {
    match operation {
        Operation::Step(step) => step_text(step),
        Operation::CompareAndSwap { key, expected, value } => {
            let condition = match expected {
                Expected::Absent => "it does not exist".to_owned(),
                Expected::Value(value) => format!("its value is {}", quote(value)),
                Expected::ModRevision(revision) => format!("it last changed at revision {revision}"),
            };
            format!("put {} = {} if {condition}", quote(key), quote(value))
        }
        Operation::Transaction { compare, success, failure } => {
            format!("if {} then {} else {}", list(compare, compare_text), list(success, step_text), list(failure, step_text))
        }
    }
}

fn step_text(step: &Step) -> String {
    match step {
        Step::Put { key, value } => format!("put {} = {}", quote(key), quote(value)),
        Step::Get { key } => format!("get {}", quote(key)),
        Step::Delete { key } => format!("delete {}", quote(key)),
        Step::Range { start, end, .. } => format!("get {}", keys_text(start, end)),
    }
}

fn compare_text(Compare { key, relation, target }: &Compare) -> String {
    let (field, operand) = match target {
        Target::Version(number) => ("version", number.to_string()),
        Target::CreateRevision(number) => ("create_revision", number.to_string()),
        Target::ModRevision(number) => ("mod_revision", number.to_string()),
        Target::Value(value) => ("value", quote(value)),
    };
    format!("{field} of {} {} {operand}", quote(key), symbol(*relation))
}

fn result_text(result: &KvResult) -> String {
    match result {
        KvResult::Step(step) => step_result_text(step),
        KvResult::CompareAndSwap { revision, swapped: true, .. } => format!("written at revision {revision}"),
        KvResult::CompareAndSwap { revision, .. } => format!("not written: the condition did not hold at revision {revision}"),
        KvResult::Transaction { succeeded, results, .. } => {
            format!("the comparisons {}: {}", if *succeeded { "held" } else { "failed" }, list(results, step_result_text))
        }
        KvResult::Error(error) => refusal(error_message(error)),
    }
}

fn step_result_text(result: &StepResult) -> String {
    match result {
        StepResult::Put { revision, .. } => format!("written at revision {revision}"),
        StepResult::Get { revision, entry: Some(entry) } => format!("{} at revision {revision}", entry_text(entry)),
        StepResult::Get { revision, entry: None } => format!("the key did not exist at revision {revision}"),
        StepResult::Delete { revision, deleted } => deletion_text(*revision, *deleted),
        StepResult::Range { revision, entries, more } => entries_text(*revision, entries, *more),
    }
}
