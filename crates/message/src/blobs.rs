//! A list of byte strings in a single buffer.

use crate::{Blob, codec};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::Bytes;
use std::fmt;

/// A list of byte strings: the operations of a request, or their results.
///
/// The list is stored in encoded form, as one allocation. A replica holds many of them, in batches and in the reply cache (R8), and
/// shares them with its snapshots.
#[derive(Clone, PartialEq, Eq)]
pub struct Blobs(Blob);

impl Blobs {
    /// Copies the byte strings into a new list.
    pub fn new<T: AsRef<[u8]>>(list: &[T]) -> Self {
        Self::of(&list.iter().map(|one| Bytes::new(one.as_ref())).collect::<Vec<_>>())
    }

    fn of(list: &Vec<&Bytes>) -> Self {
        Self(codec::encode(list).into())
    }

    /// The list encoded in the last `size` bytes of `bytes`. Shares the buffer instead of copying.
    pub(crate) fn end_of(bytes: &Blob, size: usize) -> Self {
        let (_, end) = bytes.split_at(bytes.len().saturating_sub(size));
        Self(bytes.part(end))
    }

    /// The number of byte strings.
    pub fn len(&self) -> usize {
        codec::length(&self.0).map_or(0, |(count, _)| count)
    }

    /// Whether the list is empty.
    pub fn is_empty(&self) -> bool {
        codec::ByteStrings::of(&self.0).next().is_none()
    }

    /// Iterates over the byte strings.
    pub fn each(&self) -> impl Iterator<Item = &[u8]> {
        codec::ByteStrings::of(&self.0)
    }

    /// The byte strings as blobs that share this list's buffer.
    pub fn parts(&self) -> Vec<Blob> {
        self.each().map(|one| self.0.part(one)).collect()
    }
}

impl fmt::Debug for Blobs {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.parts()).finish()
    }
}

impl Serialize for Blobs {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(Some(self.len()))?;
        for one in self.each() {
            list.serialize_element(Bytes::new(one))?;
        }
        list.end()
    }
}

impl<'de> Deserialize<'de> for Blobs {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::of(&Vec::deserialize(deserializer)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r20_blobs_encode_like_a_vec_of_blobs() {
        for list in [&[b"one".as_slice(), b"", b"three"][..], &[], &[b""]] {
            let blobs = Blobs::new(list);
            assert!(blobs.each().eq(list.iter().copied()));
            assert_eq!((blobs.len(), blobs.is_empty()), (list.len(), list.is_empty()));
            let separate: Vec<_> = list.iter().map(|one| Blob::from(*one)).collect();
            assert_eq!(blobs.parts(), separate);
            let bytes = codec::encode(&blobs);
            assert_eq!(bytes, codec::encode(&separate));
            assert_eq!(codec::decode::<Blobs>(&bytes), Ok(blobs));
        }
    }
}
