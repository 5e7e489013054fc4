//! Carries the clients' service queries from the ingress thread to the executor thread, which answers them (R26).

use crate::pipeline::sender::MessageSender;
use crossbeam_channel::{Receiver, Sender, bounded};
use pbft_network::ConnectionId;
use pbft_protocol::service::Service;
use pbft_replica::{Execution, MAX_WAITING_QUERIES, ServiceQueries, ServiceQuery};
use pbft_storage::FileDisk;
use std::time::Duration;

/// The executor thread's end. The queries have a queue of their own, because all watchers ask again at once after each batch.
pub struct QueryServer {
    arrivals: Receiver<ServiceQuery<ConnectionId>>,
    waiting: ServiceQueries<ConnectionId>,
}

impl QueryServer {
    pub fn new() -> (Sender<ServiceQuery<ConnectionId>>, Self) {
        let (sender, arrivals) = bounded(MAX_WAITING_QUERIES);
        (sender, Self { arrivals, waiting: ServiceQueries::default() })
    }

    /// Sends the answers that the service has. Returns whether some may be left for another call.
    pub fn serve<S: Service>(&mut self, now: Duration, execution: &Execution<S, FileDisk>, sender: &MessageSender) -> bool {
        self.arrivals.try_iter().take(self.arrivals.len()).for_each(|query| self.waiting.push(now, query));
        for (connection, answer) in self.waiting.poll(now, execution.executed(), |question| execution.query(question)) {
            sender.answer(connection, &answer);
        }
        self.waiting.has_unasked(execution.executed())
    }
}
