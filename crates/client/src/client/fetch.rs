//! Fetches a page from one replica, and its digest from f others (R34).

use super::fetcher::{MAX_AHEAD, MAX_URGENT};
use super::{Client, MAX_REPLICAS};
use crate::driver::{AnswerSender, Command};
use pbft_message::{Blob, Fetch, Genesis, MAX_FETCH_BYTES, ReplicaId, ReplicaMessage};
use pbft_protocol::session::{FetchPlan, FetchTally, Fetched};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

/// The round trips that a page may take while the congestion window opens.
const ROUND_TRIPS_PER_PAGE: u32 = 4;
/// The first and the longest interval at which a fetch is repeated, because replicas may drop it.
const FIRST_REPEAT: Duration = Duration::from_secs(2);
const LONGEST_REPEAT: Duration = Duration::from_secs(16);

/// One question, and the queries that have carried it.
struct Asking<'a> {
    client: &'a Client,
    question: Blob,
    answers: AnswerSender,
    queries: Vec<u64>,
}

impl Client {
    /// The page of the service's [`fetch`](pbft_protocol::service::Queries::fetch), as f + 1 replicas vouch for it. It waits through
    /// outages. Returns `None` if they decline, or if the epoch ends: then read the data in another way.
    pub async fn fetch(&self, question: Vec<u8>) -> Option<Blob> {
        let _turn = self.fetcher.turns.acquire().await;
        self.fetch_now(question).await
    }

    /// Like [`fetch`](Self::fetch), for one of several pages that a distant reader wants at once.
    #[doc(hidden)]
    pub async fn fetch_ahead(&self, question: Vec<u8>) -> Option<Blob> {
        let _turn = self.fetcher.turns_ahead.acquire().await;
        self.fetch_now(question).await
    }

    /// Like [`fetch`](Self::fetch), with turns of its own, so that events do not queue behind lists.
    #[doc(hidden)]
    pub async fn fetch_urgently(&self, question: Vec<u8>) -> Option<Blob> {
        let _turn = self.fetcher.urgent_turns.acquire().await;
        self.fetch_now(question).await
    }

    /// Like [`fetch`](Self::fetch), with turns of its own, so that the get of a key does not queue behind lists.
    #[doc(hidden)]
    pub async fn fetch_short(&self, question: Vec<u8>) -> Option<Blob> {
        let _turn = self.fetcher.short_turns.acquire().await;
        self.fetch_now(question).await
    }

    async fn plan_fetch(&self, members: &Genesis) -> FetchPlan {
        let mut sources = self.fetcher.sources.lock().await;
        if !self.distance().is_zero() {
            let mut replicas: Vec<_> = members.transport_keys().collect();
            replicas.sort_by_cached_key(|(_, key)| self.endpoint.min_round_trip(key).unwrap_or(Duration::MAX));
            sources.suggest(replicas.into_iter().map(|(id, _)| id).collect());
        }
        sources.plan(members)
    }

    async fn fetch_now(&self, question: Vec<u8>) -> Option<Blob> {
        let Fetched::Page { page, .. } = self.fetch_outcome(question).await? else { return None };
        Some(page)
    }

    /// Returns `None` if the question is too long, the epoch ends, or the client is closed.
    pub(super) async fn fetch_outcome(&self, question: Vec<u8>) -> Option<Fetched> {
        if question.len() > MAX_FETCH_BYTES {
            return None;
        }
        let configuration = self.chain().head().clone();
        let plan = self.plan_fetch(configuration.amended()).await;
        // The plan's times are those of a lone page from a nearby replica.
        let distance = self.distance();
        let free = self.fetcher.turns_ahead.available_permits().saturating_add(self.fetcher.urgent_turns.available_permits());
        let pages = (MAX_AHEAD + MAX_URGENT).saturating_sub(free).max(1) as u32;
        let patience = match plan.patience {
            Duration::ZERO => Duration::ZERO,
            lone => lone.saturating_mul(pages).saturating_add(distance.saturating_mul(ROUND_TRIPS_PER_PAGE)),
        };
        let (sender, mut answers) = mpsc::channel(MAX_REPLICAS);
        let mut asking = Asking { client: self, question: question.into(), answers: sender, queries: Vec::new() };
        asking.ask(vec![plan.source], false).await?;
        asking.ask(plan.witnesses.clone(), true).await?;

        let began = Instant::now();
        let mut tally = FetchTally::new(configuration.amended());
        let mut reserves = Some(plan.reserves.clone());
        let mut repeat = FIRST_REPEAT;
        loop {
            if let Some(reserves) = reserves.take_if(|_| tally.has_first_answers() || began.elapsed() >= patience) {
                asking.ask(reserves, false).await?;
            }
            let wait = if reserves.is_some() { patience.saturating_sub(began.elapsed()) } else { repeat };
            let received = timeout(wait, answers.recv()).await;
            // The replicas' ids and the threshold belong to one epoch.
            if self.chain().epoch() != configuration.epoch() {
                return None;
            }
            match received {
                Ok(Some((from, ReplicaMessage::Fetched { answer, .. }))) => {
                    let Some(outcome) = tally.add(from, answer) else { continue };
                    if let Fetched::Page { vouchers, .. } = &outcome {
                        let time = began.elapsed().saturating_sub(distance).checked_div(pages).unwrap_or_default();
                        self.fetcher.sources.lock().await.record(&plan, vouchers.clone(), time);
                    }
                    return Some(outcome);
                }
                Err(_) if reserves.is_none() => {
                    asking.repeat().await?;
                    repeat = repeat.saturating_mul(2).min(LONGEST_REPEAT);
                }
                _ => {}
            }
        }
    }
}

/// Both methods return `None` if the client is closed.
impl Asking<'_> {
    async fn ask(&mut self, replicas: Vec<ReplicaId>, digest_only: bool) -> Option<()> {
        let query = self.client.last_query.fetch_add(1, Ordering::Relaxed);
        self.queries.push(query);
        let fetch = Fetch { query, question: self.question.clone(), digest_only };
        self.client.commands.send(Command::Fetch { fetch, replicas, answers: self.answers.clone() }).await.ok()
    }

    async fn repeat(&self) -> Option<()> {
        for query in &self.queries {
            self.client.commands.send(Command::Repeat(*query)).await.ok()?;
        }
        Some(())
    }
}
