//! The errors of a map.

/// The reason why an operation on a map has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The chunk store could not read a chunk, or found it damaged. The text names the chunk and the cause.
    #[error("cannot read the stored state: {0}")]
    Unreadable(String),
    /// The chunks were read correctly, but a map did not write them.
    #[error("the chunks are not the state of a map: {0}")]
    Malformed(&'static str),
    /// The service that owns the map has failed, for a reason other than its storage. A map never returns this.
    #[error("{0}")]
    Service(String),
    /// A write was refused, and changed nothing.
    #[error("the {field} is longer than {maximum} bytes")]
    TooLarge {
        /// `key`, `metadata` or `value`.
        field: &'static str,
        /// The field's limit in bytes.
        maximum: usize,
    },
}
