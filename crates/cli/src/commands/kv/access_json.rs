//! Formats ranges, guards, versions and joint writes as JSON.

use super::describe::proposed_text;
use super::text::{EntryJson, KeyJson, lease_hex, time_text};
use pbft_services::kv::{Guard, Interval, JointState, JointWrite, KeyVersion, SealedRange};
use serde_json::{Value, json};

pub fn interval_json(keys: &Interval) -> Value {
    json!({ "start": KeyJson::from(&*keys.start), "end": keys.end.as_deref().map(KeyJson::from) })
}

pub fn guard_json(guard: &Guard) -> Value {
    json!({ "range": interval_json(&guard.keys), "accounts": guard.accounts, "approvals": guard.threshold })
}

pub fn version_json((KeyVersion { revision, entry, author }, time): (&KeyVersion, Option<u64>)) -> Value {
    let kind = if entry.is_some() { "put" } else { "delete" };
    json!({ "revision": revision, "type": kind, "kv": entry.as_ref().map(EntryJson::from), "author": author, "time": time.map(time_text) })
}

pub fn joint_json(write: &JointWrite) -> Value {
    let (state, ttl) = match write.state {
        JointState::Pending { ttl } => ("pending", Some(ttl)),
        JointState::Ran { succeeded } => (if succeeded { "succeeded" } else { "failed" }, None),
    };
    json!({
        "id": lease_hex(write.id),
        "digest": write.digest,
        "state": state,
        "ttl": ttl,
        "author": write.author,
        "transaction": proposed_text(&write.transaction),
        "guards": write.guards.iter().map(guard_json).collect::<Vec<Value>>(),
    })
}

pub fn sealed_range_json(SealedRange { keys, secret, contact }: &SealedRange) -> Value {
    json!({ "keys": interval_json(keys), "secret": secret.to_string(), "contact": contact })
}
