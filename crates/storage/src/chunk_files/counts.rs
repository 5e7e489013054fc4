//! The figures that monitoring reports about the chunk files.

/// Figures about [`ChunkFiles`](crate::ChunkFiles), for monitoring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChunkCounts {
    /// The number of complete files.
    pub files: u64,
    /// The size of the chunks that are only in memory.
    pub unwritten_bytes: u64,
    /// The size of all chunks that the service has created since the files were opened.
    pub stored_bytes: u64,
    /// The size of the chunks that were written since then.
    pub written_bytes: u64,
    /// The number of reads that the cache could not answer.
    pub cache_misses: u64,
    /// The number of files that [`scrub`](crate::ChunkFiles::scrub) has checked.
    pub scrubbed: u64,
}
