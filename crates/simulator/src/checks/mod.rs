//! The invariants, and the [`Checker`] that verifies them during a run. Each submodule adds the checks for one topic.

mod accusations;
mod batches;
mod certificates;
mod checker;
mod collusion;
mod inspection;
mod invariant;
mod membership;
mod own_votes;
mod promises;
mod proposals;
mod rate_limits;
mod recovery;
mod reference;
mod signatures;
mod suspicions;
mod validity;
mod view_changes;
mod votes;

pub use checker::{Checker, DurableGroup};
pub use invariant::{Invariant, Violation};
pub use promises::Promises;
pub use votes::{Vote, VoteKind};
