//! A table: one chunk of the index, which holds the pointers of a range of keys in order.
//!
//! The chunk is a sequence of *blocks*, each a list of pointers, followed by the *summary*. That is a list too: the table's filter,
//! and then the range and the last key of each block. A lookup reads the summary and at most one block.

use super::filter::{self, Probe};
use super::pointer::Pointer;
use crate::chunk::{Chunk, ChunkStore};
use crate::encoding::{List, Reader, preload, put_length, put_string};
use crate::slots::Item;
use crate::{Error, Sizes};
use std::ops::Range;
use std::sync::Arc;

/// The index of the first block in a summary.
const FIRST_BLOCK: usize = 1;

#[derive(Clone, Debug)]
pub(crate) struct Table {
    chunk: Chunk,
    /// The run to which the table belongs. Newer runs have higher numbers.
    pub run: u64,
    pub size: usize,
    summary_offset: usize,
    /// Whether more than half of the pointers mark removals.
    pub is_mostly_marks: bool,
    pub first_key: Arc<[u8]>,
    pub last_key: Arc<[u8]>,
}

impl Table {
    /// Writes ascending pointers to tables of about equal size.
    pub fn build_all(pointers: &[Pointer], run: u64, sizes: &Sizes, store: &dyn ChunkStore) -> Vec<Self> {
        let parts = split_evenly(pointers, sizes.table_bytes, sizes.min_entries);
        parts.filter_map(|part| Self::build(part, run, sizes, store)).collect()
    }

    fn build(pointers: &[Pointer], run: u64, sizes: &Sizes, store: &dyn ChunkStore) -> Option<Self> {
        let (first_key, last_key) = (pointers.first()?.key().into(), pointers.last()?.key().into());
        let mut bytes = Vec::new();
        let mut summary = vec![filter::build(pointers.iter().map(Pointer::key))];
        for block in split_evenly(pointers, sizes.block_bytes, sizes.min_entries) {
            let mut line = Vec::new();
            put_length(&mut line, bytes.len());
            List::encode(&mut bytes, block.iter().map(Pointer::encoding));
            put_length(&mut line, bytes.len());
            line.extend_from_slice(block.last()?.key());
            summary.push(line);
        }
        let summary_offset = bytes.len();
        List::encode(&mut bytes, summary.iter().map(Vec::as_slice));
        Some(Self {
            run,
            size: bytes.len(),
            summary_offset,
            is_mostly_marks: pointers.iter().filter(|pointer| pointer.record().is_none()).count() > pointers.len() / 2,
            first_key,
            last_key,
            chunk: store.store(bytes.into_boxed_slice().into()),
        })
    }

    /// A copy in memory, for reading the whole table without filling the store's cache.
    pub fn load(&self) -> Result<Self, Error> {
        Ok(Self { chunk: Arc::new(self.chunk.read_all()?), ..self.clone() })
    }

    pub(super) fn get(&self, key: &[u8], probe: Probe) -> Result<Option<Pointer>, Error> {
        let summary = self.summary()?;
        if !probe.passes(summary.item(0)?) {
            return Ok(None);
        }
        let found = Cursor::seek(self, summary, key)?.next().transpose()?;
        Ok(found.filter(|pointer| pointer.key() == key))
    }

    /// Announces the block that may hold a key. Returns `false` if the filter excludes the key.
    pub(super) fn prefetch(&self, key: &[u8], probe: Probe) -> Result<bool, Error> {
        let summary = self.summary()?;
        let passes = probe.passes(summary.item(0)?);
        if passes {
            self.chunk.prefetch(block_range(&summary, summary.search(FIRST_BLOCK, key, last_key_of)?)?);
        }
        Ok(passes)
    }

