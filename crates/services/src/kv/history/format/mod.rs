//! The encodings of a segment. A segment keeps the one with which it began, so a change of version rewrites nothing.

mod encoded;
mod fields;
mod interleaved;
mod values_last;

pub(super) use encoded::Encoded;

use super::previous::Source;
use super::record::Record;
use pbft_chunkmap::Chunk;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Format {
    /// Store versions 2 and 3.
    Interleaved,
    /// From store version 4 on.
    ValuesLast,
}

impl Format {
    /// Encodes the records of a segment that is not sealed.
    pub fn encode(self, records: &VecDeque<Record>) -> Encoded {
        match self {
            Self::Interleaved => interleaved::encode(records),
            Self::ValuesLast => values_last::encode(records),
        }
    }

    /// Decodes a chunk, or returns `None` if it is malformed. Large values stay where they are. `slots` has all chunks of the history.
    pub fn decode(self, source: &Source, slots: &[Chunk]) -> Option<Vec<Record>> {
        match self {
            Self::Interleaved => interleaved::decode(source),
            Self::ValuesLast => values_last::decode(source, slots),
        }
    }
}
