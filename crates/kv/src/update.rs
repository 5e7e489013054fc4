//! [`Update`], the item of a feed.

use pbft_services::kv::{Revision, Rights};

/// One step of a [`Feed`](crate::Feed).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// The next revisions, with the events that the client may read. That may be none.
    Revisions(Vec<Revision>),
    /// The rights that apply to all further revisions.
    Rights(Rights),
}
