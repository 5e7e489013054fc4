//! [`Line`], in which the commands of one client wait for their share of the store's work (R19).

use pbft_services::kv::{BATCH_PUTS, Command};
use std::sync::Arc;
use tokio::sync::{Mutex, MutexGuard, Semaphore, SemaphorePermit};

/// A command with at most this many actions is small.
const MAX_SMALL_ACTIONS: usize = 8;
/// The most commands that are repeated at once after `Busy`.
const MAX_REPEATING: usize = 8;
/// Over long links, this many batches are under way at once.
const DISTANT_BATCHES: usize = 4;

/// Callers take turns, and a command sends nothing until it has one. The turns that are held at once have room for the work of one batch.
pub(super) struct Line {
    room: Semaphore,
    front: Mutex<()>,
    /// The place of all callers that have none of their own.
    common: Place,
}

/// One caller's place in the line of a store. Its commands stand there one at a time, in the order of their arrival.
#[derive(Clone, Debug, Default)]
pub struct Place(Arc<Mutex<()>>);

impl PartialEq for Place {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// The part of the line's room that a command takes, in actions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Weight(usize);

impl Weight {
    /// The least weight of a command that was refused as busy. Its actions do not show how much work it needs.
    const REFUSED: usize = BATCH_PUTS / MAX_REPEATING;

    /// The weight of a command, or `None` if it is small.
    pub fn of_bulk(command: &Command, is_distant: impl FnOnce() -> bool) -> Option<Self> {
        let actions = count_actions(command);
        if actions <= MAX_SMALL_ACTIONS {
            return None;
        }
        Some(Self(if is_distant() { actions / DISTANT_BATCHES } else { actions }))
    }

    pub fn of_refused(command: &Command) -> Self {
        Self(count_actions(command).max(Self::REFUSED))
    }
}

impl Line {
    pub fn new() -> Self {
        Self { room: Semaphore::new(BATCH_PUTS), front: Mutex::new(()), common: Place::default() }
    }

    /// Waits for a turn. The result is never `None`, because the semaphore stays open.
    pub async fn turn(&self, place: Option<&Place>, Weight(weight): Weight) -> Option<SemaphorePermit<'_>> {
        let _place = place.unwrap_or(&self.common).0.lock().await;
        self.room.acquire_many(u32::try_from(weight.min(BATCH_PUTS)).ok()?).await.ok()
    }

    /// Waits until the commands that were refused in their turns before this one have run. If they all kept trying, the newest
    /// could take the store's time again and again.
    pub async fn front(&self) -> MutexGuard<'_, ()> {
        self.front.lock().await
    }
}

fn count_actions(command: &Command) -> usize {
    match command {
        Command::Transaction(all) => all.iter().map(|one| one.success.len().max(one.failure.len())).sum(),
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::join_all;
    use pbft_services::kv::{Action, Put, Transaction};
    use std::cell::RefCell;
    use tokio::task::yield_now;

    fn puts(count: usize) -> Command {
        Command::Transaction(vec![Transaction { success: vec![Action::Put(Put::new("key", "")); count], ..Transaction::default() }])
    }

    #[test]
    fn only_large_transactions_wait_before_their_first_attempt() {
        let weight = |(count, is_distant)| Weight::of_bulk(&puts(count), || is_distant);
        assert_eq!([(8, false), (128, false), (128, true)].map(weight), [None, Some(Weight(128)), Some(Weight(32))]);
    }

    #[tokio::test]
    async fn a_caller_with_many_commands_does_not_keep_another_waiting() {
        let line = Line::new();
        let places = [Place::default(), Place::default()];
        let served = RefCell::new(Vec::new());
        let run = async |caller: usize| {
            let _turn = line.turn(Some(&places[caller]), Weight(usize::MAX)).await;
            served.borrow_mut().push(caller);
            yield_now().await;
        };
        join_all([0, 0, 0, 0, 0, 1, 1].map(&run)).await;
        assert_eq!(served.take(), [0, 0, 1, 0, 1, 0, 0]);
    }
}
