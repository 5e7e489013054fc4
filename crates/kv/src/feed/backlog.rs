//! Fetches the events that did not fit into the replicas' answers (R34). Fetched pages are larger, and only one replica sends each.

use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use pbft_client::Client;
use pbft_message::codec;
use pbft_services::kv::{Cursor, FetchQuestion, WatchPage, WatchQuestion};

/// The pages that a distant client fetches at once. Each covers a span of revisions.
const DISTANT_PAGES: usize = 8;
/// The expected size of a span. It leaves room in the page, because a span that does not fit wastes the later ones.
const SPAN_BYTES: u64 = 1 << 20;

/// Revisions that a correct replica has reached.
#[derive(Clone, Copy)]
pub(super) struct Backlog {
    /// The first revision after them.
    pub end: u64,
    /// The number of revisions in a span, or 0 if a single one may be too large.
    span: u64,
}

impl Backlog {
    /// The revisions before `end` that follow a page, if there are any. They are expected to be as large as those in it.
    pub fn after(from: Cursor, page: &WatchPage, end: u64) -> Option<Self> {
        let first = page.events.first().map_or(from.revision, |first| first.event.revision);
        let revisions = page.next.revision.saturating_sub(first);
        let span = revisions.saturating_mul(SPAN_BYTES).checked_div(codec::encoded_size(page) as u64)?;
        (page.next.revision < end).then_some(Self { end, span: span.max(revisions.min(1)) })
    }

    /// The next events, or `None` if the replicas decline.
    pub async fn fetch(self, client: &Client, question: &WatchQuestion) -> Option<WatchPage> {
        let encode = |from: Cursor, end: u64| FetchQuestion::Watched(WatchQuestion { from, ..question.clone() }, end).encode();
        if self.span == 0 || client.distance().is_zero() {
            return codec::decode(&client.fetch_urgently(encode(question.from, self.end)).await?).ok();
        }
        let mut fetches = FuturesOrdered::new();
        let mut from = question.from;
        while fetches.len() < DISTANT_PAGES && from.revision < self.end {
            let end = from.revision.saturating_add(self.span).min(self.end);
            fetches.push_back(async move { (from, client.fetch_urgently(encode(from, end)).await) });
            from = Cursor::start_of(end);
        }

        let mut all = WatchPage { events: Vec::new(), next: question.from, more_through: None };
        while let Some((from, Some(bytes))) = fetches.next().await
            && from == all.next
        {
            let page: WatchPage = codec::decode(&bytes).ok()?;
            all.events.extend(page.events);
            all.next = page.next;
        }
        (all.next > question.from).then_some(all)
    }
}
