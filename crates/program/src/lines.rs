//! The messages between a replica and its program. Each is one line of JSON, in which unknown fields are ignored.

use crate::error::ProgramError;
use pbft_message::ClientId;
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;
use std::ops::Not;

/// The version of the protocol.
pub const PROTOCOL: u32 = 1;
/// The longest line, without its line feed.
pub const MAX_LINE_BYTES: usize = 64 << 20;
/// The most calls in one message.
pub const MAX_CALLS: usize = 1024;
/// The most keys in one `get`.
pub const MAX_KEYS: usize = 1024;
/// The most writes in one `done`.
pub const MAX_WRITES: usize = 1 << 16;
/// The most bytes of operations, results, keys and values in one message. They fit a line even if JSON escapes each of them.
pub const MAX_TEXT_BYTES: usize = 8 << 20;

/// New values by key. `None` removes the key.
pub type Writes = BTreeMap<String, Option<String>>;

/// A message of the program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", try_from = "FromProgramFields")]
pub enum FromProgram {
    /// The first line.
    Hello(Hello),
    /// Asks for the values of keys.
    Get(Vec<String>),
    /// Asks for entries in the order of their keys.
    Range(Range),
    /// Ends an `execute` or a `read`.
    Done(Done),
}

/// A program's description of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The version of the protocol.
    pub protocol: u32,
    /// The service's name.
    pub service: String,
    /// The highest version of the service that the program implements (R22).
    pub version: u32,
    /// Identifies the program's code, so that operators can compare their copies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub build: Option<String>,
}

/// A program's question about the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    /// See [`FromProgram::Get`].
    Get(Vec<String>),
    /// See [`FromProgram::Range`].
    Range(Range),
}

/// A range of keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    /// The inclusive start.
    pub from: String,
    /// The exclusive end, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// The most entries to answer with. A limit of 0 counts as 1.
    pub limit: u64,
}

/// The outcome of all calls of one message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Done {
    /// One result for each call. In a `read`, `None` means that the call is not a read.
    #[serde(deserialize_with = "null_as_empty")]
    pub results: Vec<Option<CallResult>>,
    /// The writes of all calls together.
    #[serde(deserialize_with = "null_as_empty", skip_serializing_if = "BTreeMap::is_empty")]
    pub writes: Writes,
    /// The writes of each call instead, if [`Calls::separate_writes`] allows that.
    #[serde(deserialize_with = "null_as_empty", skip_serializing_if = "Vec::is_empty")]
    pub separate_writes: Vec<Writes>,
    /// The outcome would exceed [`MAX_TEXT_BYTES`] or [`MAX_WRITES`], and is left out.
    #[serde(skip_serializing_if = "Not::not")]
    pub too_large: bool,
}

/// The result of one call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", try_from = "CallResultFields")]
pub enum CallResult {
    /// The call succeeded, with this text.
    Ok(String),
    /// The call was refused, for this reason.
    Refused(String),
}

/// A message of the replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", try_from = "ToProgramFields")]
pub enum ToProgram {
    /// Runs calls in order.
    Execute(Calls),
    /// Answers calls without writing.
    Read(Calls),
    /// The values of the first keys of a `get`.
    Values(Vec<Option<String>>),
    /// The first entries of a `range`.
    #[serde(untagged)]
    Entries {
        /// The keys and their values.
        entries: Vec<(String, String)>,
        /// Whether the range has further entries.
        more: bool,
    },
}

/// The contents of an `execute` or a `read`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Calls {
    /// The version of the service that is in effect.
    pub version: u32,
    /// The agreed time, in microseconds since 1970. A `read` has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<u64>,
    /// The program must first drop all that it has cached.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub forget: bool,
    /// The program may answer with [`Done::separate_writes`].
    #[serde(default, skip_serializing_if = "Not::not")]
    pub separate_writes: bool,
    /// The calls, in order.
    pub calls: Vec<Call>,
}

/// One operation of a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// The client's signing key, in hexadecimal.
    pub client: String,
    /// The operation.
    pub operation: String,
}

impl FromProgram {
    /// Parses a line.
    pub fn parse(line: &str) -> Result<Self, ProgramError> {
        serde_json::from_str(line).map_err(|error| ProgramError::malformed(line, &error))
    }

    /// The message's line, without a line feed.
    pub fn line(&self) -> String {
        to_line(self)
    }
}

impl ToProgram {
    /// Parses a line.
    pub fn parse(line: &str) -> Result<Self, ProgramError> {
        serde_json::from_str(line).map_err(|error| ProgramError::malformed(line, &error))
    }

