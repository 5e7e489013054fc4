//! The clients' fetches, on which a replica works in short steps between batches (R34).

use crate::waiting::{Party, WaitingList};
use pbft_message::{Fetch, FetchAnswer, ReplicaMessage, SequenceNumber};
use pbft_protocol::service::{FetchProgress, FetchStep};
use std::collections::VecDeque;
use std::time::Duration;

/// The most fetches that wait, in all and per asker. A further one displaces the oldest, whose client asks again.
pub const MAX_WAITING_FETCHES: usize = 1024;
const MAX_PER_ASKER: usize = 32;
/// A fetch that has not started by this time is dropped.
const MAX_WAIT: Duration = Duration::from_secs(60);
/// The most fetches in progress. Each holds up to a page.
const MAX_JOBS: usize = 16;

struct Job<A> {
    asker: A,
    account: Option<u8>,
    fetch: Fetch,
    is_short: bool,
    progress: FetchProgress,
    arrival: Duration,
    /// The last executed sequence number when the state was last found too old.
    behind_at: Option<SequenceNumber>,
}

impl<A: Copy> Job<A> {
    /// The fetches of one queue run one after another.
    fn queue(&self) -> (Party<A>, bool) {
        (Party::of(self.asker, self.account), self.is_short)
    }
}

/// All fetches. Each account has one short fetch and one other in progress, and these take turns. `A` identifies a connection.
pub struct Fetches<A> {
    waiting: WaitingList<A, Job<A>>,
    running: VecDeque<Job<A>>,
}

impl<A> Default for Fetches<A> {
    fn default() -> Self {
        Self { waiting: WaitingList::new(MAX_WAITING_FETCHES, MAX_PER_ASKER, MAX_WAIT), running: VecDeque::new() }
    }
}

impl<A: Copy + PartialEq> Fetches<A> {
    /// Adds a fetch at monotonic time `now`. A repetition leaves the original its place and its progress.
    pub fn push(&mut self, now: Duration, asker: A, account: Option<u8>, fetch: Fetch, is_short: bool) {
        if !self.waiting.iter().chain(&self.running).any(|job| job.asker == asker && job.fetch.query == fetch.query) {
            let job = Job { asker, account, fetch, is_short, progress: None, arrival: now, behind_at: None };
            self.waiting.push(now, asker, account, job);
        }
    }

    /// Whether [`step`](Self::step) has anything to do in the state after `executed`.
    pub fn has_work(&self, executed: SequenceNumber) -> bool {
        !self.running.is_empty() || self.waiting.iter().any(|job| job.behind_at != Some(executed))
    }

    /// Lets the fetches for which the service was not ready try again before the next batch.
    pub fn retry(&mut self, now: Duration) {
        self.waiting.retain(now, |_, job| {
            job.behind_at = None;
            true
        });
    }

    /// Lets the service do one step of `work`, and returns the answer if that ends a fetch.
    pub fn step(
        &mut self,
        now: Duration,
        executed: SequenceNumber,
        work: impl FnOnce(A, &[u8], &mut FetchProgress) -> FetchStep,
    ) -> Option<(A, ReplicaMessage)> {
        self.start_next(now, executed);
        let mut job = self.running.pop_front()?;
        let answer = match work(job.asker, &job.fetch.question, &mut job.progress) {
            FetchStep::Unfinished => {
                self.running.push_back(job);
                return None;
            }
            FetchStep::Behind => {
                if now.saturating_sub(job.arrival) < MAX_WAIT {
                    self.waiting.push(now, job.asker, job.account, Job { progress: None, behind_at: Some(executed), ..job });
                }
                return None;
            }
            FetchStep::Page(page) if job.fetch.digest_only => FetchAnswer::Digest(FetchAnswer::digest_of(&page)),
            FetchStep::Page(page) => FetchAnswer::Page(page.into()),
            FetchStep::Declined => FetchAnswer::Declined,
        };
        Some((job.asker, ReplicaMessage::Fetched { query: job.fetch.query, answer }))
    }

    fn start_next(&mut self, now: Duration, executed: SequenceNumber) {
        while self.running.len() < MAX_JOBS {
            let has_turn = |job: &Job<A>| self.running.iter().all(|other| other.queue() != job.queue());
            let Some((_, job)) = self.waiting.take_first(now, |job| job.behind_at != Some(executed) && has_turn(job)) else {
                return;
            };
            self.running.push_back(job);
        }
    }
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests {
    use super::*;

    fn fetch_of(steps: u8) -> Fetch {
        Fetch { query: 1, question: vec![steps].into(), digest_only: false }
    }

    /// Adds a fetch that takes `steps` steps, and is not known to be short.
    fn push(fetches: &mut Fetches<u8>, asker: u8, account: u8, steps: u8) {
        fetches.push(Duration::ZERO, asker, Some(account), fetch_of(steps), false);
    }

    /// The askers in the order of their steps.
    fn turns(fetches: &mut Fetches<u8>) -> Vec<u8> {
        let mut turns = Vec::new();
        while fetches.has_work(SequenceNumber(1)) {
            fetches.step(Duration::ZERO, SequenceNumber(1), |asker, question, progress| {
                turns.push(asker);
                let left: &mut u8 = progress.get_or_insert(Box::new(question[0])).downcast_mut().unwrap();
                *left -= 1;
                if *left == 0 { FetchStep::Page(Vec::new()) } else { FetchStep::Unfinished }
            });
        }
        turns
    }

    #[test]
    fn r34_accounts_take_turns_and_a_repetition_adds_no_work() {
        let mut fetches = Fetches::default();
        for (asker, account, steps) in [(1, 0, 3), (1, 0, 3), (2, 0, 1), (3, 1, 2)] {
            push(&mut fetches, asker, account, steps);
        }
        assert_eq!(turns(&mut fetches), [1, 3, 1, 3, 1, 2]);
    }

    #[test]
    fn r34_short_fetches_do_not_wait_for_the_scans_of_their_account() {
        let mut fetches = Fetches::default();
        push(&mut fetches, 1, 0, 4);
        push(&mut fetches, 2, 0, 2);
        for asker in [3, 4] {
            fetches.push(Duration::ZERO, asker, Some(0), fetch_of(1), true);
        }
        assert_eq!(turns(&mut fetches), [1, 3, 1, 4, 1, 1, 2, 2]);
    }

    #[test]
    fn r34_the_fetches_in_progress_are_bounded() {
        let mut fetches = Fetches::default();
        (0..17).for_each(|asker| push(&mut fetches, asker, asker, 2));
        assert_eq!(turns(&mut fetches), Vec::from_iter((0..16).chain(0..16).chain([16, 16])));
    }

    #[test]
    fn r34_a_fetch_of_a_future_state_waits_for_batches_and_expires() {
        let mut fetches = Fetches::default();
        push(&mut fetches, 1, 0, 1);
        for (executed, seconds, stays) in [(1, 40, true), (2, 80, false)] {
            assert_eq!(fetches.step(Duration::from_secs(seconds), SequenceNumber(executed), |_, _, _| FetchStep::Behind), None);
            assert_eq!([executed, executed + 1].map(|at| fetches.has_work(SequenceNumber(at))), [false, stays]);
        }
    }
}
