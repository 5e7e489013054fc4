//! The order in which timers fall due. A timer is an entry of the store, and has an empty row whose key is `t`, its time and its name.

use super::step::{QueuedCall, Source};
use crate::lines::MAX_TEXT_BYTES;
use pbft_message::Blob;
use pbft_services::kv::{KeyValueStore, Timer};
use serde::{Deserialize, Serialize};

const ROW_PREFIX: &[u8] = b"t";
const END_OF_ROWS: &[u8] = b"u";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Timers {
    /// No timer has a lower time and name, and without it there is none. A search starts here, and so passes each removed row only once.
    first: Option<(u64, String)>,
}

impl Timers {
    /// A time before which no timer is due.
    pub fn next_time(&self) -> Option<u64> {
        self.first.as_ref().map(|(time, _)| *time)
    }

    /// Updates the rows for changes that are about to be committed.
    pub fn follow(&mut self, store: &mut KeyValueStore, changes: &[(Blob, Option<Blob>)]) {
        for (key, value) in changes {
            let Some(name) = Timer::name_in(key) else { continue };
            if let Some(old) = stored_timer(store, name) {
                store.set_row(&row(old.time, name), None);
            }
            let Some(new) = value.as_deref().and_then(Timer::decode) else { continue };
            store.set_row(&row(new.time, name), Some(&[]));
            self.first = self.first.take().into_iter().chain([(new.time, name.to_owned())]).min();
        }
    }

    /// The calls of the first timers that are due at `clock`.
    pub fn due(&mut self, store: &KeyValueStore, clock: u64, max_calls: usize) -> Vec<QueuedCall> {
        let mut calls = Vec::new();
        let Some((time, name)) = self.first.take_if(|(time, _)| *time <= clock) else { return calls };
        let mut bytes = 0_usize;
        store.walk_rows(&row(time, &name), END_OF_ROWS, |key, _| {
            let Some((time, name)) = time_and_name(&key) else { return false };
            self.first.get_or_insert_with(|| (time, name.to_owned()));
            let has_room = calls.len() < max_calls && bytes < MAX_TEXT_BYTES / 4;
            let Some(timer) = stored_timer(store, name).filter(|_| time <= clock && has_room) else { return false };
            bytes = bytes.saturating_add(name.len()).saturating_add(timer.operation.len());
            calls.push(QueuedCall::of_cluster(Source::Timer(name.to_owned(), time), timer.operation));
            true
        });
        calls
    }
}

/// Whether an earlier call has cancelled or replaced the timer of a queued call.
pub(super) fn is_withdrawn(store: &KeyValueStore, call: &QueuedCall) -> bool {
    let Source::Timer(name, time) = &call.source else { return false };
    stored_timer(store, name).is_none_or(|timer| timer.time != *time || timer.operation != call.operation)
}

fn stored_timer(store: &KeyValueStore, name: &str) -> Option<Timer> {
    Timer::decode(&store.value_at(&Timer::key(name), store.revision())?)
}

fn row(time: u64, name: &str) -> Vec<u8> {
    [ROW_PREFIX, &time.to_be_bytes(), name.as_bytes()].concat()
}

fn time_and_name(row: &[u8]) -> Option<(u64, &str)> {
    let (time, name) = row.strip_prefix(ROW_PREFIX)?.split_first_chunk()?;
    Some((u64::from_be_bytes(*time), str::from_utf8(name).ok()?))
}
