//! The three prioritised streams of a connection.

use std::fmt;

/// The QUIC stream priority of the oldest transfer. Each later one has a lower priority, above that of [`Lane::Bulk`].
pub(crate) const FIRST_TRANSFER_PRIORITY: i32 = 1;

/// One of the three streams of a connection in each direction. Frames keep their order within a lane, not across lanes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Highest priority: votes, view changes and most client traffic.
    Votes,
    /// Medium priority: batches and relayed requests.
    Bodies,
    /// Lowest priority: state transfer, evidence, and the pages that clients fetch.
    Bulk,
}

impl Lane {
    pub(crate) const ALL: [Self; 3] = [Self::Votes, Self::Bodies, Self::Bulk];

    /// The byte that opens a stream of this lane.
    pub(crate) const fn tag(self) -> u8 {
        match self {
            Self::Votes => 1,
            Self::Bodies => 2,
            Self::Bulk => 3,
        }
    }

    pub(crate) fn from_tag(tag: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|lane| lane.tag() == tag)
    }

    /// The QUIC stream priority; higher values are sent first.
    pub(crate) const fn priority(self) -> i32 {
        match self {
            Self::Votes => 3,
            Self::Bodies => 2,
            Self::Bulk => i32::MIN,
        }
    }
}

impl fmt::Display for Lane {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Votes => "votes",
            Self::Bodies => "bodies",
            Self::Bulk => "bulk",
        })
    }
}
