//! Fetches the events that did not fit into the replicas' answers (R34). Fetched pages are larger, and only one replica sends each.

use futures_util::future::{MaybeDone, maybe_done};
use pbft_client::Client;
use pbft_message::codec;
use pbft_services::kv::{Cursor, FetchQuestion, WatchPage, WatchQuestion};
use std::collections::VecDeque;
use tokio_util::task::AbortOnDropHandle;

/// The pages that a distant client fetches at once. Each covers a span of revisions.
const DISTANT_PAGES: usize = 8;
/// Within a site, these pages keep a replica at work while the earlier ones travel and are read.
const NEARBY_PAGES: usize = 3;
/// The expected size of a span. It leaves room in the page, because a span that does not fit wastes the later ones.
const SPAN_BYTES: u64 = 1 << 20;

/// Revisions that a correct replica has reached, and the fetches for them.
#[derive(Default)]
pub(super) struct Backlog {
    /// The first revision after them, if there are any.
    end: Option<u64>,
    /// The number of revisions in a span, or 0 if a single one may be too large.
    span: u64,
    under_way: VecDeque<Span>,
    /// Whether the reader has come back for more of the same keys. Until then, pages fetched ahead would often be wasted.
    is_steady: bool,
}

struct Span {
    from: Cursor,
    end: u64,
    page: MaybeDone<AbortOnDropHandle<Option<WatchPage>>>,
}

impl Backlog {
    pub const fn is_empty(&self) -> bool {
        self.end.is_none()
    }

    /// Notes the revisions that follow a page. They are expected to be as large as those in it.
    pub fn advance(&mut self, from: Cursor, page: &WatchPage) {
        let announced_end = page.more_through.map(|last| last.saturating_add(1));
        self.end = announced_end.or(self.end).filter(|end| page.next.revision < *end);
        if self.is_empty() {
            return;
        }
        let first = page.events.first().map_or(from.revision, |first| first.event.revision);
        let revisions = page.next.revision.saturating_sub(first);
        let span = revisions.saturating_mul(SPAN_BYTES).checked_div(codec::encoded_size(page) as u64).unwrap_or(0);
        self.span = span.max(revisions.min(1));
    }

    /// Abandons the pages under way, because they are for other keys or rights.
    pub fn restart(&mut self) {
        self.under_way.clear();
        self.is_steady = false;
    }

    /// The next events, or `None` if there are none or the replicas decline. Cancelling the call loses no page.
    pub async fn fetch(&mut self, client: &Client, question: &WatchQuestion) -> Option<WatchPage> {
        let end = self.end?;
        if self.under_way.front().is_some_and(|span| span.from != question.from) {
            self.restart();
        }
        self.start_spans(client, question, end);
        // A steady reader takes only the first page, and the others keep the link busy meanwhile.
        let count = if self.is_steady { 1 } else { self.under_way.len() };
        for span in self.under_way.iter_mut().take(count) {
            (&mut span.page).await;
        }
        self.is_steady = true;
        let page = self.join(count, question.from);
        if page.next == question.from {
            *self = Self::default();
            return None;
        }
        Some(page)
    }

    fn start_spans(&mut self, client: &Client, question: &WatchQuestion, end: u64) {
        let pages = self.pages_at_once(client, question.from);
        let span = if pages > 1 { self.span } else { u64::MAX };
        let mut from = self.under_way.back().map_or(question.from, |last| Cursor::start_of(last.end));
        while self.under_way.len() < pages && from.revision < end {
            let end = from.revision.saturating_add(span).min(end);
            // A task of its own returns the client's turn even if the reader pauses.
            let page = tokio::spawn(fetch_page(client.clone(), WatchQuestion { from, ..question.clone() }, end));
            self.under_way.push_back(Span { from, end, page: maybe_done(AbortOnDropHandle::new(page)) });
            from = Cursor::start_of(end);
        }
    }

    fn pages_at_once(&self, client: &Client, from: Cursor) -> usize {
        if self.span == 0 {
            return 1;
        }
        if !client.distance().is_zero() {
            return DISTANT_PAGES;
        }
        // Within a site, a wasted page costs more than a round trip. A revision that has not fitted into one suggests more such.
        let spans_fit = self.span > 1 || from.index == 0;
        if self.is_steady && spans_fit { NEARBY_PAGES } else { 1 }
    }

    /// Removes the first `count` pages, which have arrived, and joins them up to the first gap.
    fn join(&mut self, count: usize, from: Cursor) -> WatchPage {
        let mut all = WatchPage { events: Vec::new(), next: from, more_through: None };
        for span in self.under_way.drain(..count.min(self.under_way.len())) {
            let MaybeDone::Done(Ok(Some(page))) = span.page else { break };
            if span.from != all.next {
                break;
            }
            if all.events.is_empty() {
                all.events = page.events;
            } else {
                all.events.extend(page.events);
            }
            all.next = page.next;
        }
        all
    }
}

async fn fetch_page(client: Client, question: WatchQuestion, end: u64) -> Option<WatchPage> {
    let bytes = client.fetch_urgently(FetchQuestion::Watched(question, end).encode()).await?;
    codec::decode(&bytes).ok()
}
