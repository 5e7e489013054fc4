//! A reference-counted byte string.

use bytes::Bytes;
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::cell::RefCell;
use std::fmt;
use std::ops::Deref;

/// A shorter blob is always copied out of its encoding.
const MIN_SHARED_BYTES: usize = 16 << 10;

thread_local! {
    /// The encoding that this thread is decoding, if blobs may share it. serde cannot pass it to a visitor.
    static SOURCE: RefCell<Option<Blob>> = const { RefCell::new(None) };
}

/// Opaque bytes, cheap to clone. Decoding never allocates more than the size of the input.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Blob(pub Bytes);

impl Blob {
    /// A zero-copy slice. It keeps the whole buffer in memory, so copy data that must outlive the buffer.
    pub(crate) fn part(&self, part: &[u8]) -> Self {
        Self(self.0.slice_ref(part))
    }

    /// Runs `decode`, in which a large blob may share this one's memory.
    pub(crate) fn lend<T>(&self, decode: impl FnOnce() -> T) -> T {
        SOURCE.set(Some(self.clone()));
        let decoded = decode();
        SOURCE.set(None);
        decoded
    }

    /// Shares `part` only if it is at least half of this blob, so that it keeps little other memory alive.
    fn large_part(&self, part: &[u8]) -> Option<Self> {
        let whole = self.as_ptr_range();
        let wanted = part.as_ptr_range();
        let is_within = whole.start <= wanted.start && wanted.end <= whole.end;
        (is_within && part.len() >= self.len() / 2).then(|| self.part(part))
    }
}

impl Deref for Blob {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl AsRef<[u8]> for Blob {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl From<Vec<u8>> for Blob {
    fn from(bytes: Vec<u8>) -> Self {
        // Drop the spare capacity: many blobs are long-lived.
        Self(bytes.into_boxed_slice().into())
    }
}

impl From<&[u8]> for Blob {
    fn from(bytes: &[u8]) -> Self {
        Self(Bytes::copy_from_slice(bytes))
    }
}

impl fmt::Debug for Blob {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} bytes", self.0.len())
    }
}

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(BlobVisitor)
    }
}

struct BlobVisitor;

impl<'de> Visitor<'de> for BlobVisitor {
    type Value = Blob;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("bytes")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Blob, E> {
        Ok(bytes.into())
    }

    fn visit_borrowed_bytes<E: Error>(self, bytes: &'de [u8]) -> Result<Blob, E> {
        if bytes.len() < MIN_SHARED_BYTES {
            return Ok(bytes.into());
        }
        let shared = SOURCE.with_borrow(|source| source.as_ref()?.large_part(bytes));
        Ok(shared.unwrap_or_else(|| bytes.into()))
    }

    fn visit_byte_buf<E: Error>(self, bytes: Vec<u8>) -> Result<Blob, E> {
        Ok(bytes.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    #[test]
    fn only_a_large_blob_that_is_half_of_its_encoding_shares_it() {
        let cases = [([100, 1], [false, false]), ([20_000, 50_000], [false, true]), ([20_000, 20_000], [false, false])];
        for (lengths, expected) in cases {
            let blobs = lengths.map(|length| Blob::from(vec![7_u8; length]));
            let encoding = Blob::from(codec::encode(&blobs));
            let shares = |blob: Blob| encoding.as_ptr_range().contains(&blob.as_ptr());
            let decoded: [Blob; 2] = codec::decode_shared(&encoding).unwrap();
            assert_eq!(decoded, blobs);
            assert_eq!(decoded.map(shares), expected);
            assert_eq!(codec::decode::<[Blob; 2]>(&encoding).unwrap().map(shares), [false, false]);
        }
    }
}
