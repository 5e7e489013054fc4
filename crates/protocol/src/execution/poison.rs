//! The ways in which a state transfer reply can be invalid.

use pbft_message::StatePart;

/// Invalid data in a state transfer reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Poison {
    /// The outline (the state's summary and chunk digests) does not match the certificate.
    #[error("the outline is not the state that the certificate names")]
    Outline,
    /// The chunk digests do not hash to the certified root.
    #[error("the digests of the {0:?} part's chunks do not give the certified root")]
    Leaves(StatePart),
    /// A piece extends beyond its chunk, or the chunk exceeds the size limit.
    #[error("a piece of chunk {index} of the {part:?} part exceeds the declared chunk size, or that size exceeds the limit")]
    Piece {
        /// The part.
        part: StatePart,
        /// The chunk's index.
        index: u32,
    },
    /// A chunk does not match its certified digest.
    #[error("chunk {index} of the {part:?} part is not the certified one")]
    Chunk {
        /// The part.
        part: StatePart,
        /// The chunk's index.
        index: u32,
    },
}
