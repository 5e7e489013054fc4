//! [`Feed`], the verified stream of all events (R26).

use crate::Error;
use pbft_client::Client;
use pbft_message::codec;
use pbft_services::kv::{EventPage, Query, Revision, RevisionAssembler, StoreError, agreed_page};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The interval at which an unanswered query is repeated. Replicas may drop queries.
const REPEAT_INTERVAL: Duration = Duration::from_secs(2);
/// The time to wait for more answers while they disagree, or would extend the agreed page. Without it, a faulty replica that
/// answers first with one event would slow the feed to one event per round trip.
const STRAGGLER_WAIT: Duration = Duration::from_millis(20);

/// All events of the store, in order and without gaps. It holds at most one page per replica, and fetches only when asked, so a
/// slow reader costs nothing until its position is compacted.
pub struct Feed {
    client: Client,
    assembler: RevisionAssembler,
}

impl Feed {
    pub(crate) const fn new(client: Client, revision: u64) -> Self {
        Self { client, assembler: RevisionAssembler::new(revision) }
    }

    /// The first revision that has not been returned yet.
    pub const fn position(&self) -> u64 {
        self.assembler.cursor().revision
    }

    /// Waits, through outages too, for at least one more revision. Cancelling the call loses nothing.
    ///
    /// Fails with [`StoreError::Compacted`] if the history does not reach back to the position.
    pub async fn next(&mut self) -> Result<Vec<Revision>, Error> {
        // The limit doubles while answers arrive that do not suffice, because large pages take long on slow links.
        let mut limit = REPEAT_INTERVAL;
        loop {
            let mut pages = Vec::new();
            match timeout(limit, self.poll_replicas(&mut pages)).await {
                Ok(Ok(Some(EventPage::Events(events)))) => match self.assembler.extend(events) {
                    revisions if revisions.is_empty() => {}
                    revisions => return Ok(revisions),
                },
                Ok(Ok(Some(EventPage::Compacted { oldest }))) => return Err(StoreError::Compacted { oldest }.into()),
                Ok(Ok(None)) => sleep(STRAGGLER_WAIT).await,
                Ok(Err(error)) => return Err(error),
                Err(_) if pages.is_empty() => {}
                Err(_) => limit = limit.saturating_mul(2).min(REPEAT_INTERVAL.saturating_mul(16)),
            }
        }
    }

    /// Asks all replicas once. Returns `None` if the answers do not agree, as when a compaction has reached only some of them.
    async fn poll_replicas(&self, pages: &mut Vec<EventPage>) -> Result<Option<EventPage>, Error> {
        let members = self.client.chain().head().amended().clone();
        let mut answers = self.client.query_service(Query::Events(self.assembler.cursor()).encode()).await?;
        let (mut agreed, mut deadline, mut empty_answers) = (None, None, 0_usize);
        loop {
            let answer = match deadline {
                Some(deadline) => timeout_at(deadline, answers.next()).await.ok().flatten(),
                None => answers.next().await,
            };
            // The thresholds belong to the epoch in which the query began.
            let Some((_, answer)) = answer.filter(|_| self.client.chain().head().amended() == &members) else { return Ok(agreed) };
            empty_answers = empty_answers.saturating_add(answer.is_empty().into());
            if empty_answers >= members.quorum() {
                return Err(StoreError::Unsupported.into());
            }
            pages.extend(codec::decode::<EventPage>(&answer).ok().filter(|page| page.can_answer(self.assembler.cursor())));
            agreed = agreed_page(pages, members.weak_quorum());
            let has_quorum = pages.len() >= members.quorum();
            if agreed.is_some() && (has_quorum || pages.iter().all(|page| Some(page) == agreed.as_ref())) {
                return Ok(agreed);
            }
            if agreed.is_some() {
                deadline = deadline.or_else(|| Instant::now().checked_add(STRAGGLER_WAIT));
            }
        }
    }
}
