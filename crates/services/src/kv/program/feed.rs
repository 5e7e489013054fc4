//! Assembles the feed of calls. Each call is one revision, whose events are its notes, its writes and its changes of timers.

use super::reserved::{EVENT, Origin, TIMER_CALL, Timer};
use crate::kv::Event;
use pbft_message::call::refusal_text;
use pbft_message::round::is_failure;
use pbft_message::{ClientId, codec};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Not;

/// The contents of a call's note. A long one is divided among several notes with the same key.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct CallNote<'a> {
    /// The time that the program saw.
    pub time: u64,
    /// The version of the service.
    pub version: u32,
    /// The name of the caller's account, if one lists it.
    pub account: Option<&'a str>,
    /// The name of the timer that has made the call.
    pub timer: Option<&'a str>,
    /// The operation.
    pub operation: &'a str,
    /// The result or the refusal.
    pub result: &'a [u8],
}

pub(in crate::kv) fn event_note(time: u64, text: &str) -> Vec<u8> {
    codec::encode(&(time, text))
}

/// An event of a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EmittedEvent {
    /// The topic.
    pub topic: String,
    /// The text.
    pub text: String,
}

/// The parts of a call that a reader may see, in the form of the feed's JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct SettledCall {
    /// Its number, which is also the revision of its writes.
    pub number: u64,
    /// Its time in microseconds since 1970, unless the reader sees only writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<u64>,
    /// The version of the service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// The caller's account, as the program saw it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The caller's user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The caller's client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<ClientId>,
    /// The timer that has made the call, in place of a caller.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timer: Option<String>,
    /// The operation, if the reader may see the call itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// The result of a call that has succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub result: Option<String>,
    /// The reason why it has not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
    /// Whether that reason is a defect of the program.
    #[serde(skip_serializing_if = "Not::not")]
    pub failed: bool,
    /// The new values. `None` deletes the key.
    pub writes: BTreeMap<String, Option<String>>,
    /// The events, in order.
    pub events: Vec<EmittedEvent>,
    /// The new timers. `None` ends the timer.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub timers: BTreeMap<String, Option<Timer>>,
}

impl SettledCall {
    /// Assembles the call from events of one revision.
    pub fn of<'a>(number: u64, events: impl IntoIterator<Item = &'a Event>) -> Self {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut call = Self { number, ..Self::default() };
        let mut note = Vec::new();
        for Event { key, entry, .. } in events {
            let value = entry.as_ref().map(|entry| &*entry.value);
            if let Some(topic) = key.strip_prefix(EVENT) {
                let (time, event): (u64, String) = codec::decode(value.unwrap_or_default()).unwrap_or_default();
                call.time = Some(time);
                call.events.push(EmittedEvent { topic: text(topic), text: event });
            } else if let Some(origin) = Origin::in_key(key) {
                call.client = Some(origin.client);
                call.user = origin.user.map(str::to_owned);
                note.extend_from_slice(value.unwrap_or_default());
            } else if **key == *TIMER_CALL {
                note.extend_from_slice(value.unwrap_or_default());
            } else if let Some(name) = Timer::name_in(key) {
                call.timers.insert(name.to_owned(), value.and_then(Timer::decode));
            } else {
                call.writes.insert(text(key), value.map(text));
            }
        }
        if let Ok(note) = codec::decode(&note) {
            call.describe(note);
        }
        call
    }

    fn describe(&mut self, note: CallNote<'_>) {
        self.time = Some(note.time);
        self.version = Some(note.version);
        self.account = note.account.map(str::to_owned).or_else(|| Some(self.client?.0.to_string()));
        self.timer = note.timer.map(str::to_owned);
        self.operation = Some(note.operation.to_owned());
        match refusal_text(note.result) {
            Some(reason) => {
                self.failed = is_failure(reason);
                self.refused = Some(reason.to_owned());
            }
            None => self.result = Some(String::from_utf8_lossy(note.result).into_owned()),
        }
    }
}
