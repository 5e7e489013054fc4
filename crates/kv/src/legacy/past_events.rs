//! Fetches the past events of one range (R34), which may reach further back than the feed of all keys (R35).

use crate::retry::execute_until_answered;
use crate::{Error, Store};
use pbft_message::codec;
use pbft_services::kv::{Command, EventsQuestion, FetchQuestion, RETRY_PAUSE, RangeEvents, ResponseBody, StoreError};
use tokio::time::sleep;

/// The number of fetches after which a gap counts as final. A compaction or a change of epoch can spoil one.
const GAP_ATTEMPTS: usize = 3;

impl Store {
    /// The first past events of a range of keys, with at least one whole revision. Returns `None` if the replicas decline: a
    /// [`Feed`](crate::Feed) then gives the events, or the reason.
    #[doc(hidden)]
    pub async fn past_events(&self, question: EventsQuestion) -> Option<RangeEvents> {
        let mut all = RangeEvents { events: Vec::new(), next: question.from };
        loop {
            let next = FetchQuestion::Events(EventsQuestion { from: all.next, ..question.clone() });
            all.append(codec::decode(&self.client().fetch(next.encode()).await?).ok()?);
            if !all.needs_more() {
                return Some(all);
            }
        }
    }

    /// Like [`past_events`](Self::past_events), after a feed has said that it starts only at `oldest`. Fails with `Compacted` if the
    /// range itself has lost events, and returns `None` if the client's rights have changed.
    #[doc(hidden)]
    pub async fn events_in_gap(&self, question: EventsQuestion, oldest: u64) -> Result<Option<RangeEvents>, Error> {
        for _ in 0..GAP_ATTEMPTS {
            let Some(zones) = self.zones().await? else { break };
            let floor = zones.floor_of(&question.keys);
            if question.from.revision < floor.oldest_event {
                return Err(StoreError::Compacted { oldest: floor.oldest_event }.into());
            }
            if let Some(found) = self.past_events(EventsQuestion { compacted: floor.compacted, ..question.clone() }).await {
                return Ok(Some(found));
            }
            let response = execute_until_answered(self, &Command::Rights).await?;
            if matches!(response.body, ResponseBody::Rights(rights) if rights.version != question.rights) {
                return Ok(None);
            }
            sleep(RETRY_PAUSE).await;
        }
        Err(StoreError::Compacted { oldest }.into())
    }
}
