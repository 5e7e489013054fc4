//! The versions of a key whose values are gone: those that the register records (R37), and those that a purge has hidden (R39).

use super::text::{EntryJson, cause_text, time_text};
use pbft_crypto::Digest;
use pbft_message::Blob;
use pbft_services::kv::{ApprovedAction, Author, ChangedKey, Entry, KeyVersion, RecordedVersion, RegisterEntry, TimedHistory};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// A version whose value is gone, or a deletion.
pub struct OlderVersion {
    revision: u64,
    /// The entry without its value, or `None` for a deletion.
    entry: Option<Entry>,
    sha256: Option<Digest>,
    author: Option<Author>,
    time: Option<u64>,
    /// The number of the register's entry that records it, if one does.
    register_entry: Option<u64>,
}

/// The versions before a revision, newest first. They are those that the register's entries wrote or replaced, and the purged ones.
pub fn versions_before(revision: u64, entries: &[RegisterEntry], purged: Option<&TimedHistory>) -> Vec<OlderVersion> {
    let mut all = BTreeMap::new();
    for entry in entries {
        let ApprovedAction::JointWrite(write) = &entry.action else { continue };
        for ChangedKey { key, replaced, written, replaced_author, replaced_time, .. } in &write.keys {
            let registered = |revision, version: Option<RecordedVersion>, author, time| OlderVersion {
                revision,
                entry: version.map(|version| without_value(key, version)),
                sha256: version.map(|version| version.sha256),
                author,
                time,
                register_entry: Some(entry.number),
            };
            if let Some(old) = replaced {
                let old = registered(old.mod_revision, *replaced, replaced_author.clone(), *replaced_time);
                all.entry(old.revision).or_insert(old);
            }
            all.insert(entry.revision, registered(entry.revision, *written, Some(write.author.clone()), Some(entry.time)));
        }
    }
    for (version, time) in purged.into_iter().flat_map(TimedHistory::versions) {
        let KeyVersion { revision, entry, author } = version.clone();
        all.entry(revision).or_insert(OlderVersion { revision, entry, sha256: None, author, time, register_entry: None });
    }
    all.into_values().rev().filter(|version| version.revision < revision).collect()
}

fn without_value(key: &Blob, RecordedVersion { create_revision, mod_revision, version, .. }: RecordedVersion) -> Entry {
    Entry { key: key.clone(), value: Blob::default(), create_revision, mod_revision, version, lease: 0 }
}

impl OlderVersion {
    pub fn text(&self) -> String {
        let change = match (self.sha256, &self.entry) {
            (Some(digest), _) => format!("put a value with SHA-256 {digest}"),
            (None, Some(_)) => "put a purged value".to_owned(),
            (None, None) => "deleted".to_owned(),
        };
        let cause = cause_text(self.author.as_ref(), self.entry.is_none(), self.time);
        let source = self.register_entry.map(|number| format!(" (from entry {number} of the register)")).unwrap_or_default();
        format!("revision {}: {change} {cause}{source}", self.revision)
    }

    /// The form of a kept version, without the value.
    pub fn json(&self) -> Value {
        json!({
            "revision": self.revision,
            "type": if self.entry.is_some() { "put" } else { "delete" },
            "kv": self.entry.as_ref().map(|entry| EntryJson::from(entry).without_value()),
            "author": self.author,
            "time": self.time.map(time_text),
            "sha256": self.sha256,
            "register_entry": self.register_entry,
        })
    }
}
