//! Builds the pages of large reads in short steps (R34).
//!
//! A page describes past revisions, and ends by its contents alone. So all replicas give the same one, however many batches they
//! execute between the steps.
//!
//! Ordering a large read would put its result into the state, and make every replica send it. A client cannot know the size in
//! advance, so the replicas answer such a read with only a revision, and one of them then sends the pages.

mod budget;
mod command;
mod counts;
mod events;
mod first;
mod outline;
mod question;
mod range;
mod rank;

pub(super) use budget::Budget;
pub(super) use command::CommandJob;
pub(super) use counts::Counts;
pub(super) use events::{EventBuilder, EventsJob, MAX_INDEXED_KEYS};
pub(super) use first::FirstJob;
pub use outline::Outline;
pub(super) use outline::OutlineJob;
pub use question::{EventsQuestion, FetchQuestion, RangeEvents};
pub(super) use range::RangeJob;
pub use rank::Rank;
