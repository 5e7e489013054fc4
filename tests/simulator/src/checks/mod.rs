//! The invariants, and the checks that verify them during a run.
//!
//! A replica's id has a meaning only within one epoch, so each epoch has its own [`Checker`] for votes, certificates and views. The
//! [`History`] follows what spans epochs: the chain, the executed batches and their results.

mod blame;
mod epoch;
mod history;
mod invariant;
mod promises;
mod records;
mod reference;
mod replay;
mod situation;
pub mod store;
mod verdict;
mod votes;

pub use blame::Blame;
pub use epoch::{Checker, Checkers};
pub use history::History;
pub use invariant::{Invariant, Violation};
pub use promises::Promises;
pub use records::{DurableGroup, records_in, split_by_epoch};
pub use replay::Replay;
pub use situation::{Situation, Situations};
pub use verdict::Verdict;
pub use votes::{Vote, VoteKind};
