//! The segments of store versions 2 and 3.
//!
//! The chunk is the number of records, and for each its revision, its key and the encoding of the entry that it replaced, which is empty
//! if there was none. Numbers have 8 bytes, and a length precedes each byte string.
//!
//! If any record has a stamp, the two stamps of each record follow. Each has a length of 2 bytes, which is 0 for none.

use super::Encoded;
use super::fields::{put_number, put_stamps, put_string, take_number, take_stamps, take_string};
use crate::kv::Cursor;
use crate::kv::entries::{METADATA_BYTES, StoredEntry};
use crate::kv::history::previous::{MIN_STORED_VALUE_BYTES, Previous, Source};
use crate::kv::history::record::{Record, Stamps};
use std::collections::VecDeque;

pub fn encode(records: &VecDeque<Record>) -> Encoded {
    let mut bytes = Vec::with_capacity(records.iter().map(|record| record.size().total as usize).sum());
    let mut value_starts = Vec::with_capacity(records.len());
    put_number::<8>(&mut bytes, records.len() as u64);
    for record in records {
        let previous = record.previous.as_ref().map(|previous| previous.as_entry().load());
        put_number::<8>(&mut bytes, record.at.revision);
        put_string::<8>(&mut bytes, &record.key);
        put_string::<8>(&mut bytes, previous.as_ref().map(StoredEntry::encoding).unwrap_or_default());
        let value_end = bytes.len().saturating_sub(METADATA_BYTES);
        value_starts.push(value_end.saturating_sub(previous.map_or(0, |entry| entry.value().len())));
    }
    if records.iter().any(|record| !record.stamps.is_empty()) {
        records.iter().for_each(|record| put_stamps(&mut bytes, &record.stamps));
    }
    Encoded { bytes, value_starts }
}

/// An empty chunk has no records. The format lacks a record's place within its revision, which is left 0.
pub fn decode(source: &Source) -> Option<Vec<Record>> {
    let chunk = source.read_all();
    let mut rest = &*chunk;
    let mut records = Vec::new();
    for _ in 0..take_number::<8>(&mut rest).unwrap_or(0) {
        let at = Cursor { revision: take_number::<8>(&mut rest)?, index: 0 };
        let key = take_string::<8>(&mut rest)?.into();
        let previous = match take_string::<8>(&mut rest)? {
            [] => None,
            entry => Some(decode_entry(entry, chunk.len().saturating_sub(rest.len()), source)?),
        };
        records.push(Record { at, key, previous, stamps: Stamps::default() });
    }
    if !rest.is_empty() {
        for record in &mut records {
            record.stamps = take_stamps(&mut rest)?;
        }
    }
    rest.is_empty().then_some(records)
}

/// Decodes an entry that ends at `end` in the chunk.
fn decode_entry(mut entry: &[u8], end: usize, source: &Source) -> Option<Previous> {
    let key = take_string::<8>(&mut entry)?;
    let value = take_string::<8>(&mut entry)?;
    let metadata = Some(entry).filter(|rest| rest.len() == METADATA_BYTES)?;
    if value.len() < MIN_STORED_VALUE_BYTES {
        return Some(Previous::InMemory(StoredEntry::from_parts(key, value, metadata)));
    }
    let value_end = end.saturating_sub(METADATA_BYTES);
    Some(Previous::in_segment(key, metadata, value_end.saturating_sub(value.len())..value_end, source))
}
