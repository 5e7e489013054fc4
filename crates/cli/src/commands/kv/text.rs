//! Formats keys, values and results as JSON and as terminal text.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use humantime_serde::re::humantime::format_rfc3339_micros;
use pbft_services::kv::{ActionResult, Author, Entry, LeaseId, SecretId};
use pbft_text::escape;
use serde::Serialize;
use std::time::{Duration, UNIX_EPOCH};

/// The start of the year 10000 in microseconds since 1970, which RFC 3339 cannot express.
const END_OF_DATES: u64 = 253_402_300_800_000_000;
/// Maximum number of characters of a key or value shown in a table.
const MAX_CELL_CHARS: usize = 40;

/// A key in JSON: `key` if it is UTF-8, otherwise `key_base64`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum KeyJson {
    Text { key: String },
    Bytes { key_base64: String },
}

/// A value in JSON: `value` if it is UTF-8, otherwise `value_base64`. A value that is still sealed also has `sealed_with`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum ValueJson {
    Text { value: String },
    Bytes { value_base64: String },
    Sealed { value_base64: String, sealed_with: String },
}

/// A store entry in JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct EntryJson {
    #[serde(flatten)]
    key: KeyJson,
    #[serde(flatten)]
    value: Option<ValueJson>,
    create_revision: u64,
    mod_revision: u64,
    version: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
}

/// The result of a transaction step in JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "op", rename_all = "snake_case")]
pub enum StepJson {
    Put { revision: u64, previous_revision: Option<u64> },
    Get { revision: u64, kv: Option<EntryJson> },
    Delete { revision: u64, deleted: u64 },
    Range { revision: u64, kvs: Vec<EntryJson>, more: bool },
}

impl From<&[u8]> for KeyJson {
    fn from(bytes: &[u8]) -> Self {
        match str::from_utf8(bytes) {
            Ok(text) => Self::Text { key: text.to_owned() },
            Err(_) => Self::Bytes { key_base64: BASE64.encode(bytes) },
        }
    }
}

impl From<&[u8]> for ValueJson {
    fn from(bytes: &[u8]) -> Self {
        if let Some(secret) = SecretId::of_value(bytes) {
            return Self::Sealed { value_base64: BASE64.encode(bytes), sealed_with: secret.to_string() };
        }
        match str::from_utf8(bytes) {
            Ok(text) => Self::Text { value: text.to_owned() },
            Err(_) => Self::Bytes { value_base64: BASE64.encode(bytes) },
        }
    }
}

impl From<&Entry> for EntryJson {
    fn from(entry: &Entry) -> Self {
        Self {
            key: (&*entry.key).into(),
            value: Some((&*entry.value).into()),
            create_revision: entry.create_revision,
            mod_revision: entry.mod_revision,
            version: entry.version,
            lease: (entry.lease != 0).then(|| lease_hex(entry.lease)),
        }
    }
}

impl EntryJson {
    pub fn without_value(self) -> Self {
        Self { value: None, ..self }
    }
}

impl StepJson {
    /// `is_get` says whether a read was asked for as a `get`. Returns `None` for the start of a transaction.
    pub fn new(result: &ActionResult, is_get: bool) -> Option<Self> {
        Some(match *result {
            ActionResult::Put { revision, ref previous } => {
                Self::Put { revision, previous_revision: previous.as_ref().map(|entry| entry.mod_revision) }
            }
            ActionResult::Delete { revision, deleted, .. } => Self::Delete { revision, deleted },
            ActionResult::Range(ref read) if is_get => {
                Self::Get { revision: read.revision, kv: read.entries.first().map(Into::into) }
            }
            ActionResult::Range(ref read) => {
                Self::Range { revision: read.revision, kvs: read.entries.iter().map(Into::into).collect(), more: read.more }
            }
            _ => return None,
        })
    }
}

/// Formats a lease's ID. It is text in JSON too, because many parsers round numbers above 2^53.
pub fn lease_hex(id: LeaseId) -> String {
    format!("{id:016x}")
}

/// Parses a lease's ID.
pub fn parse_lease(text: &str) -> Result<LeaseId, String> {
    LeaseId::from_str_radix(text, 16)
        .map_err(|_| "a lease's ID has up to 16 hexadecimal digits, as `pbft lease grant` prints it".to_owned())
}

/// Formats bytes as one line: text with control characters escaped, or base64 if they are not UTF-8.
pub fn line(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) => escape(text),
        Err(_) => format!("base64:{}", BASE64.encode(bytes)),
    }
}

/// Like [`line()`], but truncated to [`MAX_CELL_CHARS`].
fn truncated(bytes: &[u8]) -> String {
    let text = line(bytes);
    match text.char_indices().nth(MAX_CELL_CHARS) {
        Some((end, _)) => format!("{}... ({} bytes)", text.get(..end).unwrap_or_default(), bytes.len()),
        None => text,
    }
}

/// An entry's table cells: key, value, create_revision, mod_revision, version.
pub fn cells(entry: &Entry) -> [String; 5] {
    let numbers = [entry.create_revision, entry.mod_revision, entry.version].map(|number| number.to_string());
    let [create, modified, version] = numbers;
    [truncated(&entry.key), truncated(&entry.value), create, modified, version]
}

