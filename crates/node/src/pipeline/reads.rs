//! Carries unordered reads from the ingress thread to the executor thread, which answers them (R21).

use crate::pipeline::execution::Execution;
use crate::pipeline::sender::MessageSender;
use crate::pipeline::time_slice::TimeSlice;
use crate::shared::meters::Meters;
use crossbeam_channel::{Receiver, Sender, bounded};
use pbft_message::ReplicaMessage;
use pbft_network::ConnectionId;
use pbft_replica::{ArrivedRead, MAX_WAITING_READS, Reads};

/// The executor thread's end.
pub struct ReadServer {
    arrivals: Receiver<(ConnectionId, ArrivedRead)>,
    waiting: Reads<ConnectionId>,
}

impl ReadServer {
    pub fn new() -> (Sender<(ConnectionId, ArrivedRead)>, Self) {
        let (sender, arrivals) = bounded(MAX_WAITING_READS);
        (sender, Self { arrivals, waiting: Reads::default() })
    }

    /// Answers the reads whose barriers are passed. Returns whether some may be left for another call.
    pub fn serve(&mut self, slice: TimeSlice, execution: &Execution, sender: &MessageSender, meters: &Meters) -> bool {
        let began = slice.began;
        self.arrivals
            .try_iter()
            .take(self.arrivals.len())
            .for_each(|(connection, read)| self.waiting.push(began, connection, read));
        while let Some((connection, answer)) = self.waiting.poll(began, execution) {
            meters.unordered_reads.inc_by(answer.results.len() as u64);
            sender.answer(connection, &ReplicaMessage::Read(answer));
            if slice.has_ended() {
                return true;
            }
        }
        false
    }
}
