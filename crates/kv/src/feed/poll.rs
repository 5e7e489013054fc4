//! Asks all replicas one question of a watch (R26).

use crate::Error;
use crate::retry::{FIRST_REPEAT, LONGEST_REPEAT, STRAGGLER_WAIT};
use pbft_client::{Client, ClientError, ServiceAnswers};
use pbft_message::RequestRefusal;
use pbft_services::kv::{Agreement, StoreError, Wait, WatchAnswer, WatchQuestion, WatchTally};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A question that is withdrawn if it ends unanswered. Abandoned ones would otherwise all get the next event.
struct OpenQuestion {
    answers: ServiceAnswers,
    is_answered: bool,
}

impl Drop for OpenQuestion {
    fn drop(&mut self) {
        if !self.is_answered {
            self.answers.withdraw();
        }
    }
}

/// The time to wait for further answers once f + 1 agree. It grows whenever it was too short. Otherwise a liar that answers first
/// could hold a watch to a trickle, if all but one of the correct replicas have slow links.
#[derive(Default)]
pub(super) struct Patience {
    extra: Duration,
}

impl Patience {
    /// Beyond a quorum, the remaining replicas may all be faulty.
    fn time(&self, client: &Client, has_quorum: bool) -> Duration {
        let usual = STRAGGLER_WAIT.saturating_add(client.distance());
        if has_quorum { usual } else { usual.saturating_add(self.extra) }
    }

    fn lengthen(&mut self) {
        self.extra = self.extra.saturating_mul(2).clamp(STRAGGLER_WAIT, LONGEST_REPEAT);
    }

    fn shorten(&mut self) {
        self.extra = self.extra.mul_f32(0.75);
    }
}

/// Waits, through outages too, for f + 1 replicas to agree. If no event comes for a while, any later revision ends the wait, so that
/// the position of a quiet watch stays recent.
pub(super) async fn poll(client: &Client, mut question: WatchQuestion, patience: &mut Patience) -> Result<WatchAnswer, Error> {
    let mut repeat = FIRST_REPEAT;
    loop {
        match ask(client, &question, &mut repeat, patience).await? {
            Some(Agreement::Answer(answer)) => return Ok(answer),
            Some(Agreement::Unsupported) => return Err(StoreError::Unsupported.into()),
            None => {}
        }
        match question.wait {
            Wait::ForEvent => question.wait = Wait::ForRevision,
            Wait::ForRevision | Wait::No => sleep(STRAGGLER_WAIT).await,
        }
    }
}

/// Returns `None` if no agreement is in sight, as when a compaction has reached only some replicas. `repeat` is the time to wait for
/// an answer, and grows whenever none comes.
async fn ask(
    client: &Client,
    question: &WatchQuestion,
    repeat: &mut Duration,
    patience: &mut Patience,
) -> Result<Option<Agreement>, Error> {
    let configuration = client.chain().head().clone();
    // Replicas give an operator no events, which would look like an outage.
    if configuration.is_operator(client.id()) {
        return Err(ClientError::Refused(RequestRefusal::UnknownClient).into());
    }
    let members = configuration.amended();
    // Store version 1 has no events. Just after the switch from it, a lagging replica and a liar may still say so.
    let is_credible = |agreement: &Agreement| *agreement != Agreement::Unsupported || configuration.store_version() < 2;
    let mut open = OpenQuestion { answers: client.query_service(question.encode()).await?, is_answered: false };
    let mut tally = WatchTally::new(question.from, members.weak_quorum(), members.quorum());
    let mut agreement = None;
    let mut answered = 0_usize;
    let mut is_settled = false;
    while !is_settled && (agreement.is_none() || answered < client.connected().len()) {
        let time = if agreement.is_some() { patience.time(client, answered >= members.quorum()) } else { *repeat };
        match timeout(time, open.answers.next()).await {
            // The thresholds belong to the epoch in which the query began.
            Ok(Some((_, answer))) if client.chain().epoch() == configuration.epoch() => {
                answered = answered.saturating_add(1);
                tally.add(&answer);
                agreement = tally.agreement().filter(is_credible);
                is_settled = agreement.as_ref().is_some_and(|agreement| tally.is_settled(agreement));
            }
            Err(_) if agreement.is_some() => {
                patience.lengthen();
                break;
            }
            Err(_) if question.wait != Wait::ForEvent => {
                *repeat = repeat.saturating_mul(2).min(LONGEST_REPEAT);
                if answered >= client.connected().len().clamp(members.weak_quorum(), members.quorum()) {
                    // The others may be down or out of reach, and a replica answers each query only once.
                    break;
                }
                open.answers.repeat().await;
            }
            _ => break,
        }
    }
    if is_settled {
        patience.shorten();
    } else if question.wait == Wait::ForEvent && matches!(agreement, Some(Agreement::Answer(WatchAnswer::Compacted { .. }))) {
        // The others may be silent because they know that nothing was lost.
        return Ok(None);
    }
    open.is_answered = agreement.is_some();
    Ok(agreement)
}
