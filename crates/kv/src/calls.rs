//! [`CallFeed`], the verified stream of a program's calls (R40).

use crate::{Error, Feed, Store, Update};
use pbft_services::kv::program::state_keys;
use pbft_services::kv::{Interval, RightsVersion, Selection, SettledCall, Wait};

/// The calls of a program, in order and without gaps, each with the parts that the client may read.
pub struct CallFeed(Feed);

impl Store {
    /// The calls after the one with this number. To continue a read of the state without a gap, pass its revision.
    pub fn calls_after(&self, number: u64) -> CallFeed {
        let everything = Selection::of([(Interval::prefix(""), false)]);
        CallFeed(self.resume_feed(everything, number.saturating_add(1), RightsVersion::default()))
    }

    /// The keys that a watch of `keys` selects. A program's reserved keys belong only to the feed of calls.
    #[doc(hidden)]
    pub fn watched(&self, keys: Interval) -> Interval {
        if self.client().chain().head().genesis().service.program { state_keys(keys) } else { keys }
    }
}

impl CallFeed {
    /// The number through which all calls have been returned.
    pub const fn number(&self) -> u64 {
        self.0.position().saturating_sub(1)
    }

    /// Waits, through outages too, until the [number](Self::number) may have risen. Returns no calls if the client may see none of them.
    ///
    /// Fails with [`Compacted`](pbft_services::kv::StoreError::Compacted) if the next call has left the history.
    pub async fn next(&mut self) -> Result<Vec<SettledCall>, Error> {
        Ok(match self.0.step(Wait::ForRevision).await? {
            Update::Revisions(revisions) => revisions.iter().map(|one| SettledCall::of(one.revision, &one.events)).collect(),
            Update::Rights(_) => Vec::new(),
        })
    }
}
