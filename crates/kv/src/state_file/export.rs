//! Writes a program's state as it was after one call.

use super::line::Line;
use crate::{Error, Scan, Store};
use pbft_message::call::REVISION_READ;
use pbft_message::codec;
use pbft_services::kv::program::{reserved_keys, timer_keys};
use pbft_services::kv::{Interval, KeySet, StoreError, Timer};
use std::collections::VecDeque;
use std::num::NonZeroU32;

/// An export from a running cluster. It has the entries that the client may read, and the timers if that is all of them.
pub struct Export {
    /// The number of the last call in the state.
    pub number: u64,
    /// Whether the client may read only a part of the state.
    pub is_partial: bool,
    /// The number of entries and timers so far.
    pub lines: u64,
    scans: VecDeque<Scan>,
    version: u32,
    has_header: bool,
    has_end: bool,
}

impl Export {
    /// Begins at the present state.
    pub async fn begin(store: &Store) -> Result<Self, Error> {
        let [_, readable] = store.rights().await?.readable.map_err(StoreError::Denied)?;
        let position = store.client().operation(REVISION_READ).await?;
        let (number, version) = codec::decode(&position.result).map_err(|_| Error::UnexpectedResult)?;
        let is_partial = !readable.covers(&Interval::prefix(""));
        let mut ranges = readable.without(&KeySet::from_iter([reserved_keys()])).intervals().to_vec();
        ranges.extend((!is_partial).then(timer_keys));
        let scans = ranges.into_iter().map(|keys| store.as_stored().scan(keys, number)).collect();
        Ok(Self { number, is_partial, lines: 0, scans, version, has_header: false, has_end: false })
    }

    /// The next lines, or `None` after the last. Fails with [`StoreError::Compacted`] if the state leaves the history meanwhile.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, Error> {
        let mut text = Vec::new();
        while text.is_empty()
            && let Some(scan) = self.scans.front_mut()
        {
            let Some(entries) = scan.next().await? else {
                self.scans.pop_front();
                continue;
            };
            self.lines = self.lines.saturating_add(entries.len() as u64);
            for entry in entries {
                add_line(&mut text, &entry.key, &entry.value);
            }
        }
        // The header waits for the first page, so that a state which cannot be read gives no output.
        if !std::mem::replace(&mut self.has_header, true) {
            let entries = std::mem::take(&mut text);
            add_header(&mut text, self.number, self.version, self.is_partial);
            text.extend(entries);
        }
        if self.scans.is_empty() && !std::mem::replace(&mut self.has_end, true) {
            add_end(&mut text);
        }
        Ok((!text.is_empty()).then_some(text))
    }
}

/// Adds the first line of an export.
pub fn add_header(text: &mut Vec<u8>, number: u64, version: u32, is_partial: bool) {
    add(text, &Line { number: Some(number), version: NonZeroU32::new(version), partial: is_partial, ..Line::default() });
}

/// Adds the last line of an export.
pub fn add_end(text: &mut Vec<u8>) {
    add(text, &Line { end: true, ..Line::default() });
}

/// Adds the line of an entry or a timer of the store.
pub fn add_line(text: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    let line = match Timer::name_in(key).and_then(|name| Some((name, Timer::decode(value)?))) {
        Some((name, timer)) => {
            Line { timer: Some(name.into()), time: Some(timer.time), operation: Some(timer.operation.into()), ..Line::default() }
        }
        None => Line { key: Some(String::from_utf8_lossy(key)), value: Some(String::from_utf8_lossy(value)), ..Line::default() },
    };
    add(text, &line);
}

fn add(text: &mut Vec<u8>, line: &Line<'_>) {
    // Neither a vector nor these fields can fail.
    let _ = serde_json::to_writer(&mut *text, line);
    text.push(b'\n');
}
