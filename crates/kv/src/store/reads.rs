//! Runs read-only commands without ordering them. A small result takes one round trip (R21), and a large one is fetched (R34).

use super::Store;
use crate::Error;
use pbft_message::codec;
use pbft_services::kv::{
    Action, ActionResult, Command, DEFERRAL_STORE_VERSION, DeferrableRead, FetchQuestion, Invocation, RangeEnd, Response,
    ResponseBody, TimedRead, Transaction, UNORDERED_REPORTS_STORE_VERSION,
};
use tokio::time::sleep;

/// The accepted answer to an unordered read.
pub(crate) enum Answer {
    Whole(Response),
    /// The result is large, and must be fetched at this revision.
    Deferred(u64),
}

impl Store {
    /// Runs a command, and orders it only if the replicas cannot answer it otherwise.
    pub(super) async fn read_or_order(&self, command: &Command) -> Result<Response, Error> {
        // The box keeps the future of a small read small.
        let response = match self.read_unordered(command).await? {
            Some(Answer::Whole(response)) => Some(response),
            Some(Answer::Deferred(revision)) => Box::pin(self.fetch_response(command, revision)).await?,
            None => None,
        };
        match response {
            Some(response) => Ok(response),
            None => self.order(command).await,
        }
    }

    /// Tries to run a command in one round trip.
    pub(crate) async fn read_unordered(&self, command: &Command) -> Result<Option<Answer>, Error> {
        let Some(operation) = self.encode_read(command) else { return Ok(None) };
        let read = self.client.try_read_lasting(operation, holds_in_between);
        let Some((result, revision)) = read.await else { return Ok(None) };
        if result.is_empty() {
            return Ok(Some(Answer::Deferred(revision)));
        }
        Ok(Some(Answer::Whole(Response::decode(&result)?.at_revision(revision))))
    }

    /// Returns `None` if the command must be ordered.
    fn encode_read(&self, command: &Command) -> Option<Vec<u8>> {
        if self.keeps_receipts() || !command.is_read() {
            return None;
        }
        match command {
            Command::Action(_) | Command::Transaction(_) => Some(self.encode_key_read(command)),
            _ if !command.is_report() || !self.may_read_reports() => None,
            Command::TimeToLive { .. } => {
                let time = self.clock.now(&self.client)?;
                Some(TimedRead { time, invocation: &self.encode(command) }.encode())
            }
            _ => Some(self.encode(command)),
        }
    }

    /// An attempt that the replicas are sure to decline would cost a round trip, and spoil the reads behind it.
    fn may_read_reports(&self) -> bool {
        let chain = self.client.chain();
        chain.head().store_version() >= UNORDERED_REPORTS_STORE_VERSION && !chain.head().is_operator(self.client.id())
    }

    fn encode_key_read(&self, command: &Command) -> Vec<u8> {
        let invocation = self.encode(command);
        if self.client.chain().head().store_version() < DEFERRAL_STORE_VERSION {
            return invocation;
        }
        // On long links, the round trip of a fetch costs more than the copies of any result that fits into an answer.
        let max_bytes = if self.client.is_distant() { u32::MAX } else { DeferrableRead::SMALL_BYTES };
        DeferrableRead { max_bytes, invocation: &invocation }.encode()
    }

    /// Returns `None` if the replicas decline.
    async fn fetch_response(&self, command: &Command, revision: u64) -> Result<Option<Response>, Error> {
        let question = FetchQuestion::Command(self.login().cloned(), command.clone(), revision).encode();
        // Other responses may be larger than a page, so a replica has room for fewer of them.
        let is_get = matches!(command, Command::Action(Action::Range(range)) if range.keys.end == RangeEnd::Start);
        let page = match (is_get, self.client.is_distant()) {
            (true, true) => self.unless_failing(self.client.fetch_ahead(question)).await?,
            (true, false) => self.unless_failing(self.client.fetch_short(question)).await?,
            (false, _) => self.unless_failing(self.client.fetch(question)).await?,
        };
        Ok(page.and_then(|page| codec::decode_shared(&page).ok()))
    }

    /// Awaits `fetches` until the cluster fails to answer. While it answers, a slow fetch is only waiting for its turn.
    pub(crate) async fn unless_failing<T>(&self, fetches: impl Future<Output = T>) -> Result<T, Error> {
        let failure = async {
            loop {
                sleep(self.client.timeout()).await;
                if let Err(error) = Box::pin(self.probe()).await {
                    return error;
                }
            }
        };
        tokio::select! {
            fetched = fetches => Ok(fetched),
            error = failure => Err(error),
        }
    }

    /// Runs an empty transaction, which needs no right to any key.
    async fn probe(&self) -> Result<(), Error> {
        let command = Command::Transaction(vec![Transaction::default()]);
        if self.read_unordered(&command).await?.is_none() {
            self.order(&command).await?;
        }
        Ok(())
    }
}

fn holds_in_between(operation: &[u8], result: &[u8]) -> bool {
    // A deferral claims nothing about the data, so it needs only a revision that is neither stale nor invented.
    if result.is_empty() {
        return true;
    }
    let invocation = Invocation::decode(DeferrableRead::invocation_of(operation));
    let Some(Invocation { command: Command::Action(Action::Range(range)), .. }) = invocation else { return false };
    let Ok(Response { body: ResponseBody::Actions(results), .. }) = Response::decode(result) else { return false };
    matches!(results.first(), Some(ActionResult::Range(result)) if range.holds_in_between(result))
}
