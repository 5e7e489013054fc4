//! The capability of questions that a replica answers on its own (R26, R34).

use pbft_message::ClientId;
use std::any::Any;

/// Answers questions from the current state. Without it, every answer is empty and every fetch is declined.
pub trait Queries {
    /// Answers a question without ordering (R26). Keep answers small and cheap. `client` is the authorised client that asks.
    ///
    /// With the answer `None`, the question waits and is asked again after later batches. `bookmark` can save work then: it is 0 at
    /// first, and keeps its value from one call to the next.
    fn query(&self, client: ClientId, question: &[u8], bookmark: &mut u64) -> Option<Vec<u8>>;

    /// Does a short step of the work on a page, which must depend only on the question (R34). Batches may run between two steps.
    /// `progress` is empty at first, and keeps what the service puts there. The default declines.
    fn fetch(&self, _client: ClientId, _question: &[u8], _progress: &mut FetchProgress) -> FetchStep {
        FetchStep::Declined
    }

    /// Whether the work on a fetch is short whatever the size of the state. Such a fetch does not wait for its account's others.
    fn is_short_fetch(&self, _question: &[u8]) -> bool {
        false
    }

    /// Whether operators may ask a question, because its answer reveals none of the service's data. It does not affect execution,
    /// so a later build may allow more.
    fn is_open_to_operators(&self, _question: &[u8]) -> bool {
        false
    }
}

/// A service's unfinished work on one page.
pub type FetchProgress = Option<Box<dyn Any + Send>>;

/// The outcome of one call of [`Queries::fetch`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetchStep {
    /// The state is too old. The work starts anew after a later batch.
    Behind,
    /// More steps are needed.
    Unfinished,
    /// The finished page.
    Page(Vec<u8>),
    /// The service cannot or may not give the page.
    Declined,
}
