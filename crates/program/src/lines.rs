//! The messages between a replica and its program. Each is one line of JSON, in which unknown fields are ignored.

use crate::error::{ProgramError, excerpt};
use pbft_message::ClientId;
use pbft_services::kv::Timer;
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
/// The most writes, events and timers in one `done`.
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
    /// Whether it wants a call when the cluster switches to another version of the service.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub upgrade: bool,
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
    /// The events of the calls, in order. This and the next two count only if the message had [`Calls::accounts`].
    #[serde(deserialize_with = "null_as_empty", skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<Event>,
    /// Their changes of timers, in order.
    #[serde(deserialize_with = "null_as_empty", skip_serializing_if = "Vec::is_empty")]
    pub timers: Vec<TimerChange>,
    /// The exceptions of the calls that have failed. They go to the log, and are no part of the outcome.
    #[serde(deserialize_with = "null_as_empty", skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<CallError>,
    /// The outcome would exceed [`MAX_TEXT_BYTES`] or [`MAX_WRITES`], and is left out.
    #[serde(skip_serializing_if = "Not::not")]
    pub too_large: bool,
}

/// An event for the feed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The position of its call in the message, from 0.
    pub call: usize,
    /// The topic.
    pub topic: String,
    /// The text.
    pub text: String,
}

/// Sets, replaces or cancels a timer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimerChange {
    /// The position of its call in the message, from 0.
    pub call: usize,
    /// The timer's name.
    pub name: String,
    /// The new timer, or `None` to cancel it.
    pub timer: Option<Timer>,
}

/// The description of an exception.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallError {
    /// The position of its call in the message, from 0.
    pub call: usize,
    /// The text, usually with a stack trace.
    pub text: String,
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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    /// The names of the cluster's accounts. A cluster that has not migrated has no list, and takes neither events nor timers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accounts: Option<Vec<String>>,
    /// The calls, in order.
    pub calls: Vec<Call>,
}

/// One operation of a client or a timer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// The client's signing key, in hexadecimal. It is empty for a timer.
    pub client: String,
    /// The client's account, if one lists it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The user within that account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The name of the timer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timer: Option<String>,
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
    /// A call whose client is yet to be filled in.
    pub(crate) fn of(operation: &str) -> Self {
        Self { operation: operation.to_owned(), ..Self::default() }
    }

    /// Fills in the calls' clients. Neighbours from one client share the work of formatting its key.
    pub(crate) fn list(unsigned: impl IntoIterator<Item = (Option<ClientId>, Self)>) -> Vec<Self> {
        let mut calls: Vec<Self> = Vec::new();
        let mut previous = None;
        for (sender, call) in unsigned {
            let client = match calls.last() {
                Some(last) if previous == sender => last.client.clone(),
                _ => sender.map(|sender| sender.0.to_string()).unwrap_or_default(),
            };
            previous = sender;
            calls.push(Self { client, ..call });
        }
        calls
    }

    /// The caller in words.
    pub(crate) fn caller(&self) -> String {
        match &self.timer {
            Some(name) => format!("timer {}", excerpt(name)),
            None => format!("client {}", self.client),
        }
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
