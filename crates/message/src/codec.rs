//! The canonical encoding (R20). This is the only module that uses bincode.
//!
//! Integers are little-endian and fixed-width, lists have a 64-bit length, and there are no maps or floats.
//!
//! bincode 2.0.1 is unmaintained (RUSTSEC-2025-0141). The version is pinned and only decodes our own types. Every decoded value is
//! re-encoded and compared with the input, so a value has exactly one encoding.

use crate::Blob;
use bincode::config::{Configuration, Fixint, Limit, LittleEndian};
use bincode::enc::write::Writer;
use bincode::error::EncodeError;
use serde::{Deserialize, Serialize};

/// The maximum size of an encoded value, in bytes.
pub const MAX_ENCODED_BYTES: usize = 64 << 20;

const SMALL: usize = 64 << 10;
const MEDIUM: usize = 2 << 20;

const CONFIGURATION: Configuration<LittleEndian, Fixint, Limit<MAX_ENCODED_BYTES>> =
    bincode::config::standard().with_little_endian().with_fixed_int_encoding().with_limit::<MAX_ENCODED_BYTES>();

/// An error for bytes that are not the canonical encoding of a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The input is truncated, has a length beyond its end or the limit, or holds an invalid value.
    #[error("malformed encoding: {0}")]
    Malformed(String),
    /// The input has trailing bytes, or is a non-canonical encoding of the value.
    #[error("not the canonical encoding")]
    NotCanonical,
}

/// The canonical encoding of a value.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    // Allocate the exact size: a growing buffer would be copied several times.
    let mut bytes = Vec::with_capacity(encoded_size(value));
    // Writing to memory fails only for types that bincode cannot encode, such as a sequence of unknown length. We have none, and
    // any test of such a type would fail.
    match bincode::serde::encode_into_writer(value, &mut Bytes(&mut bytes), CONFIGURATION) {
        Ok(()) => bytes,
        Err(_) => Vec::new(),
    }
}

/// The length in bytes of a value's canonical encoding.
pub fn encoded_size<T: Serialize>(value: &T) -> usize {
    let mut size = 0;
    // As in `encode`, this does not fail for our types.
    let _ = bincode::serde::encode_into_writer(value, &mut Size(&mut size), CONFIGURATION);
    size
}

/// Decodes a value, which may borrow from `bytes`. Rejects non-canonical encodings.
pub fn decode<'a, T: Serialize + Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, DecodeError> {
    // bincode allocates a string from its length prefix, up to the limit. Use a lower limit for short inputs.
    let (value, consumed): (T, usize) = match bytes.len() {
        length if length <= SMALL => bincode::serde::borrow_decode_from_slice(bytes, CONFIGURATION.with_limit::<SMALL>()),
        length if length <= MEDIUM => bincode::serde::borrow_decode_from_slice(bytes, CONFIGURATION.with_limit::<MEDIUM>()),
        _ => bincode::serde::borrow_decode_from_slice(bytes, CONFIGURATION),
    }
    .map_err(malformed)?;
    if consumed != bytes.len() {
        return Err(DecodeError::NotCanonical);
    }
    let mut comparison = Comparison { expected: bytes };
    bincode::serde::encode_into_writer(&value, &mut comparison, CONFIGURATION).map_err(|_| DecodeError::NotCanonical)?;
    if !comparison.expected.is_empty() {
        return Err(DecodeError::NotCanonical);
    }
    Ok(value)
}

/// Like [`decode`], but a large [`Blob`] that is at least half of `bytes` shares their memory, and is neither copied nor compared.
pub fn decode_shared<'a, T: Serialize + Deserialize<'a>>(bytes: &'a Blob) -> Result<T, DecodeError> {
    bytes.lend(|| decode(bytes))
}

/// A zero-copy iterator over an encoded list of byte strings. Stops at the first malformed entry.
pub(crate) struct ByteStrings<'a> {
    rest: &'a [u8],
}

impl<'a> ByteStrings<'a> {
    pub fn of(list: &'a [u8]) -> Self {
        Self { rest: length(list).map_or(&[], |(_, rest)| rest) }
    }
}

impl<'a> Iterator for ByteStrings<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let (length, rest) = length(self.rest)?;
        let (next, rest) = rest.split_at_checked(length)?;
        self.rest = rest;
        Some(next)
    }
}

/// Splits off a length prefix.
pub(crate) fn length(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    Some((usize::try_from(u64::from_le_bytes(*length)).ok()?, rest))
}

fn malformed(error: bincode::error::DecodeError) -> DecodeError {
    DecodeError::Malformed(error.to_string())
}

/// A writer into memory.
struct Bytes<'a>(&'a mut Vec<u8>);

impl Writer for &mut Bytes<'_> {
    // Otherwise each integer that another crate encodes costs a call of `memmove`.
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

/// A writer that only counts bytes.
struct Size<'a>(&'a mut usize);

impl Writer for &mut Size<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        *self.0 = self.0.saturating_add(bytes.len());
        Ok(())
    }
}

/// A writer that compares its output with the expected bytes, without copying.
struct Comparison<'a> {
    expected: &'a [u8],
}

impl Writer for &mut Comparison<'_> {
    // Otherwise each integer that another crate decodes costs a call of `memcmp`.
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        // A value that borrows from the input is written from the same address, and need not be compared.
        let is_same = |(start, _): &(&[u8], &[u8])| std::ptr::eq(*start, bytes) || *start == bytes;
        self.expected = self.expected.split_at_checked(bytes.len()).filter(is_same).ok_or(EncodeError::Other("not canonical"))?.1;
        Ok(())
    }
}
