//! The segments into which the log is divided.

use crate::Error;
use crate::chunk::Chunk;
use crate::encoding::{Reader, put_length};
use crate::slots::Item;

/// Consecutive records. The chunk is empty until the segment is sealed.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub chunk: Chunk,
    pub size: usize,
    /// The size of the records that hold a key's current value and must be [kept](crate::Sizes::keeps_record). The rest is garbage.
    pub live: usize,
}

impl Item for Segment {
    fn chunk(&self) -> &Chunk {
        &self.chunk
    }

    fn describe(&self, output: &mut Vec<u8>) {
        put_length(output, self.size);
        put_length(output, self.live);
    }

    fn from_description(description: &mut Reader<'_>, chunk: Chunk) -> Result<Self, Error> {
        Ok(Self { chunk, size: description.length()?, live: description.length()? })
    }
}
