//! Checkpoints: agreeing on the executed state, so that the log and the journal can be truncated (R9).

pub(super) mod compaction;
mod stable;
pub(super) mod state;
