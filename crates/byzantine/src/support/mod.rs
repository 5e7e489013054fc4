//! Helpers shared by the strategies.

mod context;
mod echo;
mod false_view_changes;
pub mod new_views;
mod recent;
mod rewrite;

pub use context::Context;
pub use echo::Echo;
pub use false_view_changes::FalseViewChanges;
pub use recent::Recent;
pub use rewrite::{ProposalCache, ViewTracker, conflicting_proposal, rewriting, rewriting_bodies, send_to, with_signature};
