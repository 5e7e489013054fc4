//! Gives a watch the events that it has selected and may read, as an answer (R26) or as a fetched page (R34).

use super::KeyValueStore;
use crate::kv::access::Caller;
use crate::kv::watch::{Reader, Search, Stop};
use crate::kv::{Cursor, Wait, WatchAnswer, WatchPage, WatchQuestion};
use pbft_message::{ClientId, codec};
use pbft_protocol::service::{FetchProgress, FetchStep};
use std::cmp::Ordering;

impl KeyValueStore {
    /// `bookmark` is the revision before which earlier calls for this question have found nothing.
    pub(super) fn answer_watch(&self, client: ClientId, question: WatchQuestion, bookmark: &mut u64) -> Option<Vec<u8>> {
        let Some(reader) = self.reader(client, &question) else { return Some(Vec::new()) };
        let rights = self.state.access.rights_version(client);
        let answer = match rights.cmp(&question.rights) {
            Ordering::Less => return None,
            Ordering::Equal => self.search_once(reader, question, bookmark)?,
            Ordering::Greater => WatchAnswer::RightsChanged,
        };
        Some(codec::encode(&answer))
    }

    fn search_once(&self, reader: Reader<'_>, question: WatchQuestion, bookmark: &mut u64) -> Option<WatchAnswer> {
        let state = &self.state;
        let from = question.from.max(Cursor::start_of(*bookmark));
        if from.revision > state.revision && question.wait != Wait::No {
            *bookmark = from.revision;
            return None;
        }
        let mut search = Search::new(question.selection, from, state.revision.saturating_add(1));
        let starts_too_early = question.is_first && *bookmark == 0 && from.revision < search.oldest(state);
        let stop = if starts_too_early { Stop::Loss } else { search.step(state, reader, self.budget().for_answer()) };
        let is_empty = search.page.events.is_empty();
        match stop {
            Stop::Loss if is_empty => {
                Some(WatchAnswer::Compacted { oldest: search.oldest(state), is_total: search.has_lost_all(state) })
            }
            Stop::End if is_empty && question.wait == Wait::ForEvent => {
                *bookmark = search.page.next.revision;
                None
            }
            Stop::End | Stop::Loss => Some(WatchAnswer::Page(search.page)),
            Stop::FullPage | Stop::FullStep => {
                Some(WatchAnswer::Page(WatchPage { more_through: Some(state.revision), ..search.page }))
            }
        }
    }

    /// Does a step on the page of the events before the revision `end`. Returns `None` to decline.
    pub(super) fn fetch_watched(
        &self,
        client: ClientId,
        question: WatchQuestion,
        end: u64,
        progress: &mut FetchProgress,
    ) -> Option<FetchStep> {
        let rights = self.state.access.rights_version(client);
        if rights < question.rights || self.state.revision.saturating_add(1) < end {
            return Some(FetchStep::Behind);
        }
        if rights > question.rights {
            return None;
        }
        let reader = self.reader(client, &question)?;
        let search: &mut Search =
            progress.get_or_insert_with(|| Box::new(Search::new(question.selection, question.from, end))).downcast_mut()?;
        match search.step(&self.state, reader, self.budget()) {
            Stop::Loss => None,
            _ if search.lacks_previous => None,
            Stop::FullStep => Some(FetchStep::Unfinished),
            Stop::End | Stop::FullPage => Some(FetchStep::Page(codec::encode(&search.page))),
        }
    }

    /// The client's rights, or `None` if the store has no answer to the question.
    fn reader(&self, client: ClientId, question: &WatchQuestion) -> Option<Reader<'_>> {
        if !self.state.rules().has_commands || !question.selection.is_well_formed() {
            return None;
        }
        if self.state.access.is_open() {
            return Some(Reader::Anyone);
        }
        let member = self.state.member(client).ok()?;
        Some(feed_reader(member).map_or(Reader::Nobody, Reader::Member))
    }
}

/// A gateway has the rights of its account, because its users share one feed.
pub(super) fn feed_reader(member: Caller<'_>) -> Option<Caller<'_>> {
    if member.user.is_some() { member.log_in(None).ok() } else { Some(member) }
}
