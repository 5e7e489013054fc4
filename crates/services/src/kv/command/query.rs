//! Events, and the queries that one replica answers without ordering (R26).

use crate::kv::Entry;
use pbft_message::{Blob, codec};
use serde::{Deserialize, Serialize};

/// A question for a single replica. Its answer is only that replica's claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Query {
    /// Asks for an [`EventPage`] that starts at the cursor. The replica answers once there is one.
    Events(Cursor),
    /// Asks for the store's `Option<Usage>`, which is `None` in version 1.
    Usage,
    /// Asks for the agreed time of the last batch that the replica has executed since its start, or 0, as a `u64`.
    AgreedTime,
    /// Like [`Events`](Self::Events), from store version 3 on. A replica answers with events only while the asker's rights have
    /// this version, so the asker knows which are [placeholders](Event::is_placeholder). After that it answers
    /// [`RIGHTS_CHANGED`](Self::RIGHTS_CHANGED).
    EventsUnder(Cursor, RightsVersion),
    /// Asks for the number of accounts that may write every key, as a `u64`.
    UnrestrictedAccounts,
    /// Asks for the [`AccountStatus`](super::AccountStatus) of each account, as a `Vec` in the policy's order.
    Accounts,
}

/// A value that grows whenever a client's rights, or those of its users, may have changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RightsVersion {
    /// The revision of the policy.
    pub policy: u64,
    /// The number of changes to the users and roles of the client's account.
    pub users: u64,
}

/// A position in the stream of events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Cursor {
    /// The revision.
    pub revision: u64,
    /// The number of that revision's events that come before the position.
    pub index: u64,
}

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The revision of the change.
    pub revision: u64,
    /// The key.
    pub key: Blob,
    /// The new entry, or `None` for a deletion.
    pub entry: Option<Entry>,
    /// The replaced entry. `None` for a new key, and at the compacted revision.
    pub previous: Option<Entry>,
    /// Whether this is the last event of its revision.
    pub ends_revision: bool,
}

/// A replica's answer to [`Query::Events`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventPage {
    /// Consecutive events from the cursor on.
    Events(Vec<Event>),
    /// The cursor is before the oldest event.
    Compacted {
        /// The oldest revision whose events are available.
        oldest: u64,
    },
}

impl Cursor {
    /// The position of a revision's first event.
    #[doc(hidden)]
    pub const fn start_of(revision: u64) -> Self {
        Self { revision, index: 0 }
    }
}

impl Event {
    /// Whether it only holds the position of an event that the asker may not read.
    pub fn is_placeholder(&self) -> bool {
        self.key.is_empty()
    }
}

impl EventPage {
    /// Whether a correct replica could give this answer for `cursor`. A client must ignore any other.
    pub const fn can_answer(&self, cursor: Cursor) -> bool {
        match self {
            Self::Events(events) => !events.is_empty(),
            Self::Compacted { oldest } => *oldest > cursor.revision,
        }
    }
}

impl Query {
    /// The answer to [`EventsUnder`](Self::EventsUnder) an outdated version. No page has these bytes.
    pub const RIGHTS_CHANGED: &[u8] = b"rights changed";

    /// The canonical bytes.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }
}
