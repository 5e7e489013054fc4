//! The clients' questions that wait for the service to have an answer (R26).
//!
//! Watchers pull, so a replica buffers no events for a slow one. The question waits here, so an event still leaves together with
//! the reply to its write.

use crate::waiting::{Party, WaitingList};
use pbft_message::{Blob, ReplicaMessage, SequenceNumber};
use std::time::Duration;

/// The size limit of a question, in bytes.
pub const MAX_QUESTION_BYTES: usize = 16 << 10;
/// The most questions that wait, in all and per asker. A further one displaces the oldest, whose client asks again.
pub const MAX_WAITING_QUERIES: usize = 4096;
const MAX_PER_ASKER: usize = 512;
/// A question is dropped after this time. Clients repeat theirs sooner.
const MAX_WAIT: Duration = Duration::from_secs(60);
/// One poll stops answering after this many bytes, so that execution goes on in between (R19).
const MAX_BYTES_PER_POLL: usize = 2 << 20;

/// A client's question. `A` identifies its connection.
#[derive(Clone, Debug)]
pub struct ServiceQuery<A> {
    /// The connection to answer on.
    pub asker: A,
    /// The query id.
    pub query: u64,
    /// The question.
    pub question: Blob,
}

#[derive(Debug)]
struct Waiting<A> {
    query: ServiceQuery<A>,
    party: Party<A>,
    /// The last executed sequence number when the service last had no answer.
    asked_at: Option<SequenceNumber>,
    bookmark: u64,
}

/// The waiting questions.
#[derive(Debug)]
pub struct ServiceQueries<A> {
    waiting: WaitingList<A, Waiting<A>>,
    /// The parties that have had their answer in the current round.
    served: Vec<Party<A>>,
}

impl<A> Default for ServiceQueries<A> {
    fn default() -> Self {
        Self { waiting: WaitingList::new(MAX_WAITING_QUERIES, MAX_PER_ASKER, MAX_WAIT), served: Vec::new() }
    }
}

impl<A: Copy + PartialEq> ServiceQueries<A> {
    /// Adds a question at monotonic time `now`. A repetition replaces the original.
    /// All askers of an `account` share one turn, and cannot displace those of a smaller one (R28).
    pub fn push(&mut self, now: Duration, account: Option<u8>, query: ServiceQuery<A>) {
        let party = Party::of(query.asker, account);
        self.waiting.retain(now, |asker, waiting| asker != query.asker || waiting.query.query != query.query);
        self.waiting.push(now, query.asker, account, Waiting { query, party, asked_at: None, bookmark: 0 });
    }

    /// Whether [`poll`](Self::poll) has questions left to ask in the state after `executed`.
    pub fn has_unasked(&self, executed: SequenceNumber) -> bool {
        self.waiting.iter().any(|waiting| waiting.asked_at != Some(executed))
    }

