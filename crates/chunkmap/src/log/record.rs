//! The records of the log, and their positions.

use crate::Error;
use crate::encoding::{Reader, put_length};
use crate::sizes::{MAX_KEY_BYTES, MAX_METADATA_BYTES, MAX_VALUE_BYTES};
use std::ops::Range;

/// The size of the three lengths with which a record starts.
const HEADER_BYTES: usize = 9;
/// The value length that marks a removal.
pub(crate) const NO_VALUE: usize = u32::MAX as usize;

/// The place where a record starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// The slot of the record's segment.
    pub slot: u32,
    pub offset: usize,
}

/// The place and size of a record that has a value. The value is at the record's end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extent {
    pub position: Position,
    pub record_bytes: usize,
    pub value_bytes: usize,
}

impl Extent {
    pub const fn new(position: Position, key: &[u8], metadata: &[u8], value_bytes: usize) -> Self {
        Self { position, record_bytes: record_bytes(key, metadata, value_bytes), value_bytes }
    }

    /// The value's place in its segment.
    pub const fn value_range(self) -> Range<usize> {
        let end = self.position.offset.saturating_add(self.record_bytes);
        end.saturating_sub(self.value_bytes)..end
    }
}

/// One write. It includes the key, so that the log's tail can be indexed again and the cleaner can look the record up.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Record<'a> {
    pub key: &'a [u8],
    pub metadata: &'a [u8],
    /// `None` removes the key.
    pub value: Option<&'a [u8]>,
}

impl<'a> Record<'a> {
    pub fn check(&self) -> Result<(), Error> {
        let limits = [
            ("key", self.key, MAX_KEY_BYTES),
            ("metadata", self.metadata, MAX_METADATA_BYTES),
            ("value", self.value.unwrap_or_default(), MAX_VALUE_BYTES),
        ];
        let exceeded = limits.into_iter().find(|(_, bytes, maximum)| bytes.len() > *maximum);
        exceeded.map_or(Ok(()), |(field, _, maximum)| Err(Error::TooLarge { field, maximum }))
    }

    pub fn size(&self) -> usize {
        record_bytes(self.key, self.metadata, self.value.map_or(0, <[u8]>::len))
    }

    pub fn encode(&self, output: &mut Vec<u8>) {
        put_length(output, self.key.len());
        self.encode_lengths(output);
        for field in [self.key, self.metadata, self.value.unwrap_or_default()] {
            output.extend_from_slice(field);
        }
    }

    /// Appends the lengths of the value and the metadata.
    pub fn encode_lengths(&self, output: &mut Vec<u8>) {
        put_length(output, self.value.map_or(NO_VALUE, <[u8]>::len));
        output.push(u8::try_from(self.metadata.len()).unwrap_or(u8::MAX));
    }

    /// Decodes the record that starts at `offset`.
    pub fn decode(segment: &'a [u8], offset: usize) -> Result<Self, Error> {
        let mut fields = Reader(segment);
        fields.take(offset)?;
        let (key, value, metadata) = (fields.length()?, fields.length()?, fields.u8()?);
        let (key, metadata) = (fields.take(key)?, fields.take(metadata.into())?);
        Ok(Self { key, metadata, value: (value != NO_VALUE).then(|| fields.take(value)).transpose()? })
    }
}

const fn record_bytes(key: &[u8], metadata: &[u8], value_bytes: usize) -> usize {
    HEADER_BYTES.saturating_add(key.len()).saturating_add(metadata.len()).saturating_add(value_bytes)
}
