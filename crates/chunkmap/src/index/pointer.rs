//! The entries of the index.

use crate::Error;
use crate::encoding::{Reader, put_length};
use crate::log::{Extent, NO_VALUE, Position, Record};
use bytes::Bytes;
use std::cmp::Ordering;

/// The size of the slot, the offset and the value's length, with which a pointer starts.
const NUMBERS_BYTES: usize = 12;

/// A key with its metadata and the position of its record, or the mark that the key was removed. Pointers compare by key only.
#[derive(Clone, Debug)]
pub(crate) struct Pointer {
    /// The slot, the offset, the lengths of the value and the metadata, the metadata and the key.
    encoding: Bytes,
    key_offset: usize,
}

impl Pointer {
    pub fn to(record: Record<'_>, position: Position) -> Self {
        let key_offset = record.metadata.len().saturating_add(NUMBERS_BYTES + 1);
        let mut encoding = Vec::with_capacity(key_offset.saturating_add(record.key.len()));
        encoding.extend_from_slice(&position.slot.to_le_bytes());
        put_length(&mut encoding, position.offset);
        record.encode_lengths(&mut encoding);
        encoding.extend_from_slice(record.metadata);
        encoding.extend_from_slice(record.key);
        Self { encoding: encoding.into(), key_offset }
    }

    /// A pointer that is only for comparing with others.
    pub const fn probe(key: Bytes) -> Self {
        Self { encoding: key, key_offset: 0 }
    }

    pub fn decode(encoding: Bytes) -> Result<Self, Error> {
        Ok(Self { key_offset: encoding.len().saturating_sub(Self::key_of(&encoding)?.len()), encoding })
    }

    /// The key of an encoded pointer.
    pub fn key_of(encoding: &[u8]) -> Result<&[u8], Error> {
        let mut fields = Reader(encoding);
        fields.take(NUMBERS_BYTES)?;
        let metadata = fields.u8()?;
        fields.take(metadata.into())?;
        Ok(fields.0)
    }

    pub fn encoding(&self) -> &[u8] {
        &self.encoding
    }

    pub fn key(&self) -> &[u8] {
        self.encoding.get(self.key_offset..).unwrap_or_default()
    }

    pub fn metadata(&self) -> &[u8] {
        self.encoding.get(NUMBERS_BYTES + 1..self.key_offset).unwrap_or_default()
    }

    /// The record with the key's value, or `None` if the key was removed.
    pub fn record(&self) -> Option<Extent> {
        let mut fields = Reader(&self.encoding);
        let position = Position { slot: fields.u32().ok()?, offset: fields.length().ok()? };
        let value_bytes = fields.length().ok().filter(|length| *length != NO_VALUE)?;
        Some(Extent::new(position, self.key(), self.metadata(), value_bytes))
    }
}

/// Gives the key, for [`Prefixed`](crate::Prefixed).
impl AsRef<[u8]> for Pointer {
    fn as_ref(&self) -> &[u8] {
        self.key()
    }
}

impl Ord for Pointer {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(other.key())
    }
}

impl PartialOrd for Pointer {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Eq for Pointer {}

impl PartialEq for Pointer {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}
