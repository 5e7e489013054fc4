//! A run of consecutive history records, which is one chunk of the state.
//!
//! The chunk is the number of records, and for each its revision, its key and the encoding of the entry that it replaced, which is empty
//! if there was none. Numbers have 8 bytes, and a length precedes each byte string.
//!
//! If any record has a writer, the two writers of each record follow. Each has a length of 2 bytes, which is 0 for none.

use super::previous::{Previous, Source};
use crate::kv::access::Writer;
use crate::kv::entries::{METADATA_BYTES, StoredEntry};
use std::collections::VecDeque;
use std::sync::Arc;

/// The memory of a record and its index entry, beyond the key and the replaced entry.
const RECORD_OVERHEAD: u64 = 192;
const NUMBER_BYTES: usize = 8;

/// One change of one key. It holds the entry that was replaced; the new one is in the key's next record or in the table, so the
/// history holds each version once.
#[derive(Clone, Debug)]
pub(in crate::kv) struct Record {
    pub revision: u64,
    pub key: Arc<[u8]>,
    pub previous: Option<Previous>,
    /// The writer of the replaced entry, from version 3 on.
    pub previous_writer: Option<Arc<Writer>>,
    /// The writer of the change, if that is a client's deletion.
    pub deleter: Option<Arc<Writer>>,
}

impl Record {
    /// The bytes charged to the history's budget.
    pub fn size(&self) -> u64 {
        (self.contents_len() as u64).saturating_add(RECORD_OVERHEAD)
    }

    fn encoded_len(&self) -> usize {
        self.contents_len().saturating_add(3 * NUMBER_BYTES)
    }

    fn contents_len(&self) -> usize {
        self.key.len().saturating_add(self.previous.as_ref().map_or(0, Previous::encoded_len))
    }
}

/// Consecutive records.
#[derive(Clone, Debug, Default)]
pub(in crate::kv) struct Segment {
    /// The position of the first record in the history. It is not part of the state.
    pub first: u64,
    pub records: VecDeque<Record>,
    /// The sum of the records' sizes.
    pub bytes: u64,
    /// The stored chunk, from the time at which the segment is full until its records change. Only then do records refer to a chunk.
    pub(super) source: Option<Source>,
}

impl Segment {
    /// The position after the last record.
    pub fn end(&self) -> u64 {
        self.first.saturating_add(self.records.len() as u64)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut output = Vec::with_capacity(self.records.iter().map(Record::encoded_len).fold(NUMBER_BYTES, usize::saturating_add));
        output.extend_from_slice(&(self.records.len() as u64).to_le_bytes());
        for Record { revision, key, previous, .. } in &self.records {
            let previous = previous.as_ref().map(|previous| previous.as_entry().load());
            output.extend_from_slice(&revision.to_le_bytes());
            for string in [key, previous.as_ref().map(StoredEntry::encoding).unwrap_or_default()] {
                output.extend_from_slice(&(string.len() as u64).to_le_bytes());
                output.extend_from_slice(string);
            }
        }
        let writers = || self.records.iter().flat_map(|record| [&record.previous_writer, &record.deleter]);
        if writers().any(Option::is_some) {
            writers().for_each(|writer| put_writer(&mut output, writer.as_deref()));
        }
        output
    }

    /// Frees the memory of the large values, which `source` holds: it must be the segment's encoding.
    pub(super) fn seal(&mut self, source: Source) {
        let mut end = NUMBER_BYTES;
        for record in &mut self.records {
            end = end.saturating_add(record.encoded_len());
            if let Some(Previous::InMemory(entry)) = &record.previous
                && let Some(stored) = Previous::in_chunk([entry.key(), entry.value(), entry.encoded_metadata()], end, &source)
            {
                record.previous = Some(stored);
            }
        }
        self.source = Some(source);
    }

    /// Reads the values back into memory, because the segment is changing and its chunk is out of date.
    pub(super) fn unseal(&mut self) {
        let Some(source) = self.source.take() else { return };
        let mut chunk = None;
        for previous in self.records.iter_mut().filter_map(|record| record.previous.as_mut()) {
            if let Previous::InChunk(entry) = previous {
                *previous = Previous::InMemory(entry.load_from(chunk.get_or_insert_with(|| source.read_all())));
            }
        }
    }

    /// Decodes a chunk, or returns `None` if it is malformed. With a `source` for it, the large values are not copied.
    pub(super) fn decode_records(chunk: &[u8], source: Option<&Source>) -> Option<Vec<Record>> {
        let (mut rest, mut records) = (chunk, Vec::new());
        for _ in 0..take_number(&mut rest)? {
            let (revision, key, mut entry) = (take_number(&mut rest)?, take_string(&mut rest)?, take_string(&mut rest)?);
            let previous = if entry.is_empty() {
                None
            } else {
                let parts =
                    [take_string(&mut entry)?, take_string(&mut entry)?, Some(entry).filter(|rest| rest.len() == METADATA_BYTES)?];
                let stored = source.and_then(|source| Previous::in_chunk(parts, chunk.len().saturating_sub(rest.len()), source));
                let [key, value, metadata] = parts;
                Some(stored.unwrap_or_else(|| Previous::InMemory(StoredEntry::from_parts(key, value, metadata))))
            };
            records.push(Record { revision, key: key.into(), previous, previous_writer: None, deleter: None });
        }
        if !rest.is_empty() {
            for record in &mut records {
                (record.previous_writer, record.deleter) = (take_writer(&mut rest)?, take_writer(&mut rest)?);
            }
        }
        rest.is_empty().then_some(records)
    }
}

fn put_writer(output: &mut Vec<u8>, writer: Option<&Writer>) {
    let start = output.len();
    writer.iter().for_each(|writer| writer.encode_into(output));
    let [low, high, ..] = output.len().saturating_sub(start).to_le_bytes();
    output.splice(start..start, [low, high]);
}

fn take_writer(bytes: &mut &[u8]) -> Option<Option<Arc<Writer>>> {
    let length = u16::from_le_bytes(bytes.split_off(..2)?.try_into().ok()?);
    Some(Writer::decode(bytes.split_off(..usize::from(length))?).map(Arc::new))
}

fn take_number(bytes: &mut &[u8]) -> Option<u64> {
    bytes.split_off(..NUMBER_BYTES)?.try_into().ok().map(u64::from_le_bytes)
}

fn take_string<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take_number(bytes)?).ok()?;
    bytes.split_off(..length)
}
