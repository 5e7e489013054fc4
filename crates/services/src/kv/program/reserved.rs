//! The reserved keys of a program's store, and who may read them.
//!
//! | key | value |
//! |---|---|
//! | 0xfe, a name | a [`Timer`] |
//! | 0xff, `c`, an [`Origin`] | the note of a client's call |
//! | 0xff, `t` | the note of a timer's call |
//! | 0xff, `e`, a topic | the note of an event |
//!
//! A timer is an ordinary entry. A *note* is only in the history, so it costs no write to the table, and only a watch can get it.

use crate::kv::Interval;
use crate::kv::access::{AccountId, DEFAULT_ID};
use crate::kv::bounds::FIRST_RESERVED_KEY;
use pbft_crypto::PublicKey;
use pbft_message::{ClientId, codec};
use serde::{Deserialize, Serialize};

pub(in crate::kv) const FIRST_NOTE_KEY: &[u8] = b"\xff";
const CLIENT_CALL: &[u8] = b"\xffc";
pub(super) const TIMER_CALL: &[u8] = b"\xfft";
pub(super) const EVENT: &[u8] = b"\xffe";

/// A call that runs at a later time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timer {
    /// The earliest time, in microseconds since 1970.
    pub time: u64,
    /// The call's operation.
    pub operation: String,
}

impl Timer {
    /// The key of the timer with this name.
    pub fn key(name: &str) -> Vec<u8> {
        [FIRST_RESERVED_KEY, name.as_bytes()].concat()
    }

    /// The name in a timer's key, or `None` for any other key.
    pub fn name_in(key: &[u8]) -> Option<&str> {
        str::from_utf8(key.strip_prefix(FIRST_RESERVED_KEY)?).ok()
    }

    /// The value of its entry.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }

    /// Reads the value of its entry.
    pub fn decode(value: &[u8]) -> Option<Self> {
        codec::decode(value).ok()
    }
}

/// The sender of a call, or a reader of the feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin<'a> {
    /// The account.
    pub account: AccountId,
    /// The client.
    pub client: ClientId,
    /// The user. A reader without one has all of the account's rights.
    pub user: Option<&'a str>,
}

impl<'a> Origin<'a> {
    pub(super) fn in_key(key: &'a [u8]) -> Option<Self> {
        let (account, rest) = key.strip_prefix(CLIENT_CALL)?.split_first()?;
        let (client, user) = rest.split_first_chunk()?;
        let user = Some(str::from_utf8(user).ok()?).filter(|user| !user.is_empty());
        Some(Self { account: *account, client: ClientId(PublicKey::from_bytes(*client)), user })
    }

    /// Whether a call of `caller` is this reader's own. The clients that no account lists need not belong together.
    pub fn owns(&self, caller: &Origin<'_>) -> bool {
        let is_same_party = self.account == caller.account && (self.account != DEFAULT_ID || self.client == caller.client);
        is_same_party && (self.user.is_none() || self.user == caller.user)
    }
}

/// The readers of a key in a program's store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience<'a> {
    /// Those who may read this key. An event has the readers of the key that equals its topic.
    ReadersOf(&'a [u8]),
    /// Those who may read all keys, and the caller if there is one. An operation or a result may reveal any part of the state.
    ReadersOfAll(Option<Origin<'a>>),
}

impl<'a> Audience<'a> {
    /// The readers of any key, reserved or not.
    pub fn of(key: &'a [u8]) -> Self {
        if key < FIRST_RESERVED_KEY {
            return Self::ReadersOf(key);
        }
        key.strip_prefix(EVENT).map_or_else(|| Self::ReadersOfAll(Origin::in_key(key)), Self::ReadersOf)
    }
}

pub(in crate::kv) fn is_note(key: &[u8]) -> bool {
    key.starts_with(FIRST_NOTE_KEY)
}

pub(in crate::kv) fn call_key(origin: Option<Origin<'_>>) -> Vec<u8> {
    let Some(Origin { account, client, user }) = origin else { return TIMER_CALL.to_vec() };
    [CLIENT_CALL, &[account], client.0.as_bytes(), user.unwrap_or_default().as_bytes()].concat()
}

/// The key of the notes of a topic's events.
pub fn event_key(topic: &str) -> Vec<u8> {
    [EVENT, topic.as_bytes()].concat()
}

/// All reserved keys.
pub fn reserved_keys() -> Interval {
    Interval { start: FIRST_RESERVED_KEY.into(), end: None }
}

/// The keys of all timers.
pub fn timer_keys() -> Interval {
    Interval::prefix(FIRST_RESERVED_KEY)
}

/// The part of an interval that is not reserved. If there is none, it is an interval in which a program can have no key.
pub fn state_keys(keys: Interval) -> Interval {
    let start = if *keys.start < *FIRST_RESERVED_KEY { keys.start } else { b"\xfd".as_slice().into() };
    let end = keys.end.filter(|end| **end < *FIRST_RESERVED_KEY).unwrap_or_else(|| FIRST_RESERVED_KEY.into());
    Interval { start, end: Some(end) }
}
