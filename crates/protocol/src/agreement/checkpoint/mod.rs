//! Checkpoints: agreeing on the executed state, so that the log and the journal can be truncated (R9).

mod compaction;
mod stable;
pub(super) mod state;