    /// The pointers from `start` on, which must not be above the last key.
    pub fn scan(&self, start: &[u8]) -> Result<Cursor<'_>, Error> {
        Cursor::seek(self, self.summary()?, start)
    }

    fn summary(&self) -> Result<List, Error> {
        List::decode(self.chunk.read(self.summary_offset..self.size)?)
    }

    fn block(&self, summary: &List, index: usize) -> Result<List, Error> {
        let bytes = self.chunk.read(block_range(summary, index)?)?;
        preload(&bytes);
        List::decode(bytes)
    }
}

impl Item for Table {
    fn chunk(&self) -> &Chunk {
        &self.chunk
    }

    fn describe(&self, output: &mut Vec<u8>) {
        output.extend_from_slice(&self.run.to_le_bytes());
        put_length(output, self.size);
        put_length(output, self.summary_offset);
        output.push(self.is_mostly_marks.into());
        put_string(output, &self.first_key);
        put_string(output, &self.last_key);
    }

    fn from_description(description: &mut Reader<'_>, chunk: Chunk) -> Result<Self, Error> {
        let (run, size, summary_offset) = (description.u64()?, description.length()?, description.length()?);
        Ok(Self {
            chunk,
            run,
            size,
            summary_offset,
            is_mostly_marks: description.u8()? != 0,
            first_key: description.string()?.into(),
            last_key: description.string()?.into(),
        })
    }
}

/// Iterates over a table's pointers, and reads each block when it gets there.
pub(crate) struct Cursor<'a> {
    table: &'a Table,
    summary: List,
    block: List,
    block_index: usize,
    pointer_index: usize,
}

impl<'a> Cursor<'a> {
    fn seek(table: &'a Table, summary: List, start: &[u8]) -> Result<Self, Error> {
        preload(summary.after_first()?);
        let block_index = summary.search(FIRST_BLOCK, start, last_key_of)?;
        let block = table.block(&summary, block_index)?;
        Ok(Self { table, summary, pointer_index: block.search(0, start, Pointer::key_of)?, block, block_index })
    }

    fn advance(&mut self) -> Result<Option<Pointer>, Error> {
        if self.pointer_index >= self.block.len() {
            self.block_index = self.block_index.saturating_add(1);
            if self.block_index >= self.summary.len() {
                return Ok(None);
            }
            (self.block, self.pointer_index) = (self.table.block(&self.summary, self.block_index)?, 0);
        }
        let pointer = Pointer::decode(self.block.shared_item(self.pointer_index)?)?;
        self.pointer_index = self.pointer_index.saturating_add(1);
        Ok(Some(pointer))
    }
}

impl Iterator for Cursor<'_> {
    type Item = Result<Pointer, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.advance().transpose()
    }
}

fn block_range(summary: &List, index: usize) -> Result<Range<usize>, Error> {
    let mut line = Reader(summary.item(index)?);
    Ok(line.length()?..line.length()?)
}

/// The key in a summary's line for a block.
fn last_key_of(line: &[u8]) -> Result<&[u8], Error> {
    let mut fields = Reader(line);
    fields.take(8)?;
    Ok(fields.0)
}

/// Splits pointers into parts of about equal size, as few as `target_bytes` allows. No part is cut below `min_entries`.
fn split_evenly(mut pointers: &[Pointer], target_bytes: usize, min_entries: usize) -> impl Iterator<Item = &[Pointer]> {
    let total: usize = pointers.iter().map(|pointer| pointer.encoding().len()).sum();
    let part_bytes = total.div_ceil(total.div_ceil(target_bytes).max(1));
    std::iter::from_fn(move || {
        let mut bytes = 0_usize;
        let last = pointers.iter().position(|pointer| {
            bytes = bytes.saturating_add(pointer.encoding().len());
            bytes >= part_bytes
        });
        let count = last.map_or(pointers.len(), |last| last.saturating_add(1).max(min_entries));
        let count = if pointers.len().saturating_sub(count) < min_entries { pointers.len() } else { count };
        pointers.split_off(..count).filter(|part| !part.is_empty())
    })
}
