//! [`Feed`], the verified stream of all events (R26).

use crate::Error;
use pbft_client::{Client, ClientError};
use pbft_message::{RequestRefusal, codec};
use pbft_services::kv::{EventPage, Query, Revision, RevisionAssembler, StoreError, agreed_page};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The first and the longest interval at which an unanswered query is repeated. Replicas may drop queries, but on a slow link a
/// repetition only sends a large page again.
const FIRST_REPEAT: Duration = Duration::from_secs(2);
const LONGEST_REPEAT: Duration = Duration::from_secs(16);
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
        let mut repeat = FIRST_REPEAT;
        loop {
            match self.poll_replicas(&mut repeat).await? {
                Some(EventPage::Events(events)) => match self.assembler.extend(events) {
                    revisions if revisions.is_empty() => repeat = FIRST_REPEAT,
                    revisions => return Ok(revisions),
                },
                Some(EventPage::Compacted { oldest }) => return Err(StoreError::Compacted { oldest }.into()),
                None => sleep(STRAGGLER_WAIT).await,
            }
        }
    }

    /// Asks all replicas once. Returns `None` if no agreement is in sight, as when a compaction has reached only some of them.
    /// `repeat` is the time to wait for an answer, and grows whenever none comes.
    async fn poll_replicas(&self, repeat: &mut Duration) -> Result<Option<EventPage>, Error> {
        let (configuration, cursor) = (self.client.chain().head().clone(), self.assembler.cursor());
        // Replicas give an operator no events, which would look like an outage.
        if configuration.is_operator(self.client.id()) {
            return Err(ClientError::Refused(RequestRefusal::UnknownClient).into());
        }
        let members = configuration.amended();
        let mut answers = self.client.query_service(Query::Events(cursor).encode()).await?;
        let (mut pages, mut agreed, mut answered, mut empty) = (Vec::new(), None, 0_usize, 0_usize);
        // A replica without events answers with no bytes. Just after the switch, lagging replicas still do.
        let has_no_events = |empty| empty >= members.weak_quorum() && configuration.service_version() < 2;
        loop {
            let answer = match timeout(if agreed.is_some() { STRAGGLER_WAIT } else { *repeat }, answers.next()).await {
                // The thresholds belong to the epoch in which the query began.
                Ok(Some((_, answer))) if self.client.chain().epoch() == configuration.epoch() => answer,
                Err(_) if agreed.is_none() => {
                    *repeat = repeat.saturating_mul(2).min(LONGEST_REPEAT);
                    if answered >= members.quorum() {
                        // The others may be down, and a replica answers each query only once.
                        break;
                    }
                    answers.repeat().await;
                    continue;
                }
                _ => break,
            };
            (answered, empty) = (answered.saturating_add(1), empty.saturating_add(answer.is_empty().into()));
            pages.extend(codec::decode::<EventPage>(&answer).ok().filter(|page| page.can_answer(cursor)));
            agreed = agreed_page(&pages, members.weak_quorum());
            let is_settled = match &agreed {
                Some(agreed) => pages.len() >= members.quorum() || pages.iter().all(|page| page == agreed),
                // A quorum of answers is no reason to stop: faulty and lagging replicas may always be the first to answer.
                None => answered >= members.quorum() && has_no_events(empty),
            };
            if is_settled {
                break;
            }
        }
        if agreed.is_none() && has_no_events(empty) { Err(StoreError::Unsupported.into()) } else { Ok(agreed) }
    }
}
