//! The steps that all large reads share: the attempt at a single round trip, the pin, and a fetch at the pinned revision (R34).

use crate::{Error, Store};
use futures_util::future::maybe_done;
use pbft_message::codec;
use pbft_services::kv::{ActionResult, Command, FetchQuestion, Login, Range, RangeResult, Response, ResponseBody};
use std::future::pending;
use std::pin::pin;
use tokio::time::sleep;

/// The outcome of an attempt to read a range without a fetch (R21).
pub(super) enum Attempt {
    Read(RangeResult),
    /// A distant client may have got the store's revision in the same round trip.
    Failed {
        pinned: Option<u64>,
    },
}

pub(super) async fn attempt(store: &Store, range: &Range) -> Result<Attempt, Error> {
    let command = Command::from(range.clone());
    let needs_early_pin = range.revision == 0 && range.limit != 1 && !store.client().distance().is_zero();
    let mut early_pin =
        pin!(maybe_done(async { if needs_early_pin { store.read_unordered(&range.pin()).await?.ok() } else { None } }));
    // The pin goes first, because a replica that declines a read also declines those behind it.
    let response = tokio::select! {
        biased;
        never = async { early_pin.as_mut().await; pending().await } => never,
        response = store.read_unordered(&command) => response,
    };
    if let Some(response) = response {
        return page_of(response?).map(Attempt::Read);
    }
    early_pin.as_mut().await;
    Ok(Attempt::Failed { pinned: early_pin.take_output().flatten().map(|pin| pin.revision) })
}

/// Fetches a page, or returns `None` if the replicas decline. It sets `pinned` to the store's revision, unless that is known.
pub(super) async fn fetch(
    store: &Store,
    range: &Range,
    pinned: &mut Option<u64>,
    question: impl Fn(Option<Login>, Range) -> FetchQuestion,
) -> Result<Option<RangeResult>, Error> {
    let pin = async {
        match *pinned {
            Some(revision) => Ok(revision),
            None => store.execute(&range.pin()).await.map(|response| response.revision),
        }
    };
    let fetch_at = |revision: u64| {
        let question = question(store.login().cloned(), Range { revision, ..range.clone() });
        unless_failing(store, range, store.client().fetch(question.encode()))
    };
    let (revision, page) = if range.revision == 0 {
        let revision = pin.await?;
        (revision, fetch_at(revision).await?)
    } else {
        tokio::try_join!(pin, fetch_at(range.revision))?
    };
    *pinned = Some(revision);
    let page = page.and_then(|page| codec::decode(&page).ok());
    Ok(page.map(|page| RangeResult { revision, ..page }))
}

/// Awaits `fetches` until the cluster no longer answers. While it does, a slow fetch is only waiting for its turn.
pub(super) async fn unless_failing<T>(store: &Store, range: &Range, fetches: impl Future<Output = T>) -> Result<T, Error> {
    let failure = async {
        loop {
            sleep(store.client().timeout()).await;
            if let Err(error) = Box::pin(store.execute(&range.pin())).await {
                return error;
            }
        }
    };
    tokio::select! {
        fetched = fetches => Ok(fetched),
        error = failure => Err(error),
    }
}

pub(super) fn page_of(response: Response) -> Result<RangeResult, Error> {
    let ResponseBody::Actions(mut results) = response.body else { return Err(Error::UnexpectedResult) };
    if let Some(ActionResult::Range(page)) = results.pop() { Ok(page) } else { Err(Error::UnexpectedResult) }
}
