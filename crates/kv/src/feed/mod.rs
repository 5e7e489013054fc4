//! [`Feed`], the verified stream of events (R26).

mod backlog;
mod poll;

use crate::persistent::current_rights;
use crate::{Error, Store, Update};
use backlog::Backlog;
use pbft_services::kv::{
    Interval, KeyRange, PageAssembler, Revision, RightsVersion, Selection, StoreError, Wait, WatchAnswer, WatchPage, WatchQuestion,
};
use poll::{Patience, poll};
use std::mem;

/// The first revision that has events. An empty store is at revision 1.
const FIRST_CHANGE: u64 = 2;

/// All events that the client may read, in order and without gaps. It fetches only when asked, and at most eight pages ahead, so a
/// slow reader costs little until its events are compacted.
pub struct Feed {
    store: Store,
    selection: Selection,
    assembler: PageAssembler,
    /// The rights under which the replicas select the events (R28).
    rights: RightsVersion,
    /// Whether the replicas have yet to check that the start is not compacted.
    is_new: bool,
    backlog: Backlog,
    patience: Patience,
    has_lost_all: bool,
}

impl Store {
    /// The events of all keys that the client may read, from `revision` on. It may be a future revision.
    pub fn feed(&self, revision: u64) -> Feed {
        self.feed_under(revision, RightsVersion::default())
    }

    /// Like [`feed`](Self::feed), for a caller that already knows this version of its [rights](Self::rights).
    pub fn feed_under(&self, revision: u64, rights: RightsVersion) -> Feed {
        Feed { is_new: true, ..self.resume_feed(Selection::of([(self.watched(Interval::prefix("")), true)]), revision, rights) }
    }

    /// Continues a watch of some keys. `revision` may be compacted, as long as they have lost no event.
    #[doc(hidden)]
    pub fn resume_feed(&self, selection: Selection, revision: u64, rights: RightsVersion) -> Feed {
        let assembler = PageAssembler::new(revision);
        Feed {
            store: self.without_receipts(),
            selection,
            assembler,
            rights,
            is_new: false,
            backlog: Backlog::default(),
            patience: Patience::default(),
            has_lost_all: false,
        }
    }
}

impl Feed {
    /// The first revision that has not been returned yet.
    pub const fn position(&self) -> u64 {
        self.assembler.cursor().revision
    }

    /// Waits, through outages too, for at least one more revision. Cancelling the call loses nothing.
    ///
    /// Fails with [`StoreError::Compacted`] if the history does not reach back to the position, and with [`Error::Seal`]
    /// if a new value does not open. The feed of [`Store::as_stored`] has the sealed bytes.
    pub async fn next(&mut self) -> Result<Vec<Revision>, Error> {
        loop {
            match self.opened_step(Wait::ForEvent).await? {
                Update::Revisions(revisions) if !revisions.is_empty() => return Ok(revisions),
                _ => {}
            }
        }
    }

    /// Like [`next`](Self::next), but also reports the revisions that the client may not read, and each change of its rights.
    pub async fn advance(&mut self) -> Result<Update, Error> {
        let start = self.position().max(FIRST_CHANGE);
        loop {
            let update = self.opened_step(Wait::ForRevision).await?;
            let Update::Revisions(found) = update else { return Ok(update) };
            if self.position() > start {
                let mut found = found.into_iter().peekable();
                let or_empty =
                    |revision| found.next_if(|next| next.revision == revision).unwrap_or(Revision { revision, events: Vec::new() });
                return Ok(Update::Revisions((start..self.position()).map(or_empty).collect()));
            }
        }
    }

    /// Waits for the next revisions, and returns at least the events of some `ranges` in them. Replaced entries may be missing.
    #[doc(hidden)]
    pub async fn advance_within(&mut self, ranges: &[KeyRange]) -> Result<Update, Error> {
        self.select(&Selection::of(ranges.iter().map(|keys| (self.store.watched(keys.into()), false))));
        self.opened_step(Wait::ForRevision).await
    }

    async fn opened_step(&mut self, wait: Wait) -> Result<Update, Error> {
        let start = self.position();
        let mut update = self.step(wait).await?;
        if let Update::Revisions(revisions) = &mut update {
            // After a call that fails or is cancelled, the next one must fetch the same revisions.
            let assembler = mem::replace(&mut self.assembler, PageAssembler::new(start));
            let backlog = mem::take(&mut self.backlog);
            for revision in revisions {
                self.store.open_events(&mut revision.events).await?;
            }
            self.assembler = assembler;
            self.backlog = backlog;
        }
        Ok(update)
    }

    /// Changes the keys from the position on.
    #[doc(hidden)]
    pub fn select(&mut self, selection: &Selection) {
        if self.selection != *selection {
            self.selection = selection.clone();
            self.restart_revision();
        }
    }

    /// Whether the replicas are known to have more, so that the next step will not wait for a write.
    #[doc(hidden)]
    pub const fn is_behind(&self) -> bool {
        !self.backlog.is_empty() || self.assembler.cursor().index > 0
    }

    /// After a failure by compaction, whether a feed of any part of the selection would fail too.
    #[doc(hidden)]
    pub const fn has_lost_all(&self) -> bool {
        self.has_lost_all
    }

    /// The next revisions with selected events, whose values are as they are stored. There may be none, and the position may advance
    /// all the same. Cancelling the call loses nothing.
    #[doc(hidden)]
    pub async fn step(&mut self, wait: Wait) -> Result<Update, Error> {
        let start = self.position();
        loop {
            match self.next_answer(wait).await? {
                WatchAnswer::Page(page) => {
                    let revisions = self.accept(page);
                    if self.position() > start || !self.is_behind() {
                        return Ok(Update::Revisions(revisions));
                    }
                }
                WatchAnswer::Compacted { oldest, is_total } => {
                    self.has_lost_all = is_total;
                    return Err(StoreError::Compacted { oldest }.into());
                }
                WatchAnswer::RightsChanged => {
                    let rights = current_rights(&self.store).await?;
                    self.rights = rights.version;
                    self.restart_revision();
                    return Ok(Update::Rights(rights));
                }
            }
        }
    }

    async fn next_answer(&mut self, wait: Wait) -> Result<WatchAnswer, Error> {
        // A first question is not left waiting, because a compaction would make its repetition fail.
        let wait = if self.is_behind() || (self.is_new && wait == Wait::ForEvent) { Wait::ForRevision } else { wait };
        let from = self.assembler.cursor();
        let question = WatchQuestion { selection: self.selection.clone(), from, rights: self.rights, wait, is_first: self.is_new };
        if let Some(page) = Box::pin(self.backlog.fetch(self.store.client(), &question)).await {
            return Ok(WatchAnswer::Page(page));
        }
        // After a declined fetch, this gives the events or the reason.
        poll(self.store.client(), question, &mut self.patience).await
    }

    fn accept(&mut self, page: WatchPage) -> Vec<Revision> {
        self.backlog.advance(self.assembler.cursor(), &page);
        self.is_new = false;
        self.assembler.extend(page)
    }

    /// Drops the start of an unfinished revision, which was selected by other keys or rights.
    fn restart_revision(&mut self) {
        self.assembler = PageAssembler::new(self.position());
        self.backlog.restart();
    }
}
