//! Asks the peers how far they have executed, so that a backup need not wait for their periodic STATUS.
//!
//! The question is a relayed query for a report (R19), with this replica as its client. The answers decide nothing in the replica.

use crate::shared::publisher::lock;
use pbft_crypto::PublicKey;
use pbft_message::{ClientMessage, Relay, RelayedAnswer, RelayedQuery, ReplicaMessage};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

/// A round's ticket is this number plus the round. The tickets of clients' queries stay below it.
const FIRST_TICKET: u64 = 1 << 63;
/// The least time between two rounds. Anyone with access to HTTP can ask for one, and each peer signs its answer.
const ROUND_INTERVAL: Duration = Duration::from_millis(50);

/// The rounds of questions, and each peer's latest answer.
#[derive(Debug, Default)]
pub struct PeerPoll(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    next_round: u64,
    next_round_at: Duration,
    answers: BTreeMap<PublicKey, Answer>,
}

#[derive(Clone, Copy, Debug)]
struct Answer {
    round: u64,
    /// `None` if the answer was invalid.
    executed: Option<u64>,
}

impl PeerPoll {
    /// The number of the first round that has not begun.
    pub fn next_round(&self) -> u64 {
        lock(&self.0).next_round
    }

    /// Begins a round, unless the last is too recent. Returns the question for the peers.
    pub fn begin_round(&self, now: Duration) -> Option<Relay> {
        let mut state = lock(&self.0);
        if now < state.next_round_at {
            return None;
        }
        let ticket = FIRST_TICKET.saturating_add(state.next_round);
        state.next_round = state.next_round.saturating_add(1);
        state.next_round_at = now.saturating_add(ROUND_INTERVAL);
        Some(Relay::Query { ticket, query: question()? })
    }

    /// Whether a ticket belongs to a round, and not to a client's query.
    pub const fn owns(ticket: u64) -> bool {
        ticket >= FIRST_TICKET
    }

    /// Records the answer of the peer with this transport key. A peer can have only one answer verified for each round.
    pub fn record(&self, peer: PublicKey, ticket: u64, answer: &RelayedAnswer) {
        let round = ticket.saturating_sub(FIRST_TICKET);
        let mut state = lock(&self.0);
        if round >= state.next_round || state.answers.get(&peer).is_some_and(|last| last.round >= round) {
            return;
        }
        let executed = match question().and_then(|question| question.verify(answer, peer)) {
            Some(ReplicaMessage::Report { report, .. }) => Some(report.executed.0),
            _ => None,
        };
        state.answers.insert(peer, Answer { round, executed });
    }

    /// The last round that a peer has answered, and the sequence number that it had executed.
    pub fn answer_of(&self, peer: &PublicKey) -> Option<(u64, u64)> {
        let answer = *lock(&self.0).answers.get(peer)?;
        Some((answer.round, answer.executed?))
    }
}

/// It needs no challenge, because no relay stands between the two replicas.
fn question() -> Option<RelayedQuery> {
    RelayedQuery::new(0, &ClientMessage::Report { query: 0 })
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::SecretKey;
    use pbft_message::Epoch;

    #[test]
    fn r19_rounds_are_rationed_and_only_an_open_one_takes_an_answer() {
        let (poll, peer) = (PeerPoll::default(), SecretKey::from_seed(&[1; 32]));
        let begun = [0, 49, 50].map(|millis| poll.begin_round(Duration::from_millis(millis)).is_some());
        assert_eq!((begun, poll.next_round()), ([true, false, true], 2));

        let no_report = question().unwrap().sign(&ReplicaMessage::Epoch(Epoch(1)), &peer);
        let recorded = [2, 0, 1, 0].map(|round| {
            poll.record(peer.public(), FIRST_TICKET + round, &no_report);
            lock(&poll.0).answers.get(&peer.public()).map(|answer| answer.round)
        });
        assert_eq!(recorded, [None, Some(0), Some(1), Some(1)]);
        assert_eq!(poll.answer_of(&peer.public()), None);
    }
}
