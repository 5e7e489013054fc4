//! Carries the clients' fetches from the ingress thread to the executor thread, which works on them between batches (R34).

use crate::pipeline::execution::Execution;
use crate::pipeline::sender::MessageSender;
use crate::pipeline::time_slice::TimeSlice;
use crossbeam_channel::{Receiver, Sender, bounded};
use pbft_crypto::PublicKey;
use pbft_message::Fetch;
use pbft_network::ConnectionId;
use pbft_protocol::service::FetchProgress;
use pbft_replica::{Fetches, MAX_WAITING_FETCHES};
use std::time::Duration;

/// A client's connection, with its transport key.
#[derive(Clone, Copy, PartialEq)]
pub struct Asker {
    pub connection: ConnectionId,
    pub peer: PublicKey,
}

/// The executor thread's end. Fetches have a queue of their own, so that watches and small reads never wait behind them.
pub struct FetchServer {
    arrivals: Receiver<(Asker, Fetch)>,
    fetches: Fetches<Asker>,
}

impl FetchServer {
    pub fn new() -> (Sender<(Asker, Fetch)>, Self) {
        let (sender, arrivals) = bounded(MAX_WAITING_FETCHES);
        (sender, Self { arrivals, fetches: Fetches::default() })
    }

    /// See [`Fetches::retry`].
    pub fn retry(&mut self, now: Duration) {
        self.fetches.retry(now);
    }

    /// Works for one slice. Returns whether work may be left.
    pub fn serve(&mut self, slice: TimeSlice, execution: &Execution, sender: &MessageSender) -> bool {
        for (asker, fetch) in self.arrivals.try_iter().take(self.arrivals.len()) {
            let is_short = execution.is_short_fetch(&fetch.question);
            self.fetches.push(slice.began, asker, execution.account_of_peer(asker.peer), fetch, is_short);
        }
        let work =
            |asker: Asker, question: &[u8], progress: &mut FetchProgress| execution.fetch_from(asker.peer, question, progress);
        while self.fetches.has_work(execution.executed()) {
            if let Some((asker, answer)) = self.fetches.step(slice.began, execution.executed(), work) {
                sender.answer(asker.connection, &answer);
            }
            if slice.has_ended() {
                return true;
            }
        }
        false
    }
}