    /// Asks the service each question that it has not seen in the state after `executed`, and returns the answers.
    /// `ask` also gets the question's bookmark.
    ///
    /// It stops once `has_time` returns `false` after a question. Askers take turns, also from one call to the next, so one with many
    /// questions does not hold up the others.
    pub fn poll(
        &mut self,
        now: Duration,
        executed: SequenceNumber,
        ask: impl Fn(A, &[u8], &mut u64) -> Option<Vec<u8>>,
        has_time: impl Fn() -> bool,
    ) -> Vec<(A, ReplicaMessage)> {
        let (mut answers, mut bytes, mut may_continue) = (Vec::new(), 0_usize, true);
        while may_continue {
            self.waiting.retain(
                now,
                |asker, Waiting { query: ServiceQuery { query, question, .. }, party, asked_at, bookmark }| {
                    if !may_continue || *asked_at == Some(executed) || self.served.contains(party) {
                        return true;
                    }
                    *asked_at = Some(executed);
                    let Some(answer) = ask(asker, question, bookmark) else {
                        // A search that finds nothing takes time too. The party that uses up the slice has had its turn.
                        may_continue = has_time();
                        if !may_continue {
                            self.served.push(*party);
                        }
                        return true;
                    };
                    self.served.push(*party);
                    bytes = bytes.saturating_add(answer.len());
                    may_continue = bytes < MAX_BYTES_PER_POLL && has_time();
                    answers.push((asker, ReplicaMessage::ServiceAnswer { query: *query, answer: answer.into() }));
                    false
                },
            );
            if may_continue {
                self.served.clear();
                may_continue = self.has_unasked(executed);
            } else {
                // Otherwise the same questions would go first after every batch.
                self.waiting.sort_by_key(|waiting| waiting.asked_at);
            }
        }
        answers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queries(askers: impl IntoIterator<Item = u64>) -> ServiceQueries<u64> {
        let mut queries = ServiceQueries::default();
        for (query, asker) in (0..).zip(askers) {
            queries.push(Duration::ZERO, None, ServiceQuery { asker, query, question: Blob::default() });
        }
        queries
    }

    fn answered(queries: &mut ServiceQueries<u64>, seconds: u64, executed: u64, bytes: Option<usize>) -> Vec<u64> {
        let ask = |_, _: &[u8], _: &mut u64| bytes.map(|bytes| vec![0; bytes]);
        let answers = queries.poll(Duration::from_secs(seconds), SequenceNumber(executed), ask, || true);
        let id = |(_, message)| if let ReplicaMessage::ServiceAnswer { query, .. } = message { query } else { u64::MAX };
        answers.into_iter().map(id).collect()
    }

    #[test]
    fn r26_a_question_is_asked_again_after_a_batch_and_dropped_in_the_end() {
        let mut waiting = queries([7]);
        assert_eq!([answered(&mut waiting, 0, 1, None), answered(&mut waiting, 0, 1, Some(1))], [[]; 2]);
        assert_eq!([answered(&mut waiting, 0, 2, Some(1)), answered(&mut waiting, 0, 3, Some(1))], [vec![0], vec![]]);
        let mut waiting = queries([7]);
        assert_eq!([answered(&mut waiting, 60, 1, None), answered(&mut waiting, 60, 2, Some(1))], [[]; 2]);
    }

    #[test]
    fn r26_a_poll_ends_with_its_time_slice_and_the_askers_take_turns() {
        let mut waiting = queries([1, 1, 1, 2, 2, 3]);
        let mut poll = || waiting.poll(Duration::ZERO, SequenceNumber(1), |_, _, _| Some(Vec::new()), || false);
        let askers = [(); 7].map(|()| poll().into_iter().map(|(asker, _)| asker).collect::<Vec<_>>());
        assert_eq!(askers, [vec![1], vec![2], vec![3], vec![1], vec![2], vec![1], vec![]]);
    }

    #[test]
    fn r26_questions_without_answers_take_turns_too_and_keep_their_bookmarks() {
        let mut waiting = queries([1, 1, 2]);
        let asked = std::cell::RefCell::new(Vec::new());
        for batch in 1..=6 {
            let ask = |asker, _: &[u8], bookmark: &mut u64| {
                asked.borrow_mut().push((asker, std::mem::replace(bookmark, batch)));
                None
            };
            waiting.poll(Duration::ZERO, SequenceNumber(batch), ask, || false);
        }
        assert_eq!(asked.into_inner(), [(1, 0), (2, 0), (1, 0), (2, 2), (1, 1), (2, 4)]);
    }

    #[test]
    fn r26_in_a_full_list_an_asker_with_many_questions_displaces_its_own() {
        let mut waiting = queries([99].into_iter().chain((0..5000).map(|number| number % 16)));
        assert_eq!(answered(&mut waiting, 0, 1, Some(2 << 20)), [0]);
    }

    #[test]
    fn r28_an_account_with_many_connections_neither_displaces_nor_outruns_another() {
        let mut waiting = ServiceQueries::default();
        for query in 0..=4200 {
            let account = u8::from(query == 0 || query == 4200);
            waiting.push(Duration::ZERO, Some(account), ServiceQuery { asker: query, query, question: Blob::default() });
        }
        assert_eq!(answered(&mut waiting, 0, 1, Some(1 << 19)), [0, 106, 107, 4200]);
    }

    #[test]
    fn r26_waiting_questions_and_the_bytes_per_poll_are_bounded() {
        let expected: Vec<u64> = [0].into_iter().chain(9..=520).collect();
        assert_eq!(answered(&mut queries([1].into_iter().chain([2; 520])), 0, 1, Some(1)), expected);
        assert_eq!(answered(&mut queries(0..4100), 0, 1, Some(1)), (4..4100).collect::<Vec<_>>());
        let mut waiting = queries(0..3);
        assert_eq!(answered(&mut waiting, 0, 1, Some(1 << 20)), [0, 1]);
        assert!(waiting.has_unasked(SequenceNumber(1)));
        assert_eq!(answered(&mut waiting, 0, 1, Some(1 << 20)), [2]);
    }
}
