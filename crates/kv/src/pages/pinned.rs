//! The steps that all large reads share: the attempt at a single round trip, the pin, and a fetch at the pinned revision (R34).

use crate::store::reads::Answer;
use crate::{Error, Store};
use futures_util::future::maybe_done;
use pbft_message::codec;
use pbft_services::kv::{ActionResult, Command, FetchQuestion, Login, Range, RangeResult, Response, ResponseBody};
use std::future::pending;

/// The outcome of an attempt to read a range without a fetch (R21).
pub(super) enum Attempt {
    Read(RangeResult),
    /// The same round trip may have given the store's revision.
    Failed {
        pinned: Option<u64>,
    },
}

pub(super) async fn attempt(store: &Store, range: &Range) -> Result<Attempt, Error> {
    let command = Command::from(range.clone());
    let needs_early_pin = range.revision == 0 && range.limit != 1 && !store.client().distance().is_zero();
    let mut early_pin = std::pin::pin!(maybe_done(async { if needs_early_pin { read_pin(store, range).await } else { None } }));
    // The pin goes first, because a replica that declines a read also declines those behind it.
    let answer = tokio::select! {
        biased;
        never = async { early_pin.as_mut().await; pending().await } => never,
        answer = store.read_unordered(&command) => answer?,
    };
    match answer {
        Some(Answer::Whole(response)) => page_of(response).map(Attempt::Read),
        Some(Answer::Deferred(revision)) => Ok(Attempt::Failed { pinned: Some(revision) }),
        None => {
            early_pin.as_mut().await;
            Ok(Attempt::Failed { pinned: early_pin.take_output().flatten() })
        }
    }
}

/// The store's revision, if one round trip gives it.
async fn read_pin(store: &Store, range: &Range) -> Option<u64> {
    match store.read_unordered(&range.pin()).await.ok()?? {
        Answer::Whole(Response { revision, .. }) | Answer::Deferred(revision) => Some(revision),
    }
}

/// The revision at which to read a range. It sets `pinned` to the store's revision, if that is needed and not known.
pub(super) async fn revision_of(store: &Store, range: &Range, pinned: &mut Option<u64>) -> Result<u64, Error> {
    if range.revision > 0 { Ok(range.revision) } else { pin(store, range, pinned).await }
}

async fn pin(store: &Store, range: &Range, pinned: &mut Option<u64>) -> Result<u64, Error> {
    if let Some(revision) = *pinned {
        return Ok(revision);
    }
    let response = store.execute(&range.pin()).await?;
    Ok(*pinned.insert(response.revision))
}

/// Fetches a page, or returns `None` if the replicas decline. It sets `pinned` to the store's revision, unless that is known.
pub(super) async fn fetch(
    store: &Store,
    range: &Range,
    pinned: &mut Option<u64>,
    question: impl Fn(Option<Login>, Range) -> FetchQuestion,
) -> Result<Option<RangeResult>, Error> {
    let revision = revision_of(store, range, pinned).await?;
    let question = question(store.login().cloned(), Range { revision, ..range.clone() });
    let page = store.unless_failing(store.client().fetch(question.encode()));
    let (revision, page) = tokio::try_join!(pin(store, range, pinned), page)?;
    let page = page.and_then(|page| codec::decode(&page).ok());
    Ok(page.map(|page| RangeResult { revision, ..page }))
}

pub(super) fn page_of(response: Response) -> Result<RangeResult, Error> {
    let ResponseBody::Actions(mut results) = response.body else { return Err(Error::UnexpectedResult) };
    if let Some(ActionResult::Range(page)) = results.pop() { Ok(page) } else { Err(Error::UnexpectedResult) }
}
