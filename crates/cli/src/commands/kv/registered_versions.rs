//! The versions of a key that only the register still knows of, because the history has dropped them (R37).

use super::text::{EntryJson, author_text, time_text};
use pbft_crypto::Digest;
use pbft_message::Blob;
use pbft_services::kv::{ApprovedAction, Author, ChangedKey, Entry, RecordedVersion, RegisterEntry};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// A version whose value is gone, or a deletion.
pub struct RegisteredVersion {
    key: Blob,
    revision: u64,
    /// `None` for a deletion.
    version: Option<RecordedVersion>,
    author: Option<Author>,
    time: Option<u64>,
    /// The number of the entry that records it.
    entry: u64,
}

/// The versions that these entries wrote or replaced before a revision, newest first.
pub fn versions_before(revision: u64, entries: &[RegisterEntry]) -> Vec<RegisteredVersion> {
    let mut all = BTreeMap::new();
    for entry in entries {
        let ApprovedAction::JointWrite(write) = &entry.action else { continue };
        for ChangedKey { key, replaced, written, replaced_author, replaced_time, .. } in &write.keys {
            let new = RegisteredVersion {
                key: key.clone(),
                revision: entry.revision,
                version: *written,
                author: Some(write.author.clone()),
                time: Some(entry.time),
                entry: entry.number,
            };
            if let Some(old) = replaced {
                let author = replaced_author.clone();
                let old = RegisteredVersion {
                    key: key.clone(),
                    revision: old.mod_revision,
                    version: *replaced,
                    author,
                    time: *replaced_time,
                    ..new
                };
                all.entry(old.revision).or_insert(old);
            }
            all.insert(new.revision, new);
        }
    }
    all.into_values().rev().filter(|version| version.revision < revision).collect()
}

impl RegisteredVersion {
    pub fn text(&self) -> String {
        let change = self.sha256().map_or_else(|| "deleted".to_owned(), |digest| format!("put a value with SHA-256 {digest}"));
        let cause = self
            .author
            .as_ref()
            .map_or_else(|| "before authors were recorded".to_owned(), |author| format!("by {}", author_text(author)));
        let when = self.time.map(|time| format!(", at {}", time_text(time))).unwrap_or_default();
        format!("revision {}: {change} {cause}{when} (from entry {} of the register)", self.revision, self.entry)
    }

    /// The form of a kept version, without the value.
    pub fn json(&self) -> Value {
        let without_value = |RecordedVersion { create_revision, mod_revision, version, .. }| {
            let entry = Entry { key: self.key.clone(), value: Blob::default(), create_revision, mod_revision, version, lease: 0 };
            EntryJson::from(&entry).without_value()
        };
        json!({
            "revision": self.revision,
            "type": if self.version.is_some() { "put" } else { "delete" },
            "kv": self.version.map(without_value),
            "author": self.author,
            "time": self.time.map(time_text),
            "sha256": self.sha256(),
            "register_entry": self.entry,
        })
    }

    fn sha256(&self) -> Option<Digest> {
        self.version.map(|version| version.sha256)
    }
}
