//! Fetches the events that did not fit into the replicas' answers (R34). Fetched pages are larger, and only one replica sends each.

use pbft_client::Client;
use pbft_message::codec;
use pbft_services::kv::{Cursor, FetchQuestion, WatchPage, WatchQuestion};
use std::collections::VecDeque;
use tokio_util::task::AbortOnDropHandle;

/// The pages that a distant client fetches at once. Each covers a span of revisions.
const DISTANT_PAGES: usize = 8;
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
    page: AbortOnDropHandle<Option<WatchPage>>,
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

    /// The next events, or `None` if there are none or the replicas decline.
    pub async fn fetch(&mut self, client: &Client, question: &WatchQuestion) -> Option<WatchPage> {
        let end = self.end?;
        if self.under_way.front().is_some_and(|span| span.from != question.from) {
            self.restart();
        }
        let page = if self.span == 0 || client.distance().is_zero() {
            self.restart();
            fetch_page(client.clone(), question.clone(), end).await
        } else {
            self.start_spans(client, question, end);
            self.collect(question.from).await
        };
        if page.is_none() {
            *self = Self::default();
        }
        page
    }

    fn start_spans(&mut self, client: &Client, question: &WatchQuestion, end: u64) {
        let mut from = self.under_way.back().map_or(question.from, |last| Cursor::start_of(last.end));
        while self.under_way.len() < DISTANT_PAGES && from.revision < end {
            let end = from.revision.saturating_add(self.span).min(end);
            // A task of its own returns the client's turn even if the reader pauses.
            let page = tokio::spawn(fetch_page(client.clone(), WatchQuestion { from, ..question.clone() }, end));
            self.under_way.push_back(Span { from, end, page: AbortOnDropHandle::new(page) });
            from = Cursor::start_of(end);
        }
    }

    /// Joins the pages under way. A steady reader takes only the first, and the others keep the link busy meanwhile.
    async fn collect(&mut self, from: Cursor) -> Option<WatchPage> {
        let mut all = WatchPage { events: Vec::new(), next: from, more_through: None };
        while let Some(span) = self.under_way.front_mut().filter(|span| span.from == all.next) {
            let page = (&mut span.page).await;
            self.under_way.pop_front();
            let Ok(Some(page)) = page else { break };
            all.events.extend(page.events);
            all.next = page.next;
            if self.is_steady {
                break;
            }
        }
        self.is_steady = true;
        (all.next > from).then_some(all)
    }
}

async fn fetch_page(client: Client, question: WatchQuestion, end: u64) -> Option<WatchPage> {
    let bytes = client.fetch_urgently(FetchQuestion::Watched(question, end).encode()).await?;
    codec::decode(&bytes).ok()
}
