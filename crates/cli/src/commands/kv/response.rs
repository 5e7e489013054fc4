//! Formats the results of store version 2 commands for `pbft request status`.

use super::text::{EntryJson, lease_hex};
use pbft_services::kv::{ActionResult, Entry, Response, ResponseBody, StoreError};
use serde_json::{Value, json};

/// Decodes the result of a command, or returns `None` for any other bytes.
pub fn decode(bytes: &[u8]) -> Option<Result<Response, StoreError>> {
    Some(Response::decode(bytes)).filter(|result| !bytes.is_empty() && *result != Err(StoreError::Unsupported))
}

/// Whether the response is that of a transaction whose conditions did not hold.
pub fn is_failed_transaction(response: &Response) -> bool {
    let ResponseBody::Actions(results) = &response.body else { return false };
    matches!(results.first(), Some(ActionResult::Transaction { succeeded: false, .. }))
}

pub fn response_json(Response { revision, body }: &Response) -> Value {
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
        _ => json!({ "op": "done", "revision": revision }),
    }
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
