//! The work around checkpoints: resuming what waited for one, and compacting the journal (R9).

pub(super) mod beyond;
pub(super) mod compaction;
mod stable;
