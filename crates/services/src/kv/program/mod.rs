//! The parts of a program's store that its clients know too (R40).
//!
//! A program's own keys are UTF-8, so the bytes 0xfe and 0xff are free for `reserved` keys: its timers, and the notes from which the
//! `feed` of calls is assembled. `gateway_call` is the form in which a gateway sends a call, and `first_state` that in which a cluster
//! gets the state from which it starts.

mod feed;
mod first_state;
mod gateway_call;
mod reserved;

pub use feed::{CallNote, EmittedEvent, SettledCall};
pub use first_state::{Changes, StatePage};
pub use gateway_call::{GatewayAnswer, GatewayCall, INVALID_TOKEN, IdempotencyKey};
pub use reserved::{Audience, Origin, Timer, event_key, reserved_keys, state_keys, timer_keys};

pub(super) use feed::event_note;
pub(super) use reserved::{FIRST_NOTE_KEY, call_key, is_note};

/// The bytes that an entry of a program counts for in the quota, in addition to its key and value.
pub const ENTRY_OVERHEAD_BYTES: u64 = 64;

/// The bytes that an entry of a program counts for in the quota.
pub const fn entry_bytes(key: &[u8], value_bytes: usize) -> u64 {
    (key.len().saturating_add(value_bytes) as u64).saturating_add(ENTRY_OVERHEAD_BYTES)
}
