//! An unordered read whose result depends on the time (R21).

/// No command, [`Operation`](crate::kv::Operation) or [`DeferrableRead`](super::DeferrableRead) starts with these bytes.
const PREFIX: &[u8] = b"\xfb\xff\xff\xff";

/// A read that names the current time. The store's own time is that of its last batch, and so stands still in an idle cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimedRead<'a> {
    /// The time in microseconds since 1970. It affects only this read's result.
    pub time: u64,
    /// The encoded [`Invocation`](super::Invocation).
    pub invocation: &'a [u8],
}

impl<'a> TimedRead<'a> {
    /// The canonical bytes, to be sent in a read.
    pub fn encode(&self) -> Vec<u8> {
        [PREFIX, &self.time.to_le_bytes(), self.invocation].concat()
    }

    /// Decodes such a read, or returns `None` for any other operation.
    pub fn decode(operation: &'a [u8]) -> Option<Self> {
        let (time, invocation) = operation.strip_prefix(PREFIX)?.split_first_chunk()?;
        Some(Self { time: u64::from_le_bytes(*time), invocation })
    }
}