    /// The message's line, without a line feed.
    pub fn line(&self) -> String {
        to_line(self)
    }
}

impl Calls {
    /// The line of an `execute` if the calls have a time, and otherwise that of a `read`.
    pub(crate) fn line(&self) -> String {
        to_line(&BTreeMap::from([(if self.time.is_some() { "execute" } else { "read" }, self)]))
    }
}

impl Done {
    /// All writes, in the order in which they take effect.
    pub fn all_writes(&self) -> impl Iterator<Item = (&String, &Option<String>)> + Clone {
        self.separate_writes.iter().flatten().chain(&self.writes)
    }
}

impl Call {
    /// The calls of these clients. Neighbours from one client share the work of formatting its key.
    pub(crate) fn list<'a>(operations: impl IntoIterator<Item = (ClientId, &'a str)>) -> Vec<Self> {
        let mut calls: Vec<Self> = Vec::new();
        let mut previous = None;
        for (sender, operation) in operations {
            let client = match calls.last() {
                Some(last) if previous == Some(sender) => last.client.clone(),
                _ => sender.0.to_string(),
            };
            previous = Some(sender);
            calls.push(Self { client, operation: operation.to_owned() });
        }
        calls
    }
}

impl CallResult {
    /// The result's text, or the reason for the refusal.
    pub fn text(&self) -> &str {
        let (Self::Ok(text) | Self::Refused(text)) = self;
        text
    }
}

/// Writes a message as JSON. It also escapes the characters at which Node's `readline` or Java's `Scanner` would end the line.
pub(crate) fn to_line(message: &impl Serialize) -> String {
    let json = serde_json::to_string(message).unwrap_or_default();
    if json.is_ascii() {
        return json;
    }
    json.replace('\u{85}', r"\u0085").replace('\u{2028}', r"\u2028").replace('\u{2029}', r"\u2029")
}

/// Some languages write an empty list or map as `null`.
fn null_as_empty<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(deserializer: D) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

// The enums are parsed through structs, because serde allows no unknown field beside the name of a variant.

#[derive(Deserialize)]
#[serde(expecting = "an object")]
struct FromProgramFields {
    hello: Option<Hello>,
    get: Option<Vec<String>>,
    range: Option<Range>,
    done: Option<Done>,
}

impl TryFrom<FromProgramFields> for FromProgram {
    type Error = &'static str;

    fn try_from(fields: FromProgramFields) -> Result<Self, Self::Error> {
        match (fields.hello, fields.get, fields.range, fields.done) {
            (Some(hello), None, None, None) => Ok(Self::Hello(hello)),
            (None, Some(keys), None, None) => Ok(Self::Get(keys)),
            (None, None, Some(range), None) => Ok(Self::Range(range)),
            (None, None, None, Some(done)) => Ok(Self::Done(done)),
            _ => Err("expected exactly one of hello, get, range and done"),
        }
    }
}

#[derive(Deserialize)]
#[serde(expecting = "an object")]
struct CallResultFields {
    ok: Option<String>,
    refused: Option<String>,
}

impl TryFrom<CallResultFields> for CallResult {
    type Error = &'static str;

    fn try_from(fields: CallResultFields) -> Result<Self, Self::Error> {
        match (fields.ok, fields.refused) {
            (Some(text), None) => Ok(Self::Ok(text)),
            (None, Some(reason)) => Ok(Self::Refused(reason)),
            _ => Err("expected exactly one of ok and refused"),
        }
    }
}

#[derive(Deserialize)]
#[serde(expecting = "an object")]
struct ToProgramFields {
    execute: Option<Calls>,
    read: Option<Calls>,
    values: Option<Vec<Option<String>>>,
    entries: Option<Vec<(String, String)>>,
    #[serde(default)]
    more: bool,
}

impl TryFrom<ToProgramFields> for ToProgram {
    type Error = &'static str;

    fn try_from(fields: ToProgramFields) -> Result<Self, Self::Error> {
        match (fields.execute, fields.read, fields.values, fields.entries) {
            (Some(calls), None, None, None) => Ok(Self::Execute(calls)),
            (None, Some(calls), None, None) => Ok(Self::Read(calls)),
            (None, None, Some(values), None) => Ok(Self::Values(values)),
            (None, None, None, Some(entries)) => Ok(Self::Entries { entries, more: fields.more }),
            _ => Err("expected exactly one of execute, read, values and entries"),
        }
    }
}
