//! Decides what the replicas' answers to a watch's question prove (R26).

use super::{PlacedEvent, WatchAnswer, WatchPage};
use crate::kv::Cursor;
use crate::kv::feed::nth_highest;
use itertools::Itertools;
use pbft_message::codec;

/// A statement of f + 1 replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Agreement {
    /// An answer that holds.
    Answer(WatchAnswer),
    /// They do not know the question, because their store has version 1.
    Unsupported,
}

/// The answers to one question, within one epoch.
#[derive(Debug)]
pub struct WatchTally {
    from: Cursor,
    weak_quorum: usize,
    quorum: usize,
    pages: Vec<WatchPage>,
    floors: Vec<u64>,
    total_losses: usize,
    changed_rights: usize,
    unsupported: usize,
    /// The number of all other answers, impossible ones included.
    answered: usize,
}

impl WatchTally {
    /// A tally for a question at the position `from`.
    pub const fn new(from: Cursor, weak_quorum: usize, quorum: usize) -> Self {
        Self {
            from,
            weak_quorum,
            quorum,
            pages: Vec::new(),
            floors: Vec::new(),
            total_losses: 0,
            changed_rights: 0,
            unsupported: 0,
            answered: 0,
        }
    }

    /// Adds the answer of a replica that has not answered yet.
    pub fn add(&mut self, answer: &[u8]) {
        if answer.is_empty() {
            self.unsupported = self.unsupported.saturating_add(1);
            return;
        }
        self.answered = self.answered.saturating_add(1);
        match codec::decode(answer) {
            Ok(WatchAnswer::Page(page)) if is_in_order(self.from, &page) => self.pages.push(page),
            Ok(WatchAnswer::Compacted { oldest, is_total }) if oldest > self.from.revision => {
                self.floors.push(oldest);
                self.total_losses = self.total_losses.saturating_add(is_total.into());
            }
            Ok(WatchAnswer::RightsChanged) => self.changed_rights = self.changed_rights.saturating_add(1),
            _ => {}
        }
    }

    /// The best statement that the answers so far prove.
    pub fn agreement(&self) -> Option<Agreement> {
        let answer = if self.changed_rights >= self.weak_quorum {
            WatchAnswer::RightsChanged
        } else if let Some(page) = self.longest_shared_page() {
            WatchAnswer::Page(page)
        } else if let Some(oldest) = nth_highest(self.floors.clone(), self.weak_quorum) {
            WatchAnswer::Compacted { oldest, is_total: self.total_losses >= self.weak_quorum }
        } else if self.pages_without_progress() >= self.weak_quorum {
            WatchAnswer::Page(WatchPage { events: Vec::new(), next: self.from, more_through: None })
        } else {
            return (self.unsupported >= self.weak_quorum).then_some(Agreement::Unsupported);
        };
        Some(Agreement::Answer(answer))
    }

    /// Whether further answers are not worth a wait. A liar that answers first must not shorten the pages, or hide a backlog.
    pub fn is_settled(&self, agreement: &Agreement) -> bool {
        match agreement {
            Agreement::Answer(WatchAnswer::Page(agreed)) if agreed.next == self.from => {
                self.pages_without_progress() >= self.quorum
            }
            Agreement::Answer(WatchAnswer::Page(agreed)) => {
                self.answered >= self.quorum || self.pages.iter().all(|page| is_exhausted_by(page, agreed))
            }
            // One correct replica may have forgotten, by a restart, that nothing was lost.
            Agreement::Answer(WatchAnswer::Compacted { .. }) => self.floors.len() >= self.quorum,
            Agreement::Answer(WatchAnswer::RightsChanged) | Agreement::Unsupported => true,
        }
    }

    /// Replicas are at different revisions, so this is the longest start of a page that f + 1 of them share.
    fn longest_shared_page(&self) -> Option<WatchPage> {
        let supported_end = |page: &WatchPage| {
            let ends = self.pages.iter().map(|other| end_of_shared(page, other)).collect();
            nth_highest(ends, self.weak_quorum)
        };
        let supported = self.pages.iter().filter_map(|page| Some((supported_end(page)?, page)));
        let (next, page) = supported.max_by_key(|(end, _)| *end)?;
        let events = page.events.iter().take_while(|event| event.at() < next).cloned().collect();
        let backlogs = self.pages.iter().filter_map(|page| page.more_through).collect();
        (next > self.from).then(|| WatchPage { events, next, more_through: nth_highest(backlogs, self.weak_quorum) })
    }

    fn pages_without_progress(&self) -> usize {
        self.pages.iter().filter(|page| page.next == self.from).count()
    }
}

/// Whether the events ascend within the page's span. Two pages can be compared only then.
fn is_in_order(from: Cursor, page: &WatchPage) -> bool {
    let first = page.events.first().map_or(page.next, PlacedEvent::at);
    let positions = page.events.iter().map(PlacedEvent::at).chain([page.next]);
    from <= first && positions.tuple_windows().all(|(one, next)| one < next)
}

/// The first position about which two pages differ, or which one of them does not cover.
fn end_of_shared(one: &WatchPage, other: &WatchPage) -> Cursor {
    let shared = one.events.iter().zip(&other.events).take_while(|(left, right)| left == right).count();
    let end = |page: &WatchPage| page.events.get(shared).map_or(page.next, PlacedEvent::at);
    end(one).min(end(other))
}

/// Whether the agreed page holds all that another one has to offer.
fn is_exhausted_by(page: &WatchPage, agreed: &WatchPage) -> bool {
    let is_covered = page.events.last().map_or(page.next <= agreed.next, |last| last.at() < agreed.next);
    is_covered && page.more_through.is_none()
}
