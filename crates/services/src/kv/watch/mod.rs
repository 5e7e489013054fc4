//! Watches of selected keys (R26).
//!
//! A client names its `selection` in a `question`. Each replica answers with a page from a `search` of its history, and the client's
//! `tally` accepts what f + 1 pages state alike.

mod question;
mod search;
mod selection;
mod tally;

pub use question::{PageAssembler, PlacedEvent, Wait, WatchAnswer, WatchPage, WatchQuestion};
pub(super) use search::{Reader, Search, Stop};
pub use selection::Selection;
pub use tally::{Agreement, WatchTally};
