//! The store's history: a `record` of each change, with an `index` by key.
//!
//! The keys are cut into `zones`, each of which appends its records to a `queue` of `segment`s. The queues share a `budget`, and
//! `shrink` takes from the largest. Before store version 4 there is only one zone. A `purge` erases values from the records,
//! and the `purged` ranges keep reads away from those.
//!
//! The history is an undo log: a record holds the entry that its change replaced, so current reads never touch the history.

mod budget;
mod chunks;
mod discards;
mod dropped;
mod format;
mod index;
mod invariants;
mod previous;
mod purge;
mod purged;
mod queue;
mod record;
mod segment;
mod shrink;
mod slots;
mod state;
mod versions;
mod zones;

pub(super) use budget::{Budget, Kept};
pub(super) use chunks::{Catalogue, Extent, FrozenHistory};
pub use discards::RECENT_HISTORY_MICROS;
pub(super) use previous::{ChunkEntry, Previous};
pub(super) use purge::HistoryPurge;
pub(super) use purged::PurgedRanges;
pub(super) use record::{Record, Stamps};
pub(super) use slots::RING_SLOTS;
pub(super) use state::History;
pub use zones::{Floor, Zone, Zones};
