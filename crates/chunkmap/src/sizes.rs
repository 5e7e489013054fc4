//! The limits on writes, and the sizes of a map's parts.

/// The longest key.
pub const MAX_KEY_BYTES: usize = 2 << 20;
/// The longest metadata.
pub const MAX_METADATA_BYTES: usize = u8::MAX as usize;
/// The longest value.
pub const MAX_VALUE_BYTES: usize = 16 << 20;

/// The sizes of a map's parts. They decide the contents of the chunks, so all replicas must use the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sizes {
    /// A segment of the log is sealed once it has this size.
    pub(crate) segment_bytes: usize,
    /// The size of the part of a table that a lookup reads.
    pub(crate) block_bytes: usize,
    /// The size at which tables are split.
    pub(crate) table_bytes: usize,
    /// The fewest entries for which a block or a table is split off. The structure above it holds a copy of its last key, and long
    /// keys must not make that structure as large as the index.
    pub(crate) min_entries: usize,
    /// The weight of the log's tail at which its keys move from memory into tables.
    pub(crate) tail_weight: usize,
    /// The garbage that the log may hold in addition to half of its live bytes.
    pub(crate) slack_bytes: u64,
    /// The size from which a record gets a segment of its own.
    pub(crate) min_lone_bytes: usize,
    /// The size for which a sealed segment counts at least. The rest is taken for garbage, so that the cleaner joins small segments.
    pub(crate) min_segment_bytes: usize,
    /// The fewest neighbouring marks of removals that get a table of their own.
    pub(crate) min_dense_marks: usize,
    /// The shortest value whose record the log keeps after its tail: 0, or 1 if the index alone holds the entries with empty values.
    pub(crate) min_kept_value_bytes: usize,
}

impl Sizes {
    /// The sizes for real clusters.
    pub const STANDARD: Self = Self {
        segment_bytes: 1 << 20,
        block_bytes: 4 << 10,
        table_bytes: 256 << 10,
        min_entries: 32,
        tail_weight: 8 << 20,
        slack_bytes: 64 << 20,
        min_lone_bytes: usize::MAX,
        min_segment_bytes: 0,
        min_dense_marks: usize::MAX,
        min_kept_value_bytes: 0,
    };

    /// Sizes for tests, with which a few hundred writes seal, merge and clean.
    pub const TINY: Self = Self {
        segment_bytes: 512,
        block_bytes: 96,
        table_bytes: 512,
        min_entries: 2,
        tail_weight: 1 << 10,
        slack_bytes: 8 << 10,
        ..Self::STANDARD
    };

    /// The same sizes, for a map that separates large values and dense marks of removals from its other data. Such a value can then be
    /// [taken over](crate::Entry::own_chunk), and [upkeep](crate::ChunkMap::maintain) removes such marks without further writes.
    #[must_use]
    pub(crate) fn separating(self) -> Self {
        Self {
            // Each chunk costs a sync, so smaller values share one.
            min_lone_bytes: (self.segment_bytes / 8).saturating_mul(3).max(self.table_bytes),
            min_segment_bytes: self.table_bytes / 4,
            min_dense_marks: self.min_entries.saturating_mul(4),
            ..self
        }
    }

    /// The same sizes, for a map whose user puts short values into the metadata. It must have them from its creation on.
    ///
    /// The log then drops the records with empty values at the end of its tail, so they never need cleaning. Blocks are smaller, because
    /// a lookup's block is all that it reads from the disk.
    #[doc(hidden)]
    #[must_use]
    pub const fn for_values_in_metadata(self) -> Self {
        Self { block_bytes: self.block_bytes / 4, min_kept_value_bytes: 1, ..self }
    }

    /// Whether the log keeps the record of a current value of this length.
    pub(crate) const fn keeps_record(&self, value_bytes: usize) -> bool {
        value_bytes >= self.min_kept_value_bytes
    }

    /// The size at which a segment of the log is sealed.
    pub const fn segment_bytes(&self) -> usize {
        self.segment_bytes
    }
}
