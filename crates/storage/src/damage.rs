//! The kinds of corruption that reading a journal or snapshot can detect.

/// The way in which a file is corrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// The header has a wrong checksum or magic number.
    #[error("the header is damaged, or this is another kind of file")]
    Header,
    /// The header is valid but does not match the file's name.
    #[error("the header belongs to a file of another name")]
    Name,
    /// The file was truncated or extended.
    #[error("the file is {found} bytes long instead of {expected}")]
    Size {
        /// The actual size in bytes.
        found: u64,
        /// The size recorded in the header.
        expected: u64,
    },
    /// A journal frame that was acknowledged as durable is invalid.
    #[error("a frame that was acknowledged is not valid")]
    Frame,
    /// A frame's checksum is correct, but its record lengths do not add up to its payload length.
    #[error("the records of the frame do not fill it")]
    Records,
    /// A snapshot's header blob or one of its chunks is missing, truncated or has a wrong checksum.
    #[error("the chunk is missing or cut off, or has a wrong checksum")]
    Chunk,
    /// A snapshot's whole-file digest does not match, or extra bytes follow it.
    #[error("the digest over the whole file does not match")]
    Digest,
}
