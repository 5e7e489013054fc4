//! The JSON document served at `/poll`, from which a backup learns how far it must reach to be current.
//!
//! A backup reads no keys, so it cannot connect as a client. It asks the peers through its replica instead.

use crate::telemetry::healthcheck::get;
use crate::telemetry::inspector::Inspector;
use serde::{Deserialize, Serialize};
use std::io;
use std::net::SocketAddr;

/// The peers' answers so far. Fetching the page begins another round of questions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PollPage {
    /// The first round that had not begun when the page was requested.
    pub next_round: u64,
    /// For each peer that has answered, the round and the sequence number that it had executed.
    answers: Vec<(u64, u64)>,
}

impl PollPage {
    /// The sequence numbers that peers have reported in `first_round` or later.
    pub fn executed_since(&self, first_round: u64) -> Vec<u64> {
        self.answers.iter().filter(|(round, _)| *round >= first_round).map(|(_, executed)| *executed).collect()
    }
}

/// Fetches the document from the replica whose HTTP address is `address`. Blocks for a few seconds at most.
pub fn poll_peers(address: SocketAddr) -> io::Result<PollPage> {
    Ok(serde_json::from_str(&get(address, "/poll")?.1)?)
}

/// Begins a round, and renders the document.
pub(super) fn page(inspector: &Inspector) -> String {
    let poll = &inspector.readers.peer_poll;
    let next_round = poll.next_round();
    inspector.poll_peers();
    let answers = inspector.peers().filter_map(|(_, peer)| poll.answer_of(&peer)).collect();
    // Serialization cannot fail: the document holds only numbers.
    serde_json::to_string(&PollPage { next_round, answers }).unwrap_or_default() + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_to_an_earlier_round_does_not_count() {
        let page = PollPage { next_round: 6, answers: vec![(3, 70), (4, 80), (5, 90)] };
        assert_eq!(page.executed_since(4), [80, 90]);
    }
}
