//! Carries the clients' service queries from the ingress thread to the executor thread, which answers them (R26).

use crate::pipeline::execution::Execution;
use crate::pipeline::sender::MessageSender;
use crate::pipeline::time_slice::TimeSlice;
use crossbeam_channel::{Receiver, Sender, bounded};
use pbft_crypto::PublicKey;
use pbft_message::{Blob, ReplicaMessage};
use pbft_network::ConnectionId;
use pbft_replica::{MAX_WAITING_QUERIES, ServiceQueries, ServiceQuery};

/// A query whose asker is a connection and its transport key.
pub type ArrivedQuery = ServiceQuery<(ConnectionId, PublicKey)>;

/// The executor thread's end. The queries have a queue of their own, because all watchers ask again at once after each batch.
pub struct QueryServer {
    arrivals: Receiver<ArrivedQuery>,
    waiting: ServiceQueries<(ConnectionId, PublicKey)>,
}

impl QueryServer {
    pub fn new() -> (Sender<ArrivedQuery>, Self) {
        let (sender, arrivals) = bounded(MAX_WAITING_QUERIES);
        (sender, Self { arrivals, waiting: ServiceQueries::default() })
    }

    /// Sends the answers that the service has. Returns whether some may be left for another call.
    pub fn serve(&mut self, slice: TimeSlice, execution: &Execution, sender: &MessageSender) -> bool {
        for query in self.arrivals.try_iter().take(self.arrivals.len()) {
            let (connection, peer) = query.asker;
            if execution.may_query(peer, &query.question) {
                self.waiting.push(slice.began, execution.account_of_peer(peer), query);
            } else {
                sender.answer(connection, &ReplicaMessage::ServiceAnswer { query: query.query, answer: Blob::default() });
            }
        }
        let ask = |(_, peer): (ConnectionId, PublicKey), question: &[u8], bookmark: &mut u64| {
            execution.query_from(peer, question, bookmark)
        };
        for ((connection, _), answer) in self.waiting.poll(slice.began, execution.executed(), ask, || !slice.has_ended()) {
            sender.answer(connection, &answer);
        }
        self.waiting.has_unasked(execution.executed())
    }
}
