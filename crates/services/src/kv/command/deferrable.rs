//! An unordered read whose client prefers to fetch a large result (R21).

/// No command or [`Operation`](crate::kv::Operation) starts with these bytes.
const PREFIX: &[u8] = b"\xfc\xff\xff\xff";

/// A read that a replica may *defer*: it gives an empty result, and the client fetches the real one at the answer's revision (R34).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeferrableRead<'a> {
    /// The size above which the result is deferred, even if the answer has room for it.
    pub max_bytes: u32,
    /// The encoded [`Invocation`](super::Invocation).
    pub invocation: &'a [u8],
}

impl<'a> DeferrableRead<'a> {
    /// Up to this size, a copy of the result from every replica costs less than a fetch.
    pub const SMALL_BYTES: u32 = 64 << 10;

    /// The canonical bytes, to be sent in a read.
    pub fn encode(&self) -> Vec<u8> {
        [PREFIX, &self.max_bytes.to_le_bytes(), self.invocation].concat()
    }

    /// Decodes such a read, or returns `None` for any other operation.
    pub fn decode(operation: &'a [u8]) -> Option<Self> {
        let (max_bytes, invocation) = operation.strip_prefix(PREFIX)?.split_first_chunk()?;
        Some(Self { max_bytes: u32::from_le_bytes(*max_bytes), invocation })
    }

    /// The invocation of a deferrable read, or else the operation itself.
    pub fn invocation_of(operation: &'a [u8]) -> &'a [u8] {
        Self::decode(operation).map_or(operation, |read| read.invocation)
    }
}
