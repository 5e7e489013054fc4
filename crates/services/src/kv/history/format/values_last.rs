//! The segments from store version 4 on. Their large values come last, so that a restart need not read them.
//!
//! The chunk is the offset of those values, its own size, the records, and the values. A record has its revision, its place in that
//! revision, its key, its two stamps and a tag. Unless the tag is [`NO_ENTRY`], the replaced entry's metadata and the length of its
//! value follow, and then what the tag names. Revisions have 8 bytes, the lengths of stamps 2, tags 1, and other numbers 4.

use super::Encoded;
use super::fields::{put_number, put_stamps, put_string, take_length, take_number, take_stamps, take_string};
use crate::kv::Cursor;
use crate::kv::entries::{METADATA_BYTES, StoredEntry};
use crate::kv::history::previous::{ChunkEntry, MIN_STORED_VALUE_BYTES, Previous, Source};
use crate::kv::history::record::Record;
use pbft_chunkmap::Chunk;
use std::collections::VecDeque;
use std::sync::Arc;

const HEADER_BYTES: usize = 8;
/// A partial read stays in the cache, so it is used only if the whole chunk is this many times as large.
const MIN_SAVING: usize = 16;

const NO_ENTRY: u8 = 0;
/// The value follows.
const IN_RECORD: u8 = 1;
/// The value is the next of those at the end.
const AT_END: u8 = 2;
/// The slot of the value's own chunk and its offset there follow.
const IN_OWN_CHUNK: u8 = 3;

pub fn encode(records: &VecDeque<Record>) -> Encoded {
    let mut bytes = Vec::with_capacity(records.iter().map(|record| record.size().copied() as usize).sum());
    bytes.resize(HEADER_BYTES, 0);
    let values: Vec<&[u8]> = records.iter().map(|record| put_record(&mut bytes, record)).collect();
    let mut header = Vec::new();
    put_number::<4>(&mut header, bytes.len() as u64);
    let mut value_starts = Vec::with_capacity(records.len());
    for value in values {
        value_starts.push(bytes.len());
        bytes.extend_from_slice(value);
    }
    put_number::<4>(&mut header, bytes.len() as u64);
    bytes.splice(..HEADER_BYTES, header);
    Encoded { bytes, value_starts }
}

/// Returns the bytes that belong at the end of the chunk.
fn put_record<'a>(output: &mut Vec<u8>, record: &'a Record) -> &'a [u8] {
    put_number::<8>(output, record.at.revision);
    put_number::<4>(output, record.at.index);
    put_string::<4>(output, &record.key);
    put_stamps(output, &record.stamps);
    match &record.previous {
        None => output.push(NO_ENTRY),
        Some(Previous::InMemory(entry)) if entry.value().len() < MIN_STORED_VALUE_BYTES => {
            put_entry(output, IN_RECORD, entry, entry.value().len());
            output.extend_from_slice(entry.value());
        }
        Some(Previous::InMemory(entry)) => {
            put_entry(output, AT_END, entry, entry.value().len());
            return entry.value();
        }
        Some(Previous::InChunk(entry)) => {
            put_entry(output, IN_OWN_CHUNK, &entry.without_value, entry.value_len());
            put_number::<4>(output, entry.own_slot.unwrap_or(u32::MAX).into());
            put_number::<4>(output, entry.value.start as u64);
        }
    }
    &[]
}

fn put_entry(output: &mut Vec<u8>, tag: u8, entry: &StoredEntry, value_bytes: usize) {
    output.push(tag);
    output.extend_from_slice(entry.encoded_metadata());
    put_number::<4>(output, value_bytes as u64);
}

pub fn decode(source: &Source, slots: &[Chunk]) -> Option<Vec<Record>> {
    let mut header = &*source.read(0..HEADER_BYTES);
    let next_value = take_length::<4>(&mut header)?;
    let size = take_length::<4>(&mut header)?;
    let bytes = if next_value <= size / MIN_SAVING { source.read(0..next_value) } else { source.read_all() };
    let mut decoder = Decoder { rest: bytes.get(HEADER_BYTES..next_value)?, next_value, source, slots };
    let mut records = Vec::new();
    while !decoder.rest.is_empty() {
        records.push(decoder.record()?);
    }
    (decoder.next_value == size).then_some(records)
}

struct Decoder<'a> {
    rest: &'a [u8],
    /// The offset of the next value at the end of the chunk.
    next_value: usize,
    source: &'a Source,
    slots: &'a [Chunk],
}

impl Decoder<'_> {
    fn record(&mut self) -> Option<Record> {
        let revision = take_number::<8>(&mut self.rest)?;
        let index = take_number::<4>(&mut self.rest)?;
        let key = take_string::<4>(&mut self.rest)?;
        let stamps = take_stamps(&mut self.rest)?;
        let previous = match *self.rest.split_off_first()? {
            NO_ENTRY => None,
            tag => Some(self.entry(tag, key)?),
        };
        Some(Record { at: Cursor { revision, index }, key: key.into(), previous, stamps })
    }

    fn entry(&mut self, tag: u8, key: &[u8]) -> Option<Previous> {
        let metadata = self.rest.split_off(..METADATA_BYTES)?;
        let length = take_length::<4>(&mut self.rest)?;
        match tag {
            IN_RECORD => Some(Previous::InMemory(StoredEntry::from_parts(key, self.rest.split_off(..length)?, metadata))),
            AT_END => {
                let start = self.next_value;
                self.next_value = start.checked_add(length)?;
                Some(Previous::in_segment(key, metadata, start..self.next_value, self.source))
            }
            IN_OWN_CHUNK => {
                let slot = take_length::<4>(&mut self.rest)?;
                let start = take_length::<4>(&mut self.rest)?;
                Some(Previous::InChunk(Arc::new(ChunkEntry {
                    without_value: StoredEntry::from_parts(key, &[], metadata),
                    source: Source { chunk: self.slots.get(slot)?.clone(), failure: self.source.failure.clone() },
                    value: start..start.checked_add(length)?,
                    own_slot: Some(slot.try_into().ok()?),
                })))
            }
            _ => None,
        }
    }
}
