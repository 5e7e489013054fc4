//! The verified stream of the events of all keys (R26).

use crate::retry::{FIRST_REPEAT, LONGEST_REPEAT, STRAGGLER_WAIT, current_rights};
use crate::store::Store;
use crate::{Error, Update};
use pbft_message::codec;
use pbft_services::kv::{
    ACCESS_STORE_VERSION, Cursor, Event, EventPage, EventsQuestion, KeyRange, Query, RangeEvents, RevisionAssembler, RightsVersion,
    StoreError, agreed_page,
};
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(crate) struct FeedOfAllKeys {
    store: Store,
    assembler: RevisionAssembler,
    /// The rights under which the replicas select the events (R28).
    rights: RightsVersion,
}

/// The answer on which enough replicas agree.
enum Agreed {
    Page(EventPage),
    RightsChanged,
}

impl FeedOfAllKeys {
    pub const fn new(store: Store, revision: u64, rights: RightsVersion) -> Self {
        Self { store, assembler: RevisionAssembler::new(revision), rights }
    }

    /// The first revision that has not been returned yet.
    pub const fn position(&self) -> u64 {
        self.assembler.cursor().revision
    }

    async fn advance(&mut self) -> Result<Update, Error> {
        let mut repeat = FIRST_REPEAT;
        loop {
            match self.poll_replicas(&mut repeat).await? {
                Some(Agreed::Page(EventPage::Events(events))) => match self.assembler.extend(events) {
                    revisions if revisions.is_empty() => repeat = FIRST_REPEAT,
                    mut revisions => {
                        revisions.iter_mut().for_each(|revision| revision.retain(|event| !event.is_placeholder()));
                        return Ok(Update::Revisions(revisions));
                    }
                },
                Some(Agreed::Page(EventPage::Compacted { oldest })) => return Err(StoreError::Compacted { oldest }.into()),
                Some(Agreed::RightsChanged) => {
                    let rights = current_rights(&self.store).await?;
                    // The start of an unfinished revision was selected under the old rights.
                    (self.rights, self.assembler) = (rights.version, RevisionAssembler::new(self.position()));
                    return Ok(Update::Rights(rights));
                }
                None => sleep(STRAGGLER_WAIT).await,
            }
        }
    }

    /// Like [`advance`](Self::advance), for a caller that needs only the events of some `ranges`. It passes revisions that only other
    /// keys have lost (R35).
    pub async fn advance_within(&mut self, ranges: &[KeyRange]) -> Result<Update, Error> {
        loop {
            let oldest = match self.advance().await {
                Err(Error::Store(StoreError::Compacted { oldest })) => oldest,
                update => return update,
            };
            if let Some(found) = Box::pin(self.fetch_gap(ranges, oldest)).await? {
                self.assembler = RevisionAssembler::new(found.next.revision);
                return Ok(Update::Revisions(found.revisions()));
            }
        }
    }

    /// The first events before `oldest`, or `None` if the rights have changed. Within a revision they are in the order of `ranges`.
    async fn fetch_gap(&self, ranges: &[KeyRange], oldest: u64) -> Result<Option<RangeEvents>, Error> {
        let from = Cursor { revision: self.position(), index: 0 };
        let mut all = RangeEvents { events: Vec::new(), next: Cursor { revision: oldest, index: 0 } };
        for keys in ranges {
            let question = EventsQuestion { keys: keys.clone(), from, end: all.next.revision, compacted: 0, rights: self.rights };
            let Some(found) = self.store.events_in_gap(question, oldest).await? else { return Ok(None) };
            all.append(found);
        }
        all.events.sort_by_key(|event| event.revision);
        Ok(Some(all))
    }

    /// Asks all replicas once. Returns `None` if no agreement is in sight, as when a compaction has reached only some of them.
    /// `repeat` is the time to wait for an answer, and grows whenever none comes.
    async fn poll_replicas(&self, repeat: &mut Duration) -> Result<Option<Agreed>, Error> {
        let client = self.store.client();
        let (configuration, cursor) = (client.chain().head().clone(), self.assembler.cursor());
        let members = configuration.amended();
        let has_rights = configuration.service_version() >= ACCESS_STORE_VERSION || self.rights > RightsVersion::default();
        let query = if has_rights { Query::EventsUnder(cursor, self.rights) } else { Query::Events(cursor) };
        let (mut answers, mut outdated) = (client.query_service(query.encode()).await?, 0_usize);
        let (mut pages, mut agreed, mut answered, mut empty) = (Vec::new(), None, 0_usize, 0_usize);
        // A replica without events answers with no bytes. Just after the switch, lagging replicas still do.
        let has_no_events = |empty| empty >= members.weak_quorum() && configuration.service_version() < 2;
        loop {
            let answer = match timeout(if agreed.is_some() { STRAGGLER_WAIT } else { *repeat }, answers.next()).await {
                // The thresholds belong to the epoch in which the query began.
                Ok(Some((_, answer))) if client.chain().epoch() == configuration.epoch() => answer,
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
            outdated = outdated.saturating_add((*answer == *Query::RIGHTS_CHANGED).into());
            if outdated >= members.weak_quorum() {
                return Ok(Some(Agreed::RightsChanged));
            }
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
        match agreed {
            None if has_no_events(empty) => Err(StoreError::Unsupported.into()),
            // The client has yet to learn of the switch to a version with accounts.
            Some(EventPage::Events(events)) if !has_rights && events.iter().any(Event::is_placeholder) => {
                Ok(Some(Agreed::RightsChanged))
            }
            agreed => Ok(agreed.map(Agreed::Page)),
        }
    }
}
