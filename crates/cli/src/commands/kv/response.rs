//! Formats the results of commands for `pbft request status`.

use super::access_json::{joint_json, version_json};
use super::errors::COMPARE_FAILED;
use super::register_text::entry_json;
use super::registered_versions::{OlderVersion, versions_before};
use super::store_1;
use super::text::{EntryJson, lease_hex};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use pbft_services::kv::{ActionResult, Entry, KvResult, Response, ResponseBody, StoreError, TimedHistory};
use serde_json::{Value, json};

/// Decodes the result of a command, or returns `None` for any other bytes.
fn decode(bytes: &[u8]) -> Option<Result<Response, StoreError>> {
    Some(Response::decode(bytes)).filter(|result| !bytes.is_empty() && *result != Err(StoreError::Unsupported))
}

/// Whether the response is that of a transaction whose conditions did not hold.
fn is_failed_transaction(response: &Response) -> bool {
    let ResponseBody::Actions(results) = &response.body else { return false };
    matches!(results.first(), Some(ActionResult::Transaction { succeeded: false, .. }))
}

fn response_json(Response { revision, body }: &Response) -> Value {
    match body {
        ResponseBody::Actions(results) => match results.as_slice() {
            [ActionResult::Transaction { succeeded, .. }, rest @ ..] => {
                let results: Vec<Value> = rest.iter().map(action_json).collect();
                json!({ "op": "txn", "revision": revision, "succeeded": succeeded, "results": results })
            }
            other => other.first().map(action_json).unwrap_or_default(),
        },
        ResponseBody::Lease(lease) => {
            json!({ "op": "lease", "revision": revision, "lease": lease_hex(lease.id), "ttl": lease.ttl })
        }
        ResponseBody::Leases(ids) => {
            json!({ "op": "leases", "revision": revision, "leases": ids.iter().copied().map(lease_hex).collect::<Vec<_>>() })
        }
        ResponseBody::Status { .. } => json!({ "op": "status", "revision": revision }),
        ResponseBody::History(page) => history_json(&page.clone().into(), *revision),
        ResponseBody::TimedHistory(history) => history_json(history, *revision),
        ResponseBody::PurgedHistory(history) => {
            let versions: Vec<Value> = versions_before(u64::MAX, &[], Some(history)).iter().map(OlderVersion::json).collect();
            json!({ "op": "purged_history", "revision": revision, "versions": versions, "more": history.page.more })
        }
        ResponseBody::JointWrite(write) => json!({ "op": "joint_write", "revision": revision, "joint_write": joint_json(write) }),
        ResponseBody::Register(page) => {
            let entries: Vec<Value> = page.entries.iter().map(entry_json).collect();
            json!({ "op": "register", "revision": revision, "entries": entries, "more": page.next.is_some() })
        }
        _ => json!({ "op": "done", "revision": revision }),
    }
}

fn history_json(history: &TimedHistory, revision: u64) -> Value {
    let versions: Vec<Value> = history.versions().map(version_json).collect();
    let page = &history.page;
    json!({ "op": "history", "revision": revision, "versions": versions, "more": page.more, "compacted": page.compacted })
}

/// The results of a nested transaction follow its own entry, which says how many there are.
fn action_json(result: &ActionResult) -> Value {
    let list = |entries: &[Entry]| entries.iter().map(EntryJson::from).collect::<Vec<_>>();
    match result {
        ActionResult::Range(read) => {
            json!({ "op": "range", "revision": read.revision, "kvs": list(&read.entries), "count": read.count, "more": read.more })
        }
        ActionResult::Put { revision, .. } => json!({ "op": "put", "revision": revision }),
        ActionResult::Delete { revision, deleted, .. } => json!({ "op": "delete", "revision": revision, "deleted": deleted }),
        ActionResult::Transaction { succeeded, actions } => json!({ "op": "txn", "succeeded": succeeded, "actions": actions }),
        _ => Value::Null,
    }
}

/// Converts an encoded result to JSON, falling back to base64 if it is not a key-value result.
pub fn result_json(bytes: &[u8]) -> Value {
    store_1::result_json(bytes).unwrap_or_else(|| command_result_json(bytes))
}

/// Like [`result_json`], for the result of a command. A few of those are also valid results of an operation.
pub fn command_result_json(bytes: &[u8]) -> Value {
    match decode(bytes) {
        Some(Ok(response)) => response_json(&response),
        Some(Err(error)) => json!({ "error": { "code": error.name(), "message": error.to_string() } }),
        None => json!({ "base64": BASE64.encode(bytes) }),
    }
}

/// The error code and message, if the encoded result is an error or a failed comparison.
pub fn failure_reason(result: &[u8]) -> Option<(&'static str, String)> {
    if let Ok(result) = KvResult::decode(result) {
        return store_1::failure_reason(&result);
    }
    match decode(result)? {
        Ok(response) => is_failed_transaction(&response).then(|| (COMPARE_FAILED.code, COMPARE_FAILED.message.to_owned())),
        Err(error) => Some((error.name(), error.to_string())),
    }
}