/// Like [`line()`], for an item of a list on one line. It is quoted if it could pose as several items.
pub fn word(bytes: &[u8]) -> String {
    let text = line(bytes);
    if text.contains(|char: char| char.is_whitespace() || char == '"') { quote(bytes) } else { text }
}

/// Formats a step's result as one line. The arguments are those of [`StepJson::new`].
pub fn step_line(result: &ActionResult, is_get: bool) -> Option<String> {
    let pair = |entry: &Entry| format!("{} = {}", word(&entry.key), word(&entry.value));
    Some(match result {
        ActionResult::Put { revision, .. } => format!("put: revision {revision}"),
        ActionResult::Delete { deleted, .. } => format!("delete: {deleted} deleted"),
        ActionResult::Range(read) if is_get => format!("get: {}", read.entries.first().map_or("no such key".to_owned(), pair)),
        ActionResult::Range(read) => {
            let list: Vec<String> = read.entries.iter().map(pair).collect();
            format!("range: {}{}", list.join(", "), if read.more { ", and more" } else { "" })
        }
        _ => return None,
    })
}

/// Keys and values are quoted, so that they cannot pose as our text.
pub fn quote(bytes: &[u8]) -> String {
    let quoted = str::from_utf8(bytes).map_or_else(|_| format!("base64:{}", BASE64.encode(bytes)), |text| format!("{text:?}"));
    match SecretId::of_value(bytes) {
        Some(secret) => format!("{quoted} (sealed with the secret {secret})"),
        None => quoted,
    }
}

/// An agreed time as a date in UTC.
pub fn time_text(micros: u64) -> String {
    match UNIX_EPOCH.checked_add(Duration::from_micros(micros)).filter(|_| micros < END_OF_DATES) {
        Some(time) => format_rfc3339_micros(time).to_string(),
        None => format!("{micros} µs after 1970"),
    }
}

pub fn author_text(Author { account, client, user, approvers }: &Author) -> String {
    let user = user.as_ref().map(|user| format!(", which names the user {user:?}")).unwrap_or_default();
    let approvers = if approvers.is_empty() { String::new() } else { format!(", approved by {}", approvers.join(" and ")) };
    format!("account {account} with key {client}{user}{approvers}")
}

/// Says who made a change, and when.
pub(super) fn cause_text(author: Option<&Author>, is_deletion: bool, time: Option<u64>) -> String {
    let cause = match author {
        Some(author) => format!("by {}", author_text(author)),
        None if !is_deletion => "before authors were recorded".to_owned(),
        None if time.is_some() => "by the expiry of its lease".to_owned(),
        None => "by the expiry of its lease, or before authors were recorded".to_owned(),
    };
    let when = time.map(|time| format!(", at {}", time_text(time)));
    format!("{cause}{}", when.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::kv::response::result_json;
    use pbft_services::kv::{KvResult, RangeResult, StepResult};
    use serde_json::json;

    fn entry(key: &[u8], value: &[u8]) -> Entry {
        Entry { key: key.into(), value: value.into(), create_revision: 2, mod_revision: 3, version: 4, lease: 0 }
    }

    #[test]
    fn non_utf8_bytes_use_the_base64_fields() {
        let text = |entry: &Entry| json!(EntryJson::from(entry));
        assert_eq!(
            text(&entry(b"k", b"v\n")),
            json!({ "key": "k", "value": "v\n", "create_revision": 2, "mod_revision": 3, "version": 4 })
        );
        assert_eq!(
            text(&entry(&[0xff], &[0xfe, 0])),
            json!({ "key_base64": "/w==", "value_base64": "/gA=", "create_revision": 2, "mod_revision": 3, "version": 4 })
        );
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(line("é\u{1b}[2J\n\u{202e}".as_bytes()), "é\\u{1b}[2J\\n\\u{202e}");
        assert_eq!(line(&[0xff]), "base64:/w==");
    }

    #[test]
    fn a_value_cannot_pose_as_further_entries_of_a_transactions_range() {
        let listed = |entries: Vec<Entry>| {
            step_line(&ActionResult::Range(RangeResult { entries, ..RangeResult::default() }), false).unwrap()
        };
        assert_eq!(listed(vec![entry(b"ann", b"guest"), entry(b"eve", b"admin")]), "range: ann = guest, eve = admin");
        assert_eq!(listed(vec![entry(b"ann", b"guest, eve = admin")]), r#"range: ann = "guest, eve = admin""#);
    }

    #[test]
    fn long_cells_are_truncated() {
        let [key, value, ..] = cells(&entry("é".repeat(40).as_bytes(), &[0xff; 3000]));
        assert_eq!(key, "é".repeat(40));
        assert_eq!(value, format!("base64:{}/... (3000 bytes)", "/".repeat(32)));
    }

    #[test]
    fn results_are_tagged_with_their_operation() {
        let put = KvResult::Step(StepResult::Put { revision: 5, previous: None });
        assert_eq!(result_json(&put.encode()), json!({ "op": "put", "revision": 5, "previous_revision": null }));
        assert_eq!(result_json(&[1]), json!({ "base64": "AQ==" }));
    }
}
