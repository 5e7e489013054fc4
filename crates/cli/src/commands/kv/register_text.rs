//! Formats the entries of the register as text and as JSON.

use super::text::{KeyJson, author_text, quote, time_text};
use pbft_admin::ceremony::{Names, with_name};
use pbft_admin::changes::{amendment_text, edit_text};
use pbft_message::{AccessEvent, Change, ClientId, HandOff};
use pbft_services::kv::{ApprovedAction, ChangedKey, JointRecord, RecordedVersion, RegisterEntry};
use serde_json::{Value, json};

/// A heading, and a line for each fact.
pub fn entry_lines(entry: &RegisterEntry, names: &Names) -> Vec<String> {
    let key = |key: &ClientId| with_name(key, names.of_key(key.0).as_deref());
    let keys = |keys: &[ClientId]| keys.iter().map(key).collect::<Vec<String>>().join(", ");
    let (title, facts) = match &entry.action {
        ApprovedAction::JointWrite(write) => {
            let mut facts = vec![
                format!("proposed by {}", author_text(&write.author)),
                format!("approving keys: {}", keys(&write.approving_keys)),
            ];
            facts.extend((!write.succeeded).then(|| "a comparison failed, so its `failure` operations ran".to_owned()));
            facts.extend(write.keys.iter().map(changed_key_text));
            (format!("joint write {}, at revision {}", write.digest, entry.revision), facts)
        }
        ApprovedAction::Policy(policy) => {
            let mut facts =
                vec![format!("submitted by {}", key(&policy.submitter)), format!("approved by {}", keys(&policy.approvers))];
            facts.push(format!("replaced the policy with the digest {}", policy.replaced));
            facts.extend(policy.edits.iter().map(edit_text));
            facts.extend(policy.edits.is_empty().then(|| "its edits were too large to keep".to_owned()));
            (format!("revision {} of the policy, by proposal {}", policy.revision, policy.digest), facts)
        }
        ApprovedAction::Configuration(record) => {
            let Change { cluster, configuration, amendment, .. } = &record.change;
            let facts = vec![
                format!("submitted by {}", key(&record.submitter)),
                format!("approved by {}", keys(&record.approvers)),
                format!("replaced the configuration with the digest {configuration}"),
                names.annotate(&amendment_text(amendment)),
            ];
            (
                format!(
                    "epoch {} of cluster {}, by proposal {}",
                    new_epoch(&record.change),
                    cluster.short(),
                    record.change.digest()
                ),
                facts,
            )
        }
        other => (format!("{other:?}"), Vec::new()),
    };
    let heading = format!("entry {}, {}: {title}", entry.number, time_text(entry.time));
    std::iter::once(heading).chain(facts.into_iter().map(|fact| format!("  {fact}"))).collect()
}

fn changed_key_text(changed: &ChangedKey) -> String {
    let key = quote(&changed.key);
    let action = changed.written.map_or_else(|| format!("deleted {key}"), |new| format!("put {key}, with SHA-256 {}", new.sha256));
    let Some(old) = changed.replaced else { return action };
    let writer = changed.replaced_author.as_ref().map(|author| format!(" by account {}", author.account)).unwrap_or_default();
    format!("{action}; the value of revision {}{writer} had SHA-256 {}", old.mod_revision, old.sha256)
}

/// A change that only its hand-off records.
pub fn change_text(hand_off: &HandOff) -> String {
    let change = &hand_off.change.change;
    let approvers: Vec<String> = AccessEvent::approvers(&hand_off.change.approvals).iter().map(ClientId::to_string).collect();
    format!(
        "before the register, {}: epoch {}, by proposal {}\n  approved by {}\n  {}",
        time_text(hand_off.state.time),
        new_epoch(change),
        change.digest(),
        approvers.join(", "),
        amendment_text(&change.amendment)
    )
}

pub fn change_json(hand_off: &HandOff) -> Value {
    let mut value = configuration_json(&hand_off.change.change, &AccessEvent::approvers(&hand_off.change.approvals));
    add(&mut value, "time", json!(time_text(hand_off.state.time)));
    value
}

pub fn entry_json(entry: &RegisterEntry) -> Value {
    let mut value = match &entry.action {
        ApprovedAction::JointWrite(write) => joint_json(write),
        ApprovedAction::Policy(policy) => json!({
            "type": "policy",
            "digest": policy.digest,
            "policy_revision": policy.revision,
            "submitter": policy.submitter,
            "approvers": policy.approvers,
            "replaced": policy.replaced,
            "effects": policy.edits.iter().map(edit_text).collect::<Vec<String>>(),
        }),
        ApprovedAction::Configuration(record) => {
            let mut value = configuration_json(&record.change, &record.approvers);
            add(&mut value, "submitter", json!(record.submitter));
            value
        }
        _ => json!({ "type": "unknown" }),
    };
    add(&mut value, "number", json!(entry.number));
    add(&mut value, "time", json!(time_text(entry.time)));
    add(&mut value, "revision", json!(entry.revision));
    value
}

fn joint_json(write: &JointRecord) -> Value {
    let version = |version: Option<RecordedVersion>| {
        version.map(|version| json!({ "revision": version.mod_revision, "sha256": version.sha256 }))
    };
    let changed_key = |changed: &ChangedKey| {
        let mut value = json!(KeyJson::from(&*changed.key));
        add(&mut value, "type", json!(if changed.written.is_some() { "put" } else { "delete" }));
        add(&mut value, "written", json!(version(changed.written)));
        add(&mut value, "replaced", json!(version(changed.replaced)));
        add(&mut value, "replaced_author", json!(changed.replaced_author));
        value
    };
    json!({
        "type": "joint_write",
        "digest": write.digest,
        "author": write.author,
        "approvers": write.approving_keys,
        "succeeded": write.succeeded,
        "keys": write.keys.iter().map(changed_key).collect::<Vec<Value>>(),
    })
}

fn configuration_json(change: &Change, approvers: &[ClientId]) -> Value {
    json!({
        "type": "configuration",
        "digest": change.digest(),
        "cluster_id": change.cluster,
        "epoch": new_epoch(change),
        "approvers": approvers,
        "replaced": change.configuration,
        "effects": [amendment_text(&change.amendment)],
    })
}

const fn new_epoch(change: &Change) -> u64 {
    change.epoch.0.saturating_add(1)
}

fn add(object: &mut Value, key: &str, value: Value) {
    if let Some(object) = object.as_object_mut() {
        object.insert(key.to_owned(), value);
    }
}
