//! The questions of fetches, and the steps that a client takes before and after one.

use super::Rank;
use crate::kv::{Action, Command, Cursor, Event, KeyRange, Login, Range, RangeEnd, RangeResult, RightsVersion, WatchQuestion};
use pbft_message::codec;
use serde::{Deserialize, Serialize};

/// The question of a fetch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum FetchQuestion {
    /// Asks for the [`RangeResult`] of a range in key order, at the revision that it names.
    Range(Option<Login>, Range),
    /// Asks for [`RangeEvents`].
    Events(EventsQuestion),
    /// Asks for the [`WatchPage`](crate::kv::WatchPage) of the events before a revision.
    Watched(WatchQuestion, u64),
    /// Asks for the [`Outline`](super::Outline) of a range in key order.
    Outline(Option<Login>, Range),
    /// Like [`Range`](Self::Range), without the count.
    Part(Option<Login>, Range),
    /// Asks for the [`RangeResult`] of the first entries of a sorted range, or of the first after a rank.
    First(Option<Login>, Range, Option<Rank>),
    /// Asks for the [`Response`](crate::kv::Response) that a read-only action or transaction had at a revision.
    Command(Option<Login>, Command, u64),
}

/// Asks for the past events of a range of keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventsQuestion {
    /// The keys, all of which the client must be allowed to read.
    pub keys: KeyRange,
    /// The position among the events of all keys.
    pub from: Cursor,
    /// The first revision that is not wanted.
    pub end: u64,
    /// A revision at which the client knows the keys to be compacted, or 0. Its events come without the entries that they replaced.
    pub compacted: u64,
    /// The version of the rights for which the client has checked its watcher (R28).
    pub rights: RightsVersion,
}

/// All events of a range of keys up to a position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeEvents {
    /// The events, without their marks for the end of a revision.
    pub events: Vec<Event>,
    /// The position from which to go on. It may be within a revision.
    pub next: Cursor,
}

impl FetchQuestion {
    /// The range that is read, if any, and the login for which.
    pub(crate) const fn range(&self) -> Option<(Option<&Login>, &Range)> {
        match self {
            Self::Range(login, range) | Self::Outline(login, range) | Self::Part(login, range) | Self::First(login, range, _) => {
                Some((login.as_ref(), range))
            }
            Self::Events(_) | Self::Watched(..) | Self::Command(..) => None,
        }
    }

    /// Whether it asks for the response of a command whose actions each read one key.
    pub(crate) fn reads_single_keys(&self) -> bool {
        let is_short = |action: &Action| match action {
            Action::Range(range) => range.keys.end == RangeEnd::Start,
            // The actions of a nested transaction are in the same list.
            _ => matches!(action, Action::Nested(_)),
        };
        match self {
            Self::Command(_, Command::Action(action), _) => is_short(action),
            Self::Command(_, Command::Transaction(all), _) => {
                all.iter().flat_map(|one| one.success.iter().chain(&one.failure)).all(is_short)
            }
            _ => false,
        }
    }

    /// The canonical bytes.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }
}

impl Range {
    /// The read that gives the store's revision, and fails exactly if this range would. It reads no key, because it asks only for
    /// a count, and a read with an offset does not count.
    #[doc(hidden)]
    pub fn pin(&self) -> Command {
        Self { revision: self.revision, count_only: true, offset: 1, ..Self::new(self.keys.clone()) }.into()
    }

    /// Whether a result that this read has at two revisions also holds between them (R21). That is not so if a key could be
    /// created and deleted in between without leaving a trace in the result.
    #[doc(hidden)]
    pub fn holds_in_between(&self, result: &RangeResult) -> bool {
        let is_pin = self.count_only && self.offset > 0;
        let has_its_only_key = self.keys.end == RangeEnd::Start && !result.entries.is_empty();
        is_pin || has_its_only_key || self.revision > 0
    }

    /// The read of the entries that follow a partial page.
    #[doc(hidden)]
    #[must_use]
    pub fn after(mut self, page: &RangeResult) -> Self {
        let read = page.entries.len() as u64;
        self.revision = if self.revision == 0 { page.revision } else { self.revision };
        self.limit = self.limit.saturating_sub(read);
        match page.entries.last().filter(|_| self.sort.is_none()) {
            // Restart at the last key, and skip only that one.
            Some(last) => {
                if self.keys.end == RangeEnd::Prefix {
                    self.keys.end = RangeEnd::after_prefix(&self.keys.start);
                }
                self.keys.start = last.key.clone();
                self.offset = 1;
            }
            None => self.offset = self.offset.saturating_add(read),
        }
        self
    }
}
